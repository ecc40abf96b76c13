//! The inputs of a genesis, and their limits.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::{Account, BlobLimits, Preset, config, forks};

/// Each key costs about a millisecond and two files.
const MAX_KEYS: u64 = 16_384;
/// Clients written in JavaScript cannot read a larger number from JSON.
pub(crate) const MAX_NUMBER: u64 = (1 << 53) - 1;
/// The lowest gas limit that the protocol allows.
const MIN_GAS_LIMIT: u64 = 5_000;

/// Everything that determines a genesis. Clusters store a hash of its encoding, so that encoding must not change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Settings {
    pub preset: Preset,
    pub chain_id: u64,
    /// The time of slot 0, in Unix seconds.
    pub genesis_time: u64,
    pub slot_seconds: u64,
    pub gas_limit: u64,
    /// The seed of all keys, as in EIP-2333.
    pub seed: [u8; 32],
    /// The stake of each node, which is 0 for a full node. The nodes get consecutive validator indices.
    pub stakes: Vec<u32>,
    /// The number of validator keys for each unit of stake. Each key has 32 ether.
    pub keys_per_stake: u32,
    /// The epochs of the forks after Electra, by their names in lower case. Fulu is at epoch 1 unless it is
    /// listed. Another fork that is not listed never happens, and neither does one with `None`.
    pub forks: BTreeMap<String, Option<u64>>,
    pub blob_schedule: Vec<BlobLimits>,
    /// The funded accounts and further contracts, by address. They replace a system contract at that address.
    pub accounts: BTreeMap<[u8; 20], Account>,
    /// Values that are added to config.yaml, or replace its defaults.
    pub config: BTreeMap<String, String>,
}

/// A setting that cannot be used.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{field}` {problem}")]
pub struct SettingsError {
    /// The name of the setting, as users write it.
    pub field: &'static str,
    pub problem: String,
}

pub(crate) fn refuse<T>(field: &'static str, problem: impl Into<String>) -> Result<T, SettingsError> {
    Err(SettingsError { field, problem: problem.into() })
}

impl Settings {
    /// Finds the errors that [`generate`](crate::generate) would report, without deriving any key.
    pub fn check(&self) -> Result<(), SettingsError> {
        for (field, value, least, most) in [
            ("chainId", self.chain_id, 1, MAX_NUMBER),
            ("genesisTime", self.genesis_time, 1, MAX_NUMBER),
            ("blockTime", self.slot_seconds, 1, 86_400),
            ("gasLimit", self.gas_limit, MIN_GAS_LIMIT, MAX_NUMBER),
        ] {
            if !(least..=most).contains(&value) {
                return refuse(field, format!("is {value}: write {least} to {most}"));
            }
        }
        let (count, slots) = (self.key_count(), self.preset.slots_per_epoch());
        // With fewer keys, some slots have no attester.
        if count < slots.into() {
            let problem = format!(
                "gives {count} validator keys, but the {} preset needs {slots}: raise it, or add validators",
                self.preset.as_str()
            );
            return refuse("keysPerStake", problem);
        }
        if count > MAX_KEYS {
            let problem = format!(
                "gives {count} validator keys, but at most {MAX_KEYS} are allowed: lower it, or divide the \
                 groups' `stake` by a common factor"
            );
            return refuse("keysPerStake", problem);
        }
        forks::check(self)?;
        config::check(self)
    }

    pub(crate) fn key_count(&self) -> u64 {
        let stake: u64 = self.stakes.iter().copied().map(u64::from).sum();
        stake.saturating_mul(self.keys_per_stake.into())
    }

    /// Returns the Unix time at which an epoch begins.
    pub(crate) fn time_of(&self, epoch: u64) -> u64 {
        let epoch_seconds = self.slot_seconds * u64::from(self.preset.slots_per_epoch());
        epoch.saturating_mul(epoch_seconds).saturating_add(self.genesis_time)
    }
}

//! The inputs of an Ethereum testnet's genesis. They are plain data, so that a ceremony can name them without
//! depending on the code that checks them and makes the genesis.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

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

impl Settings {
    pub fn key_count(&self) -> u64 {
        let stake: u64 = self.stakes.iter().copied().map(u64::from).sum();
        stake.saturating_mul(self.keys_per_stake.into())
    }

    /// Returns the Unix time at which an epoch begins.
    pub fn time_of(&self, epoch: u64) -> u64 {
        let epoch_seconds = self.slot_seconds * u64::from(self.preset.slots_per_epoch());
        epoch.saturating_mul(epoch_seconds).saturating_add(self.genesis_time)
    }
}

/// The constants that a consensus client is compiled with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Preset {
    Minimal,
    Mainnet,
}

impl Preset {
    pub const ALL: [Self; 2] = [Self::Minimal, Self::Mainnet];

    pub fn as_str(self) -> &'static str {
        self.choose("minimal", "mainnet")
    }

    pub fn slots_per_epoch(self) -> u32 {
        self.choose(8, 32)
    }

    /// Returns this preset's value of a constant.
    pub fn choose<T>(self, minimal: T, mainnet: T) -> T {
        match self {
            Self::Minimal => minimal,
            Self::Mainnet => mainnet,
        }
    }
}

/// A fork that only changes the number of blobs in a block (EIP-7892).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct BlobLimits {
    pub epoch: u64,
    pub target: u64,
    pub max: u64,
    pub base_fee_update_fraction: u64,
}

/// An account or a contract. The balance and the words of the storage are big-endian numbers.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Account {
    pub balance: [u8; 32],
    pub nonce: u64,
    pub code: Vec<u8>,
    pub storage: BTreeMap<[u8; 32], [u8; 32]>,
}

impl Account {
    pub fn with_balance(wei: u128) -> Self {
        let mut balance = [0; 32];
        balance[16..].copy_from_slice(&wei.to_be_bytes());
        Self { balance, ..Self::default() }
    }
}

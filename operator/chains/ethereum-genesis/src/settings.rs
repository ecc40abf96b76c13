//! The limits of the settings.

use netsplit_ethereum_settings::Settings;

use crate::{config, forks};

/// Each key costs about a millisecond and two files.
const MAX_KEYS: u64 = 16_384;
/// Clients written in JavaScript cannot read a larger number from JSON.
pub(crate) const MAX_NUMBER: u64 = (1 << 53) - 1;
/// The lowest gas limit that the protocol allows.
const MIN_GAS_LIMIT: u64 = 5_000;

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

/// Finds the errors that [`generate`](crate::generate) would report, without deriving any key.
pub fn check(settings: &Settings) -> Result<(), SettingsError> {
    for (field, value, least, most) in [
        ("chainId", settings.chain_id, 1, MAX_NUMBER),
        ("genesisTime", settings.genesis_time, 1, MAX_NUMBER),
        ("blockTime", settings.slot_seconds, 1, 86_400),
        ("gasLimit", settings.gas_limit, MIN_GAS_LIMIT, MAX_NUMBER),
    ] {
        if !(least..=most).contains(&value) {
            return refuse(field, format!("is {value}: write {least} to {most}"));
        }
    }
    let (count, slots) = (settings.key_count(), settings.preset.slots_per_epoch());
    // With fewer keys, some slots have no attester.
    if count < slots.into() {
        let problem = format!(
            "gives {count} validator keys, but the {} preset needs {slots}: raise it, or add validators",
            settings.preset.as_str()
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
    forks::check(settings)?;
    config::check(settings)
}

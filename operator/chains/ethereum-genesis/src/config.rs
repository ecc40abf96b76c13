//! Writes config.yaml, the settings of the consensus layer.

use std::collections::BTreeMap;

use alloy_primitives::hex;
use netsplit_ethereum_settings::Settings;

use crate::{
    accounts::DEPOSIT_CONTRACT,
    forks::{self, DENEB_BLOBS, ELECTRA_BLOBS},
    settings::{SettingsError, refuse},
};

/// Each line has a key, its value for the minimal preset, and its value for mainnet if that differs.
const DEFAULTS: &str = include_str!("config_defaults.txt");
/// The constants of a preset that the genesis depends on. Prysm would take them from config.yaml.
const PRESET_KEYS: [&str; 8] = [
    "SLOTS_PER_EPOCH",
    "SHUFFLE_ROUND_COUNT",
    "SYNC_COMMITTEE_SIZE",
    "SLOTS_PER_HISTORICAL_ROOT",
    "EPOCHS_PER_HISTORICAL_VECTOR",
    "EPOCHS_PER_SLASHINGS_VECTOR",
    "MAX_WITHDRAWALS_PER_PAYLOAD",
    "MAX_EFFECTIVE_BALANCE_ELECTRA",
];

/// Reads lines of the form `KEY: value`. Comments are dropped, because Prysm misreads one after a hex value.
pub fn parse_config(text: &str) -> Result<BTreeMap<String, String>, SettingsError> {
    let mut values = BTreeMap::new();
    for line in text.lines().map(|line| line.split_once('#').map_or(line, |(before, _)| before).trim()) {
        match line.split_once(':').map(|(key, value)| (key.trim(), value.trim())) {
            Some((key, _)) if values.contains_key(key) => {
                return refuse("config", format!("sets `{key:.60}` twice: remove one"));
            }
            Some((key, value)) => values.extend([(key.to_owned(), value.to_owned())]),
            None if line.is_empty() => {}
            None => return refuse("config", format!("has the line `{line:.60}`: write `KEY: value`")),
        }
    }
    Ok(values)
}

pub(crate) fn check(settings: &Settings) -> Result<(), SettingsError> {
    let derived = derived(settings);
    let is_in_key = |letter: char| matches!(letter, 'A'..='Z' | '0'..='9' | '_');
    let is_in_value = |letter: char| letter.is_ascii_alphanumeric() || "_-.".contains(letter);
    for (key, value) in &settings.config {
        let problem = if key.is_empty() || !key.chars().all(is_in_key) {
            ": write a key in upper case, such as `EJECTION_BALANCE`"
        } else if key.ends_with("_FORK_EPOCH") {
            ", which the execution layer must know too: use `forks`, or a parameter such as `fuluEpoch`"
        } else if key == "BLOB_SCHEDULE" {
            ", which the execution layer must know too: use `blobSchedule`"
        } else if derived.contains_key(key) || PRESET_KEYS.contains(&key.as_str()) {
            ", on which the other files of the genesis depend: remove it"
        } else if value.is_empty() || !value.chars().all(is_in_value) {
            " to no usable value: write one number or word, without quotes"
        } else {
            continue;
        };
        return refuse("config", format!("sets `{key:.60}`{problem}"));
    }
    Ok(())
}

pub(crate) fn yaml(settings: &Settings) -> String {
    let mut values = derived(settings);
    for line in DEFAULTS.lines().filter(|line| !line.starts_with('#')) {
        let words: Vec<&str> = line.split(' ').collect();
        values
            .insert(words[0].to_owned(), settings.preset.choose(words[1], words[words.len() - 1]).to_owned());
    }
    values.extend(settings.config.clone());
    let mut lines: Vec<String> = values.iter().map(|(key, value)| format!("{key}: {value}\n")).collect();
    lines.push(
        if settings.blob_schedule.is_empty() { "BLOB_SCHEDULE: []\n" } else { "BLOB_SCHEDULE:\n" }.into(),
    );
    for limits in &settings.blob_schedule {
        lines.push(format!("  - EPOCH: {}\n    MAX_BLOBS_PER_BLOCK: {}\n", limits.epoch, limits.max));
    }
    lines.concat()
}

/// Returns the values that must agree with the other files.
fn derived(settings: &Settings) -> BTreeMap<String, String> {
    let values = [
        ("PRESET_BASE", settings.preset.as_str().to_owned()),
        ("MIN_GENESIS_TIME", settings.genesis_time.to_string()),
        ("GENESIS_DELAY", "0".to_owned()),
        ("MIN_GENESIS_ACTIVE_VALIDATOR_COUNT", settings.key_count().to_string()),
        // Newer clients read the second key, and older ones the first.
        ("SECONDS_PER_SLOT", settings.slot_seconds.to_string()),
        ("SLOT_DURATION_MS", (settings.slot_seconds * 1_000).to_string()),
        ("TERMINAL_TOTAL_DIFFICULTY", "0".to_owned()),
        ("DEPOSIT_CHAIN_ID", settings.chain_id.to_string()),
        ("DEPOSIT_NETWORK_ID", settings.chain_id.to_string()),
        ("DEPOSIT_CONTRACT_ADDRESS", DEPOSIT_CONTRACT.to_string()),
        ("MAX_BLOBS_PER_BLOCK", DENEB_BLOBS.max.to_string()),
        ("MAX_BLOBS_PER_BLOCK_ELECTRA", ELECTRA_BLOBS.max.to_string()),
    ];
    let mut values = BTreeMap::from(values.map(|(key, value)| (key.to_owned(), value)));
    let past = forks::PAST.map(|name| (name.to_owned(), Some(0)));
    let later = forks::later(settings).map(|fork| (fork.name.to_uppercase(), fork.epoch));
    let unscheduled = forks::UNSCHEDULED.map(|name| (name.to_owned(), None));
    // Prysm only logs an error for a fork that it does not know, but exits if one that it knows has no version.
    for (position, (name, epoch)) in past.into_iter().chain(later).chain(unscheduled).enumerate() {
        values.insert(format!("{name}_FORK_VERSION"), hex::encode_prefixed(forks::version(position)));
        if position > 0 {
            values.insert(format!("{name}_FORK_EPOCH"), epoch.unwrap_or(u64::MAX).to_string());
        }
    }
    values
}

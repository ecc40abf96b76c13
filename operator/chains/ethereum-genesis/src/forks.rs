//! The schedule of forks and blob limits, on which both layers must agree.

use netsplit_ethereum_settings::{BlobLimits, Settings};

use crate::settings::{MAX_NUMBER, SettingsError, refuse};

/// The forks that have happened at every genesis, by their names in config.yaml.
pub(crate) const PAST: [&str; 6] = ["GENESIS", "ALTAIR", "BELLATRIX", "CAPELLA", "DENEB", "ELECTRA"];
/// The names of each later fork on the consensus layer and on the execution layer.
const LATER: [(&str, &str); 3] = [("fulu", "osaka"), ("gloas", "amsterdam"), ("heze", "bogota")];
/// The forks that the specification has named, and that cannot be scheduled yet.
pub(crate) const UNSCHEDULED: [&str; 1] = ["IZAR"];
const DEFAULT_FULU_EPOCH: u64 = 1;
/// Execution clients know the names `bpo1` to `bpo5`.
const MAX_BLOB_FORKS: usize = 5;
/// This is `MAX_BLOB_COMMITMENTS_PER_BLOCK` of both presets.
const MAX_BLOBS: u64 = 4_096;

pub(crate) const DENEB_BLOBS: BlobLimits =
    BlobLimits { epoch: 0, target: 3, max: 6, base_fee_update_fraction: 3_338_477 };
pub(crate) const ELECTRA_BLOBS: BlobLimits =
    BlobLimits { epoch: 0, target: 6, max: 9, base_fee_update_fraction: 5_007_716 };

/// Reads a JSON list of [`BlobLimits`].
pub fn parse_blob_schedule(json: &str) -> Result<Vec<BlobLimits>, SettingsError> {
    const EXAMPLE: &str = r#"[{"epoch": 2, "target": 10, "max": 15, "baseFeeUpdateFraction": 8346193}]"#;
    serde_json::from_str(json).or_else(|error| {
        refuse("blobSchedule", format!("cannot be read ({error}): write JSON such as {EXAMPLE}"))
    })
}

/// A fork after Electra.
pub(crate) struct Fork {
    pub name: &'static str,
    pub execution_name: &'static str,
    pub epoch: Option<u64>,
}

pub(crate) fn later(settings: &Settings) -> [Fork; LATER.len()] {
    LATER.map(|(name, execution_name)| Fork { name, execution_name, epoch: epoch_of(settings, name) })
}

/// Returns the epoch of a fork after Electra, or `None` if it never happens.
pub(crate) fn epoch_of(settings: &Settings, name: &str) -> Option<u64> {
    settings.forks.get(name).copied().unwrap_or((name == "fulu").then_some(DEFAULT_FULU_EPOCH))
}

pub(crate) fn begins_at_fulu(settings: &Settings) -> bool {
    epoch_of(settings, "fulu") == Some(0)
}

/// Returns the version of the fork with this position among all forks. Prysm refuses a version that a public
/// network or a preset has.
pub(crate) fn version(position: usize) -> [u8; 4] {
    [0x10 * (position as u8 + 1), 0x00, 0x13, 0x37]
}

pub(crate) fn check(settings: &Settings) -> Result<(), SettingsError> {
    let forks = later(settings);
    if let Some(name) = settings.forks.keys().find(|name| forks.iter().all(|fork| fork.name != *name)) {
        let known = LATER.map(|(name, _)| name).join(", ");
        return refuse(
            "forks",
            format!("has the unknown fork `{name:.40}`: the forks after Electra are {known}"),
        );
    }
    let mut previous = ("electra", Some(0));
    for Fork { name, epoch, .. } in &forks {
        let problem = match (*epoch, previous) {
            (Some(0), _) if *name != "fulu" => {
                "but the genesis can be at Fulu at most: write 1 or more".to_owned()
            }
            (Some(epoch), _) if settings.time_of(epoch) > MAX_NUMBER => {
                "which is too far ahead: write an earlier one, or leave the fork out".to_owned()
            }
            (Some(epoch), (before, start)) if start.is_none_or(|start| epoch < start) => {
                format!("before `{before}`: give `{before}` the same or an earlier epoch")
            }
            _ => {
                previous = (name, *epoch);
                continue;
            }
        };
        return refuse("forks", format!("has `{name}` at epoch {}, {problem}", epoch.unwrap_or_default()));
    }
    check_blob_schedule(settings, forks[0].epoch, forks[1].epoch)
}

fn check_blob_schedule(
    settings: &Settings,
    fulu: Option<u64>,
    gloas: Option<u64>,
) -> Result<(), SettingsError> {
    let mut previous = None;
    for (n, limits) in settings.blob_schedule.iter().enumerate() {
        let BlobLimits { epoch, target, max, base_fee_update_fraction } = *limits;
        let problem = if n >= MAX_BLOB_FORKS {
            format!("but at most {MAX_BLOB_FORKS} are allowed: remove it")
        } else if fulu.is_none_or(|fulu| epoch < fulu) {
            "which is before the fork `fulu`: move one of the two".to_owned()
        } else if gloas.is_some_and(|gloas| epoch > gloas) {
            "which is after the fork `gloas`, and geth refuses that order: move one of the two".to_owned()
        } else if previous.is_some_and(|previous| epoch <= previous) {
            "which is not after the previous entry: sort them by epoch".to_owned()
        } else if settings.time_of(epoch) > MAX_NUMBER {
            "which is too far ahead: remove it".to_owned()
        } else if !(1..=MAX_BLOBS).contains(&max) || target > max {
            format!("with `max` {max} and `target` {target}: write 1 to {MAX_BLOBS}, and no higher `target`")
        } else if !(1..=MAX_NUMBER).contains(&base_fee_update_fraction) {
            format!("with `baseFeeUpdateFraction` {base_fee_update_fraction}: write 1 to {MAX_NUMBER}")
        } else {
            previous = Some(epoch);
            continue;
        };
        return refuse("blobSchedule", format!("has an entry for epoch {epoch}, {problem}"));
    }
    Ok(())
}

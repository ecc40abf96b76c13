//! What the power losses of a run have taken back.

use std::fmt;

use netsplit_spec::Renames;
use serde::{Deserialize, Serialize};

use crate::experiment::{TimelineKind, log::Log, record::Recorded};

/// The maximum number of power losses that a run keeps. The run's state has to fit into the status of a
/// Kubernetes object.
const MAX_LOSSES: usize = 400;
/// The approximate size of all lists of files together.
const MAX_LIST_BYTES: usize = 32 << 10;
/// The size of a listed file without its paths.
const ENTRY_BYTES: usize = 50;

/// One power loss of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct PowerLoss {
    pub fault: String,
    pub node: String,
    pub renames: Renames,
    /// The seed that selected the surviving changes, if the writes were torn.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub torn_seed: Option<u64>,
    /// The number of files that lost a change.
    pub files: u64,
    pub bytes: u64,
    /// The changes that were lost. Unlike the totals, the list may be incomplete.
    #[serde(default)]
    pub lost: Vec<LostFile>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LostFile {
    /// The file's path before the power loss, relative to the node's folder.
    pub path: String,
    pub what: LostKind,
    pub bytes: u64,
    /// The path that the file has again, if it lost a rename.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub from: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum LostKind {
    Bytes,
    /// Bytes of which some are lost because their sync had failed, and the node has not written them again.
    FailedSync,
    Creation,
    Removal,
    Rename,
}

impl fmt::Display for PowerLoss {
    /// Writes a text such as `v-0 lost 512 unsynced bytes in 2 files (renames: journal)`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { node, bytes, .. } = self;
        let unit = if *bytes == 1 { "byte" } else { "bytes" };
        match self.files {
            0 => write!(f, "{node} lost nothing"),
            1 => write!(f, "{node} lost {bytes} unsynced {unit} in 1 file"),
            files => write!(f, "{node} lost {bytes} unsynced {unit} in {files} files"),
        }?;
        if let Some(file) = self.lost.iter().find(|file| file.what == LostKind::FailedSync) {
            write!(f, ", including the data of a failed sync of {}", file.path.escape_debug())?;
        }
        let torn = self.torn_seed.map_or_default(|seed| format!(", torn with seed {seed}"));
        write!(f, " (renames: {}{torn})", self.renames.as_str())
    }
}

impl fmt::Display for LostFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The node chooses the names, so they may contain control characters.
        let path = self.path.escape_debug();
        match self.what {
            LostKind::Bytes if self.bytes == 1 => write!(f, "1 byte of {path}"),
            LostKind::Bytes => write!(f, "{} bytes of {path}", self.bytes),
            LostKind::FailedSync => write!(f, "{} bytes of {path}, whose sync had failed", self.bytes),
            LostKind::Creation => write!(f, "the creation of {path}"),
            LostKind::Removal => write!(f, "the removal of {path}"),
            LostKind::Rename => write!(
                f,
                "the rename of {} to {path}",
                self.from.as_deref().unwrap_or_default().escape_debug()
            ),
        }
    }
}

/// The latest power losses, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PowerLosses(Vec<PowerLoss>);

impl PowerLosses {
    /// Adds a power loss unless it is known. The oldest ones make room, because the newest explain a failure.
    pub fn add(&mut self, log: &mut Log, loss: &PowerLoss) {
        if self.0.iter().any(|known| known.fault == loss.fault && known.node == loss.node) {
            return;
        }
        log.note(TimelineKind::Note, format!("{}: {loss}", loss.fault));
        self.0.push(loss.clone());
        if self.0.len() > MAX_LOSSES {
            self.0.remove(0);
        }
        let mut bytes = 0;
        for known in self.0.iter_mut().rev() {
            known.lost.retain(|file| {
                bytes += ENTRY_BYTES + file.path.len() + file.from.as_ref().map_or(0, String::len);
                bytes <= MAX_LIST_BYTES
            });
        }
    }
}

impl Recorded {
    /// Returns whether the latest fault that had suspended the node by this time is a proven `powerOff`.
    pub(crate) fn is_after_power_loss(&self, node: &str, at_ms: u64) -> bool {
        let latest = self
            .requested_faults()
            .filter(|fault| fault.requested_at_ms <= Some(at_ms))
            .filter(|fault| {
                fault.process().is_some_and(|it| it.nodes.iter().any(|index| self.nodes.name(*index) == node))
            })
            .max_by_key(|fault| fault.requested_at_ms);
        latest.is_some_and(|fault| {
            fault.plan.effect.is_power_off()
                && fault.proven_at_ms().is_some_and(|proven_ms| proven_ms <= at_ms)
        })
    }

    pub fn power_losses(&self) -> &[PowerLoss] {
        &self.power_losses.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_power_loss_is_kept_once_and_the_newest_keep_their_files() {
        let file = LostFile { path: "data/wal".to_owned(), what: LostKind::Bytes, bytes: 7, from: None };
        let mut losses = PowerLosses::default();
        for n in (0..=MAX_LOSSES).chain([MAX_LOSSES]) {
            let loss = PowerLoss {
                fault: format!("off/{n}"),
                node: "a-0".to_owned(),
                renames: Renames::Strict,
                torn_seed: Some(9),
                files: 10,
                bytes: 70,
                lost: vec![file.clone(); 10],
            };
            losses.add(&mut Log::new(0), &loss);
        }
        let oldest = &losses.0[0];
        assert_eq!(
            (oldest.fault.as_str(), oldest.lost.len(), losses.0[MAX_LOSSES - 1].lost.len()),
            ("off/1", 0, 10)
        );
        assert_eq!(
            oldest.to_string(),
            "a-0 lost 70 unsynced bytes in 10 files (renames: strict, torn with seed 9)"
        );
    }
}

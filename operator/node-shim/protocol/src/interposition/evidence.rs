//! What a node's listeners have observed, as one message that the backends pass on.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    io,
    mem::discriminant,
    path::Path,
};

use netsplit_interposer::{
    Cause, frame,
    protocol::{Lost, Status},
};
use serde::{Deserialize, Serialize};

use crate::files;

pub const EVIDENCE_FILE: &str = "interposer";
const MAX_LISTED: usize = 100;
/// The total length of the listed paths. They share the 64 KiB that readers accept with a survey of crash points.
const MAX_PATH_BYTES: usize = 10 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Evidence {
    /// An id that changes when a listener is replaced without having been closed.
    pub instance: u64,
    /// How often all listeners have answered. The evidence is stale while this does not grow.
    pub checks: u64,
    /// Whether the watch has ended on purpose, after a last check that succeeded.
    pub is_closed: bool,
    pub power_losses: u32,
    /// The merged status of all listeners, with the readings of the node's own container.
    /// Its `loss` lists the failed syncs and the largest parts of the latest power loss.
    pub status: Status,
    pub lost_files: u64,
    pub lost_bytes: u64,
    /// The reasons why the latest power loss is not valid.
    pub loss_causes: Vec<Cause>,
    /// Why a container runs without a filter. No fault that needs a listener is then valid.
    pub unsupported: Option<String>,
}

/// Returns the bytes for [`Evidence::decode`]. There are none for a node without a listener.
pub fn read_evidence(records: &Path) -> io::Result<Vec<u8>> {
    files::read_bytes(records, EVIDENCE_FILE)
}

impl Evidence {
    pub fn add_power_loss(&mut self, mut answer: Status) {
        let all = || answer.loss.iter().flat_map(|loss| &loss.lost);
        self.power_losses += 1;
        self.lost_bytes = all().map(bytes_of).sum();
        self.lost_files = all().map(|lost| paths_of(lost)[0]).collect::<BTreeSet<_>>().len() as u64;
        if let Some(loss) = &mut answer.loss {
            loss.lost = merge_repeats(&loss.lost);
            loss.lost.sort_by_key(|lost| Reverse((matches!(lost, Lost::FailedSync { .. }), bytes_of(lost))));
            loss.lost.truncate(MAX_LISTED);
            let mut length = 0;
            loss.lost.retain(|lost| {
                length += paths_of(lost).iter().map(|path| path.as_os_str().len()).sum::<usize>();
                length <= MAX_PATH_BYTES
            });
        }
        self.status.loss = answer.loss;
        self.loss_causes = answer.causes;
    }

    pub fn encode(&self) -> Vec<u8> {
        frame::to_bytes(self)
    }

    /// Returns `None` if the bytes are missing, cut short or malformed. An unknown cause is never skipped.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        frame::from_bytes(bytes).ok()
    }
}

/// Lists each change once. A file that is replaced again and again loses many versions under one name.
fn merge_repeats(all: &[Lost]) -> Vec<Lost> {
    let mut merged: Vec<Lost> = Vec::new();
    let mut places = HashMap::new();
    for lost in all {
        let place = *places.entry((discriminant(lost), paths_of(lost))).or_insert(merged.len());
        match merged.get_mut(place) {
            None => merged.push(lost.clone()),
            Some(Lost::Bytes { count, .. } | Lost::FailedSync { count, .. }) => *count += bytes_of(lost),
            Some(_) => {}
        }
    }
    merged
}

fn bytes_of(lost: &Lost) -> u64 {
    if let Lost::Bytes { count, .. } | Lost::FailedSync { count, .. } = lost { *count } else { 0 }
}

/// Returns the file's name, and its previous name if it was renamed.
fn paths_of(lost: &Lost) -> [&Path; 2] {
    match lost {
        Lost::Bytes { path, .. }
        | Lost::FailedSync { path, .. }
        | Lost::Creation(path)
        | Lost::Removal(path) => [path.as_path(), Path::new("")],
        Lost::Rename { from, to } => [to.as_path(), from.as_path()],
    }
}

#[cfg(test)]
mod tests {
    use netsplit_interposer::{CauseKind, model::NameRules, protocol::Loss};

    use super::*;

    fn after_losing(files: u64, name: &str) -> Evidence {
        let lost = (1..=files).map(|count| Lost::Bytes { path: format!("{name}{count}").into(), count });
        let mut evidence = Evidence {
            instance: u64::MAX,
            checks: 7,
            is_closed: true,
            unsupported: Some("no\nway".to_owned()),
            ..Evidence::default()
        };
        evidence.add_power_loss(Status {
            loss: Some(Loss { names: NameRules::Strict, torn_seed: Some(files), lost: lost.collect() }),
            causes: CauseKind::ALL.map(|kind| Cause::new(kind, "a b\n")).into(),
            ..Status::default()
        });
        evidence
    }

    #[test]
    fn a_large_loss_is_counted_whole_and_fits_into_the_file() {
        let folder = tempfile::tempdir().unwrap();
        // On one machine, the state folder is next to the evidence.
        std::fs::create_dir_all(folder.path().join(crate::interposition::STATE)).unwrap();
        let records = folder.path().join(crate::launch::RECORDS);
        for length in [0, 50, 2000] {
            let evidence = after_losing(200, &"é".repeat(length));
            assert_eq!((evidence.lost_files, evidence.lost_bytes), (200, 20_100));
            files::replace_bytes(&records, EVIDENCE_FILE, &evidence.encode()).unwrap();
            assert_eq!(Evidence::decode(&read_evidence(&records).unwrap()), Some(evidence));
        }
    }

    #[test]
    fn each_file_is_listed_once_and_the_largest_first() {
        let bytes = |path: &str, count| Lost::Bytes { path: path.into(), count };
        let creation = || Lost::Creation("b".into());
        let lost = vec![creation(), bytes("a", 3), bytes("b", 2), bytes("b", 2), creation()];
        let loss = Some(Loss { names: NameRules::Journal, torn_seed: None, lost });
        let mut evidence = Evidence::default();
        evidence.add_power_loss(Status { loss, ..Status::default() });
        assert_eq!(evidence.status.loss.unwrap().lost, [bytes("b", 4), bytes("a", 3), creation()]);
    }

    #[test]
    fn incomplete_or_unknown_evidence_is_malformed() {
        let bytes = after_losing(2, "f").encode();
        assert!((0..bytes.len()).all(|end| Evidence::decode(&bytes[..end]).is_none()));
        assert_eq!(Evidence::decode(&[&bytes[..], &[0]].concat()), None);
    }
}

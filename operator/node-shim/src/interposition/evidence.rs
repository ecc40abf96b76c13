//! What a node's listeners have observed, as one text that the backends pass on.

use std::{
    cmp::Reverse,
    collections::{BTreeSet, HashMap},
    io,
    mem::discriminant,
    path::Path,
};

use netsplit_interposer::{
    Cause, CauseKind,
    protocol::{Lost, Status},
};

use crate::{processes, records};

pub(super) const FILE: &str = "interposer";
const MAX_LISTED: usize = 100;
/// The total length of the listed paths. Encoding can triple it, and readers accept 64 KiB.
const MAX_PATH_BYTES: usize = 10 << 10;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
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

/// Returns the text for [`Evidence::decode`]. It is empty for a node without a listener.
pub fn read_evidence(records: &Path) -> io::Result<String> {
    processes::read(records, FILE)
}

impl Evidence {
    pub(super) fn add_power_loss(&mut self, mut answer: Status) {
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

    pub fn encode(&self) -> String {
        let Self { instance, checks, power_losses, lost_files, lost_bytes, .. } = self;
        let mut all = Vec::new();
        let mut record = |word: &str, text: &str| records::push(&mut all, word, text.as_bytes());
        record("status", &self.status.to_string());
        for cause in &self.loss_causes {
            record(cause.kind.code(), &cause.detail);
        }
        if let Some(why) = &self.unsupported {
            record("unsupported", why);
        }
        if self.is_closed {
            record("closed", "");
        }
        // This comes last, so that a text that was cut short is malformed.
        record("counts", &format!("{instance} {checks} {power_losses} {lost_files} {lost_bytes}"));
        String::from_utf8_lossy(&all).into_owned()
    }

    /// Returns `None` if the text is empty or malformed. An unknown record may be a cause, and is not skipped.
    pub fn decode(text: &str) -> Option<Self> {
        let mut all = records::split(text.as_bytes())?;
        let ("counts", counts) = all.pop()? else { return None };
        let counts = str::from_utf8(counts).ok()?.split(' ').map(|word| word.parse().ok());
        let counts: Vec<u64> = counts.collect::<Option<_>>()?;
        let [instance, checks, losses, lost_files, lost_bytes] = counts[..] else { return None };
        let power_losses = losses.try_into().ok()?;
        let mut evidence = Self { instance, checks, power_losses, lost_files, lost_bytes, ..Self::default() };
        for (word, bytes) in all {
            let text = str::from_utf8(bytes).ok()?;
            match word {
                "status" => evidence.status = text.parse().ok()?,
                "closed" => evidence.is_closed = true,
                "unsupported" => evidence.unsupported = Some(text.to_owned()),
                code => evidence.loss_causes.push(Cause::new(CauseKind::from_code(code)?, text)),
            }
        }
        Some(evidence)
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
    use netsplit_interposer::{model::NameRules, protocol::Loss};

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
            processes::replace(&records, FILE, &evidence.encode()).unwrap();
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
        let text = after_losing(2, "f").encode();
        assert!((0..text.len()).all(|end| Evidence::decode(&text[..end]).is_none()));
        assert_eq!(Evidence::decode(&format!("new-cause 0\n{text}")), None);
    }
}

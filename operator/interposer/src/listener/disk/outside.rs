//! Finds data that the node keeps outside of its folder, for which a power loss would be no more than a kill.
//!
//! A sync alone does not show that, because programs also sync temporary files and caches. A file counts once
//! the node changes it after a sync, and only for as long as it exists.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use super::{
    decode::Change,
    files::{Target, id_of},
};
use crate::model::{FileId, MAX_FILES};

/// The time of creation distinguishes the files that get one inode number in turn.
type Identity = (FileId, Option<SystemTime>);

struct Synced {
    path: PathBuf,
    changed_at: Option<Duration>,
}

#[derive(Default)]
pub struct OutsideFiles(BTreeMap<Identity, Synced>);

impl OutsideFiles {
    pub fn record(&mut self, file: &Target, change: &Change, now: Duration) {
        let identity = identity_of(&file.metadata);
        if let Some(known) = self.0.get_mut(&identity) {
            known.path.clone_from(&file.path);
            if !matches!(change, Change::Sync) {
                known.changed_at = Some(now);
            }
        } else if matches!(change, Change::Sync | Change::SyncedWrite(_)) {
            if self.0.len() >= MAX_FILES {
                let stalest = self.0.iter().min_by_key(|(_, known)| known.changed_at).map(|(key, _)| *key);
                self.0.retain(|key, _| Some(*key) != stalest);
            }
            self.0.insert(identity, Synced { path: file.path.clone(), changed_at: None });
        }
    }

    /// Returns a file with the node's data that has changed after this time.
    pub fn changed_after(&self, time: Duration) -> Option<&Path> {
        let found = self.0.iter().find(|(identity, file)| {
            file.changed_at > Some(time)
                && file.path.metadata().is_ok_and(|present| identity_of(&present) == **identity)
        });
        found.map(|(_, file)| file.path.as_path())
    }
}

fn identity_of(metadata: &fs::Metadata) -> Identity {
    (id_of(metadata), metadata.created().ok())
}

//! Finds data that the node keeps outside of its folder, for which a power loss would be no more than a kill.
//!
//! Programs also write temporary files and caches there. A file counts once the node changes it after a sync
//! or keeps writing or replacing it, and only for as long as it exists. Files that are written once count if the
//! node keeps adding more of them. A writable shared mapping always counts, because its changes cannot be seen.

use std::{
    collections::BTreeMap,
    fs,
    path::{Path, PathBuf},
    time::{Duration, SystemTime},
};

use super::{
    decode::Change,
    files::{Name, Target, id_of},
};
use crate::model::{FileId, MAX_FILES};

/// The time that it may take to write a file once.
const WRITING_TIME: Duration = Duration::from_secs(1);
/// The length of a series of new files that counts. Its files are more than [`WRITING_TIME`] apart. A shorter one
/// may be a process id from the start, and a temporary file that is still in use.
const SERIES: usize = 3;
/// The files in these folders are interfaces of the kernel, except for those in [`SHARED_MEMORY`].
const INTERFACES: [&str; 3] = ["/proc", "/sys", "/dev"];
const SHARED_MEMORY: &str = "/dev/shm";
/// Each Java process maps a file with its performance counters here.
const JAVA_COUNTERS: &str = "/tmp/hsperfdata_";

/// The time of creation distinguishes the files that get one inode number in turn.
type Identity = (FileId, Option<SystemTime>);

#[derive(Default)]
struct Written {
    path: PathBuf,
    is_synced: bool,
    is_mapped: bool,
    /// The first change since the node's latest start.
    first_at: Option<Duration>,
    /// The latest change that counts.
    changed_at: Option<Duration>,
}

#[derive(Default)]
pub struct OutsideFiles(BTreeMap<Identity, Written>);

impl OutsideFiles {
    pub fn record(&mut self, file: &Target, change: &Change, now: Duration) {
        if !may_store_data(&file.path, change) {
            return;
        }
        let known = self.0.entry(identity_of(&file.metadata)).or_default();
        known.path.clone_from(&file.path);
        let is_late = now > *known.first_at.get_or_insert(now) + WRITING_TIME;
        if !matches!(change, Change::Sync) && (known.is_synced || is_late) {
            known.changed_at = Some(now);
        }
        known.is_mapped |= matches!(change, Change::Map);
        known.is_synced |= matches!(change, Change::Sync | Change::SyncedWrite(_));
        if self.0.len() > MAX_FILES
            && let Some((&stalest, _)) =
                self.0.iter().min_by_key(|(_, known)| (known.is_mapped, known.changed_at, known.first_at))
        {
            self.0.remove(&stalest);
        }
    }

    /// Follows a file to its new name, where it continues the history of the file that it replaces.
    pub fn rename(&mut self, from: &Name, to: &Name, now: Duration) {
        let mut take = |name: &Name| self.0.remove_entry(&identity_of(name.metadata.as_ref()?));
        let Some((identity, mut moved)) = take(from).filter(|_| !to.is_inside) else { return };
        if let Some(first_at) = take(to).and_then(|(_, replaced)| replaced.first_at) {
            moved.first_at = Some(first_at);
            moved.changed_at = (now > first_at + WRITING_TIME).then_some(now).or(moved.changed_at);
        }
        moved.path.clone_from(&to.path);
        self.0.insert(identity, moved);
    }

    /// Lets the node write a file once at each start, as it does with its process id.
    pub fn note_restart(&mut self) {
        self.0.values_mut().for_each(|known| known.first_at = None);
    }

    /// Returns a file with the node's data that may have changed after this time.
    pub fn changed_after(&self, time: Duration) -> Option<&Path> {
        let recent = self.0.iter().filter(|(identity, file)| {
            (file.is_mapped || file.changed_at.max(file.first_at) > Some(time))
                && file.path.metadata().is_ok_and(|present| identity_of(&present) == **identity)
        });
        let mut files: Vec<&Written> = recent.map(|(_, file)| file).collect();
        let changed = files.iter().copied().find(|file| file.is_mapped || file.changed_at > Some(time));
        files.sort_by_key(|file| file.first_at);
        files.dedup_by(|later, earlier| later.first_at <= earlier.first_at.map(|at| at + WRITING_TIME));
        changed.or(files.get(SERIES - 1).copied()).map(|file| file.path.as_path())
    }
}

fn may_store_data(path: &Path, change: &Change) -> bool {
    if path.starts_with(SHARED_MEMORY) {
        // Processes that only share memory size such a file and map it.
        return matches!(change, Change::Write(_) | Change::SyncedWrite(_) | Change::Sync);
    }
    !INTERFACES.iter().any(|folder| path.starts_with(folder))
        && !path.to_string_lossy().starts_with(JAVA_COUNTERS)
}

fn identity_of(metadata: &fs::Metadata) -> Identity {
    (id_of(metadata), metadata.created().ok())
}

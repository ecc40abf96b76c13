//! Finds the files that the node writes outside of its folder, where no power loss or disk fault reaches them.
//!
//! The way in which a file is written does not show whether it holds the node's data. Every file therefore counts,
//! unless it is empty or it has a harmless name and is written only once.

use std::{
    collections::{BTreeMap, btree_map::Entry},
    fs::{self, File},
    io,
    ops::RangeBounds,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use super::{
    decode::Change,
    files::{Folder, Target, id_of, is_deleted},
};
use crate::{
    fd_path::{link_to, open_path},
    model::{FileId, MAX_FILES},
    outside_paths::{SHARED_MEMORY, has_harmless_name, is_in_cache, is_place_for_data},
};

/// The time that it may take to write a file once.
const WRITING_TIME: Duration = Duration::from_secs(1);

struct Written {
    /// Follows the file when it or one of its folders is renamed.
    handle: File,
    first_path: PathBuf,
    /// The time of the latest change. Stores into a mapping cannot be seen, so a mapped file has the maximum.
    changed_at: Duration,
    is_synced: bool,
}

impl Written {
    fn is_mapped(&self) -> bool {
        self.changed_at == Duration::MAX
    }

    /// Returns the file's present path, if it may hold data.
    fn data_path(&self) -> Option<PathBuf> {
        if self.handle.metadata().is_ok_and(|file| file.nlink() == 0 || file.len() == 0) {
            return None;
        }
        let path = fs::read_link(link_to(&self.handle)).unwrap_or_else(|_| self.first_path.clone());
        (self.is_mapped() || !has_harmless_name(&path)).then_some(path)
    }
}

#[derive(Default)]
pub struct OutsideFiles {
    files: BTreeMap<FileId, Written>,
    /// The latest write, even if its file is gone. A node may keep its data in a series of short-lived files.
    last_write: Option<(Duration, PathBuf)>,
    /// The latest change that counts although `files` does not show it, because that was full or the file's name
    /// is harmless.
    unlisted: Option<(Duration, PathBuf)>,
    /// When each harmless name was first written since the latest start of a process.
    first_writes: BTreeMap<PathBuf, Duration>,
}

impl OutsideFiles {
    pub fn record(&mut self, file: &Target, change: &Change, now: Duration) -> io::Result<()> {
        if matches!(change, Change::Sync | Change::SyncRange(_)) || !is_place_for_data(&file.path) {
            return Ok(());
        }
        if matches!(change, Change::Write(_) | Change::SyncedWrite(_)) {
            self.note_new_contents(&file.path, now);
            if !has_harmless_name(&file.path) {
                self.last_write = Some((now, file.path.clone()));
            }
        }
        // A cache can have more files than fit into `files`.
        if is_in_cache(&file.path) && !matches!(change, Change::Map) {
            return Ok(());
        }
        let is_full = self.files.len() >= MAX_FILES;
        let known = match self.files.entry(id_of(&file.metadata)) {
            Entry::Occupied(entry) => entry.into_mut(),
            Entry::Vacant(_) if is_full => {
                self.unlisted = Some((now, file.path.clone()));
                return Ok(());
            }
            Entry::Vacant(entry) => entry.insert(Written {
                handle: open_path(&file.link)?,
                first_path: file.path.clone(),
                changed_at: now,
                is_synced: false,
            }),
        };
        known.changed_at =
            if matches!(change, Change::Map) { Duration::MAX } else { now.max(known.changed_at) };
        known.is_synced = false;
        Ok(())
    }

    /// Counts a file with a harmless name if the node keeps writing or replacing it.
    pub fn note_new_contents(&mut self, path: &Path, now: Duration) {
        if !has_harmless_name(path) {
            return;
        }
        if now > *self.first_writes.entry(path.to_owned()).or_insert(now) + WRITING_TIME {
            self.unlisted = Some((now, path.to_owned()));
        }
        if self.first_writes.len() > MAX_FILES {
            self.first_writes.clear();
        }
    }

    /// Lets a new process write each harmless name once more, as it does with its process id.
    pub fn note_start(&mut self) {
        self.first_writes.clear();
    }

    pub fn note_sync(&mut self, ids: impl RangeBounds<FileId>) {
        for (_, file) in self.files.range_mut(ids) {
            file.is_synced = !file.is_mapped();
        }
    }

    /// Releases deleted files, and those that are unchanged since `expired`, which Linux has written back. It never
    /// writes back shared memory.
    pub fn sweep(&mut self, expired: Duration) {
        self.unlisted.take_if(|(at, _)| *at <= expired);
        self.files.retain(|_, file| {
            (file.changed_at > expired || file.first_path.starts_with(SHARED_MEMORY))
                && !is_deleted(&file.handle)
        });
    }

    /// Returns a file that a real power loss could damage, by the path under which it was written or is kept
    /// outside. This includes a file that was moved into the folder without a sync. Call it after a sweep.
    pub fn at_risk(&self, folder: &Folder) -> Option<PathBuf> {
        let outside_path = |file: &Written| match file.data_path()? {
            path if folder.contains(&path) => (!file.is_synced).then(|| file.first_path.clone()),
            path => Some(path),
        };
        self.files
            .values()
            .find_map(outside_path)
            .or_else(|| self.unlisted.as_ref().map(|(_, path)| path.clone()))
    }

    /// Returns a file that the node may have changed since `time`, by the path under which it was written.
    pub fn changed_since(&self, time: Duration) -> Option<&PathBuf> {
        let kept = self.files.values().find(|file| file.changed_at >= time && file.data_path().is_some());
        let last =
            self.last_write.iter().chain(&self.unlisted).find(|(at, _)| *at >= time).map(|(_, path)| path);
        kept.map(|file| &file.first_path).or(last)
    }
}

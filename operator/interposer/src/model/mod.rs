//! The model of what is durable. It does no I/O and reads no clock.
//!
//! The model learns of each change *before* the kernel makes it, and never learns whether it succeeded. Two
//! rules keep it from losing synced data:
//!
//! * A page only gets back what it held after its last sync began, unless an earlier sync of it had failed.
//! * Whatever cannot be recorded counts as synced.
//!
//! Changes of names and explicit changes of size form one ordered *journal*. What survives of it is always a
//! prefix.

mod failed;
mod file;
#[cfg(test)]
mod tests;

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    path::{Path, PathBuf},
    time::Duration,
};

use serde::{Deserialize, Serialize};

pub use self::file::{Contents, PAGE, Restore};
use self::{failed::FailedSyncs, file::DirtyFile};

/// The age at which Linux writes data back by default (`vm.dirty_expire_centisecs`).
pub const WRITE_BACK_AGE: Duration = Duration::from_secs(30);
/// The maximum number of files with unsynced changes.
pub const MAX_FILES: usize = 4096;
/// The maximum number of entries in the journal.
pub const MAX_ENTRIES: usize = 8192;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct FileId {
    pub device: u64,
    pub inode: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum NameRules {
    /// Any sync makes the whole journal durable.
    #[default]
    Journal,
    /// A sync makes the journal durable only up to the last entry about the synced file or folder.
    Strict,
}

/// The size of the undo log, in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Bounds the old contents of overwritten pages.
    pub memory: u64,
    /// Bounds the files that were deleted or replaced.
    pub disk: u64,
}

impl Default for Limits {
    fn default() -> Self {
        Self { memory: 128 << 20, disk: 1 << 30 }
    }
}

/// Why a change could not be recorded. The model has counted it as synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Gap {
    Full,
    Unreadable,
}

/// A change of the file that `path` refers to. Without `from` and `replaced`, it is a creation.
#[derive(Debug)]
pub struct NameChange<K> {
    pub path: PathBuf,
    /// The previous name and the identity of a renamed file.
    pub from: Option<(PathBuf, FileId)>,
    /// Keeps the file that `path` referred to. It is dropped when the change becomes durable.
    pub replaced: Option<K>,
    pub replaced_bytes: u64,
    /// The files and folders whose sync makes the change durable under the strict rules.
    pub concerns: Vec<FileId>,
}

#[derive(Debug)]
enum Entry<K> {
    Name(NameChange<K>),
    /// The oldest pending resize of this file.
    Resize(FileId),
}

/// What a power loss takes back, in the order in which to do it.
#[derive(Debug)]
pub struct Undo<F, K> {
    pub files: Vec<Restore<F>>,
    pub names: Vec<NameChange<K>>,
}

/// The undo log. Times are durations since any fixed instant.
#[derive(Debug)]
pub struct Model<F, K> {
    rules: NameRules,
    limits: Limits,
    files: BTreeMap<FileId, DirtyFile<F>>,
    failed: FailedSyncs<F>,
    journal: VecDeque<(Duration, Entry<K>)>,
    memory: u64,
    disk: u64,
}

impl<F: Contents, K> Model<F, K> {
    pub fn new(limits: Limits) -> Self {
        Self {
            rules: NameRules::default(),
            limits,
            files: BTreeMap::new(),
            failed: FailedSyncs::new(),
            journal: VecDeque::new(),
            memory: 0,
            disk: 0,
        }
    }

    pub fn rules(&self) -> NameRules {
        self.rules
    }

    /// Call this before the first change.
    pub fn set_rules(&mut self, rules: NameRules) {
        self.rules = rules;
    }

    pub fn is_tracked(&self, id: FileId) -> bool {
        self.files.contains_key(&id)
    }

    /// Returns whether a power loss could change the file, so that the model has to learn of its changes.
    pub fn covers(&self, id: FileId) -> bool {
        self.is_tracked(id) || self.failed.files().contains_key(&id)
    }

    /// Returns the time of the oldest change that a power loss could take back.
    pub fn oldest_change(&self) -> Option<Duration> {
        let failures = self.failed.files().values().map(|file| file.since);
        let changes = self.files.values().map(|file| file.since).chain(failures);
        changes.chain(self.journal.front().map(|(at, _)| *at)).min()
    }

    /// Returns the files that a power loss could change.
    pub fn files(&self) -> impl Iterator<Item = &F> {
        let failed = self.failed.files().values().map(|file| &file.contents);
        self.files.values().map(|file| &file.contents).chain(failed)
    }

    pub fn tracked_files(&self) -> impl Iterator<Item = (FileId, &F)> {
        self.files.iter().map(|(id, file)| (*id, &file.contents))
    }

    /// Returns the names that a power loss could change.
    pub fn names(&self) -> impl Iterator<Item = &PathBuf> {
        let changes = self.journal.iter().filter_map(|(_, entry)| match entry {
            Entry::Name(change) => Some(change),
            Entry::Resize(_) => None,
        });
        changes.flat_map(|change| change.from.iter().map(|(from, _)| from).chain([&change.path]))
    }

    /// Takes the file's present contents as durable, unless it is tracked already. A sync ends the tracking.
    pub fn track(&mut self, id: FileId, contents: F, now: Duration) -> Result<(), Gap> {
        if !self.is_tracked(id) {
            let file = if self.has_most_files() { Err(Gap::Full) } else { DirtyFile::new(contents, now) };
            let file = file.inspect_err(|_| self.keep(id))?;
            self.files.insert(id, file);
        }
        Ok(())
    }

    /// Returns whether no further file can be tracked.
    pub fn has_most_files(&self) -> bool {
        self.files.len() >= MAX_FILES
    }

    /// Announces a write to a tracked file.
    pub fn write(&mut self, id: FileId, range: Range<u64>) -> Result<(), Gap> {
        self.dirty_again(id, range.clone());
        self.change(id, |file, room| file.save(range, room))
    }

    /// Announces that a tracked file may change at any time and place until its next sync, as through a mapping.
    pub fn copy(&mut self, id: FileId) -> Result<(), Gap> {
        self.dirty_again(id, 0..u64::MAX);
        self.change(id, DirtyFile::copy)
    }

    /// Announces that a tracked file is truncated or extended.
    pub fn resize(&mut self, id: FileId, size: u64, now: Duration) -> Result<(), Gap> {
        let is_full = self.journal.len() >= MAX_ENTRIES;
        self.dirty_again(id, size..u64::MAX);
        self.change(id, |file, room| if is_full { Err(Gap::Full) } else { file.resize(size, room) })?;
        if self.is_tracked(id) {
            self.journal.push_back((now, Entry::Resize(id)));
        }
        Ok(())
    }

    pub fn change_name(&mut self, change: NameChange<K>, now: Duration) -> Result<(), Gap> {
        if self.journal.len() >= MAX_ENTRIES || change.replaced_bytes > self.limits.disk - self.disk {
            self.commit_journal();
            return Err(Gap::Full);
        }
        self.disk += change.replaced_bytes;
        self.journal.push_back((now, Entry::Name(change)));
        Ok(())
    }

    /// Announces a sync of a file or folder. The path finds a file's creation, which precedes its identity.
    pub fn sync(&mut self, id: FileId, path: Option<&Path>) {
        self.forget(id);
        self.commit_for(id, path);
    }

    /// Announces a synchronous write to the range, or a sync of only that range. The model must not learn of another
    /// change to the file before such a write has returned.
    pub fn sync_range(&mut self, id: FileId, path: &Path, range: Range<u64>) -> Result<(), Gap> {
        self.commit_for(id, Some(path));
        if range.is_empty() {
            return Ok(());
        }
        self.dirty_again(id, range.clone());
        self.change(id, |file, room| file.sync_range(range, room))?;
        if self.files.get(&id).is_some_and(DirtyFile::is_clean) {
            self.forget(id);
        }
        Ok(())
    }

    /// Notes that a sync of a file has failed. The file must not be copied, because its dirty pages are then unknown.
    pub fn fail_sync(&mut self, id: FileId, now: Duration) -> Result<(), Gap> {
        // Otherwise a page would get back what it held before a truncation that becomes durable later.
        let last =
            self.journal.iter().rposition(|(_, entry)| matches!(entry, Entry::Resize(file) if *file == id));
        self.commit(last.map_or(0, |index| index + 1));
        let is_full = self.failed.files().len() >= MAX_FILES;
        let mut dirty = None;
        self.change(id, |file, room| {
            let pages = if is_full { Err(Gap::Full) } else { file.take_dirty(room) };
            pages.map(|pages| dirty = Some((file.contents.clone(), pages)))
        })?;
        if let Some((contents, pages)) = dirty {
            self.failed.add(id, contents, now, pages);
        }
        Ok(())
    }

    /// Counts a file as durable as it is, because a change to it is not known. Unlike a sync, this includes the pages
    /// whose sync had failed.
    pub fn keep(&mut self, id: FileId) {
        self.failed.forget(|other, _| other == id);
        self.sync(id, None);
    }

    pub fn keep_all(&mut self) {
        self.failed.forget(|_, _| true);
        self.sync_until(Duration::MAX);
    }

    /// Makes durable the journal up to `time`, and every file that has been dirty since then or longer.
    pub fn sync_until(&mut self, time: Duration) {
        for id in self.select(|file| file.since <= time) {
            self.sync(id, None);
        }
        self.commit_journal_until(time);
    }

    pub fn commit_journal(&mut self) {
        self.commit(self.journal.len());
    }

    pub fn commit_journal_until(&mut self, time: Duration) {
        self.commit(self.journal.partition_point(|(at, _)| *at <= time));
    }

    /// Releases the files that no power loss can bring back.
    pub fn discard(&mut self, is_deleted: impl Fn(&F) -> bool) {
        for id in self.select(|file| is_deleted(&file.contents)) {
            self.forget(id);
        }
        self.failed.forget(|_, file| is_deleted(file));
        self.journal.retain(|(_, entry)| !matches!(entry, Entry::Resize(id) if !self.files.contains_key(id)));
    }

    /// Empties the log, and returns all of it, or with a seed a random part.
    pub fn power_loss(&mut self, torn_seed: Option<u64>) -> Undo<F, K> {
        for id in self.select(|file| !(file.observe() && file.note_filled_holes())) {
            self.keep(id);
        }
        let mut random = torn_seed.map(Random);
        if let Some(random) = &mut random {
            let all = self.journal.len();
            self.commit(if random.coin() { all } else { random.below(all as u64 + 1) as usize });
        }
        // A real journal also records the size after an append, which so cannot overtake an earlier rename.
        let may_grow = self.journal.is_empty() || self.rules == NameRules::Strict;
        let mut failed = self.failed.take_all();
        let clean = failed.iter().filter(|(id, _)| !self.files.contains_key(id));
        let mut files: Vec<_> = clean
            .filter_map(|(id, file)| Some((*id, DirtyFile::new(file.contents.clone(), file.since).ok()?)))
            .collect();
        files.extend(std::mem::take(&mut self.files));
        // Inode numbers differ between runs, and must not influence what a seed selects.
        files.sort_by_key(|(_, file)| file.since);
        let restore = |(id, file): (FileId, DirtyFile<F>)| {
            let mut restore = file.into_restore(random.as_mut(), may_grow);
            if let Some(file) = failed.remove(&id) {
                restore.add_failed(file.pages);
            }
            restore
        };
        let names = self.journal.drain(..).rev().filter_map(|(_, entry)| match entry {
            Entry::Name(change) => Some(change),
            Entry::Resize(_) => None,
        });
        self.memory = 0;
        self.disk = 0;
        Undo { files: files.into_iter().map(restore).collect(), names: names.collect() }
    }

    /// Lets the next sync save the pages in the range whose sync had failed.
    fn dirty_again(&mut self, id: FileId, range: Range<u64>) {
        let pages = self.failed.take(id, range);
        if let Some(file) = self.files.get_mut(&id) {
            self.memory -= file.memory;
            file.add_dirty(pages);
            self.memory += file.memory;
        }
    }

    fn change(
        &mut self,
        id: FileId,
        record: impl FnOnce(&mut DirtyFile<F>, u64) -> Result<(), Gap>,
    ) -> Result<(), Gap> {
        let Some(file) = self.files.get_mut(&id) else { return Ok(()) };
        let others = self.memory - file.memory;
        let room = self.limits.memory.saturating_sub(others + self.failed.memory());
        let result = if file.observe() { record(file, room) } else { Err(Gap::Unreadable) };
        self.memory = others + file.memory;
        result.inspect_err(|_| self.keep(id))
    }

    /// Makes the part of the journal durable that a sync of this file covers.
    fn commit_for(&mut self, id: FileId, path: Option<&Path>) {
        let last = self.journal.iter().rposition(|(_, entry)| match entry {
            _ if self.rules == NameRules::Journal => true,
            Entry::Name(change) => change.concerns.contains(&id) || path == Some(&change.path),
            Entry::Resize(file) => *file == id,
        });
        self.commit(last.map_or(0, |index| index + 1));
    }

    fn commit(&mut self, mut count: usize) {
        while count > 0
            && let Some((_, entry)) = self.journal.pop_front()
        {
            count -= 1;
            match entry {
                Entry::Name(change) => self.disk -= change.replaced_bytes,
                Entry::Resize(id) => {
                    if self.files.get_mut(&id).is_some_and(|file| !file.commit_resize()) {
                        // The file stays as it is now, so everything that happened until now must stay too.
                        self.forget(id);
                        count = self.journal.len();
                    }
                }
            }
        }
    }

    fn forget(&mut self, id: FileId) {
        self.memory -= self.files.remove(&id).map_or(0, |file| file.memory);
    }

    fn select(&mut self, matches: impl Fn(&mut DirtyFile<F>) -> bool) -> Vec<FileId> {
        self.files.iter_mut().filter_map(|(id, file)| matches(file).then_some(*id)).collect()
    }
}

/// The SplitMix64 generator.
pub(crate) struct Random(pub u64);

impl Random {
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (mixed ^ (mixed >> 31)) % bound
    }

    pub fn coin(&mut self) -> bool {
        self.below(2) == 0
    }
}

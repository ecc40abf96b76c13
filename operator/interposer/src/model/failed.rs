//! The pages that were dirty when a sync of their file failed.
//!
//! Linux marks such pages as clean, although the disk does not have them. The node still reads them from the page
//! cache, but neither a later sync nor the write-back saves them unless the node writes to them again.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use super::{
    FileId,
    file::{Pages, memory_of, take_pages},
};

#[derive(Debug)]
pub(super) struct FailedFile<F> {
    pub contents: F,
    /// The time of the first failure.
    pub since: Duration,
    /// What the disk has instead.
    pub pages: Pages,
}

#[derive(Debug)]
pub(super) struct FailedSyncs<F> {
    files: BTreeMap<FileId, FailedFile<F>>,
    memory: u64,
}

impl<F> FailedSyncs<F> {
    pub fn new() -> Self {
        Self { files: BTreeMap::new(), memory: 0 }
    }

    pub fn files(&self) -> &BTreeMap<FileId, FailedFile<F>> {
        &self.files
    }

    pub fn memory(&self) -> u64 {
        self.memory
    }

    pub fn add(&mut self, id: FileId, contents: F, since: Duration, mut pages: Pages) {
        if pages.is_empty() {
            return;
        }
        let file = self.files.entry(id).or_insert(FailedFile { contents, since, pages: Pages::new() });
        pages.retain(|offset, _| !file.pages.contains_key(offset));
        self.memory += memory_of(&pages);
        file.pages.extend(pages);
    }

    /// Removes the pages that overlap with the range, and returns them.
    pub fn take(&mut self, id: FileId, range: Range<u64>) -> Pages {
        let Some(file) = self.files.get_mut(&id) else { return Pages::new() };
        let pages = take_pages(&mut file.pages, range);
        self.memory -= memory_of(&pages);
        if file.pages.is_empty() {
            self.files.remove(&id);
        }
        pages
    }

    pub fn forget(&mut self, matches: impl Fn(FileId, &F) -> bool) {
        for (_, file) in self.files.extract_if(.., |id, file| matches(*id, &file.contents)) {
            self.memory -= memory_of(&file.pages);
        }
    }

    pub fn take_all(&mut self) -> BTreeMap<FileId, FailedFile<F>> {
        self.memory = 0;
        std::mem::take(&mut self.files)
    }
}

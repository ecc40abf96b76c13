//! The durable contents of one file that has unsynced changes.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::Range,
    time::Duration,
};

use super::{Gap, Random};

pub const PAGE: u64 = 4096;
const SECTOR: u64 = 512;
/// The memory that a saved page takes in addition to its bytes.
const PAGE_OVERHEAD: u64 = 80;

/// Durable pages by their offset. Missing bytes at the end of a page are zeros.
pub(super) type Pages = BTreeMap<u64, Vec<u8>>;

/// The present contents of a file. All methods return `None` if the file cannot be read.
pub trait Contents: Clone {
    fn size(&self) -> Option<u64>;
    /// Returns fewer bytes only at the end of the file.
    fn bytes(&self, offset: u64, length: usize) -> Option<Vec<u8>>;
    /// Returns the parts of the file that are not holes, in ascending order.
    fn data(&self) -> Option<Vec<Range<u64>>>;
}

pub(super) fn memory_of(pages: &Pages) -> u64 {
    pages.values().map(|bytes| PAGE_OVERHEAD + bytes.len() as u64).sum()
}

/// Removes the pages that overlap with the range, and returns them.
pub(super) fn take_pages(pages: &mut Pages, range: Range<u64>) -> Pages {
    if range.is_empty() {
        return Pages::new();
    }
    pages.extract_if(page_start(range.start)..range.end, |_, _| true).collect()
}

fn page_start(offset: u64) -> u64 {
    offset / PAGE * PAGE
}

/// The size and the pages that a file gets back.
#[derive(Debug)]
pub struct Restore<F> {
    pub file: F,
    pub size: u64,
    /// Whether some of the pages are lost because their sync had failed.
    pub has_failed_sync: bool,
    durable_size: u64,
    pages: Pages,
}

impl<F> Restore<F> {
    pub(super) fn add_failed(&mut self, pages: Pages) {
        self.has_failed_sync = true;
        self.pages.extend(pages);
    }

    /// Returns the offsets and the bytes to write there.
    pub fn patches(&self) -> impl Iterator<Item = (u64, Vec<u8>)> {
        self.pages.range(..self.durable_size).map(|(&offset, saved)| {
            let mut bytes = saved.clone();
            bytes.resize(PAGE.min(self.durable_size - offset) as usize, 0);
            (offset, bytes)
        })
    }
}

#[derive(Debug)]
struct Resize {
    from: u64,
    to: u64,
    /// Whether the file was seen with the new size. Otherwise the call has failed or is still running.
    has_happened: bool,
}

#[derive(Debug)]
pub(super) struct DirtyFile<F> {
    pub contents: F,
    pub since: Duration,
    pub memory: u64,
    durable_size: u64,
    seen_size: u64,
    /// The bounds of the durable size, whichever resizes become durable.
    smallest: u64,
    largest: u64,
    pages: Pages,
    resizes: VecDeque<Resize>,
    /// Whether `pages` has all durable data, so that any other page is a hole.
    is_copied: bool,
    /// Whether a synchronous write is extending the file. The next size that is seen is durable.
    is_end_synced: bool,
}

impl<F: Contents> DirtyFile<F> {
    pub fn new(contents: F, since: Duration) -> Result<Self, Gap> {
        let size = contents.size().ok_or(Gap::Unreadable)?;
        Ok(Self {
            contents,
            since,
            memory: 0,
            durable_size: size,
            seen_size: size,
            smallest: size,
            largest: size,
            pages: Pages::new(),
            resizes: VecDeque::new(),
            is_copied: false,
            is_end_synced: false,
        })
    }

    /// Notes the present size. Returns false if the file cannot be restored, as after an unannounced truncation.
    pub fn observe(&mut self) -> bool {
        let Some(size) = self.contents.size() else { return false };
        self.seen_size = size;
        if let Some(resize) = self.resizes.back_mut() {
            resize.has_happened |= resize.to == size;
        }
        if std::mem::take(&mut self.is_end_synced) {
            self.extend_durable_size(size);
        }
        size >= self.smallest
    }

    /// Returns whether a power loss would leave the file as it is.
    pub fn is_clean(&self) -> bool {
        !self.is_copied
            && self.pages.is_empty()
            && self.resizes.is_empty()
            && self.seen_size == self.durable_size
    }

    /// Saves the pages in the range, as long as the file's memory stays within `room`. Appends need none.
    pub fn save(&mut self, range: Range<u64>, room: u64) -> Result<(), Gap> {
        if self.is_copied { Ok(()) } else { self.read_pages(range, room) }
    }

    /// Saves all data, for a file that may change unannounced.
    pub fn copy(&mut self, room: u64) -> Result<(), Gap> {
        if !self.is_copied {
            self.read_data(0..u64::MAX, room)?;
            self.is_copied = true;
        }
        Ok(())
    }

    /// Notes the holes that a copied file has filled. Returns false if the file cannot be read.
    pub fn note_filled_holes(&mut self) -> bool {
        let data = if self.is_copied { self.contents.data() } else { Some(Vec::new()) };
        for range in data.iter().flatten() {
            for offset in (page_start(range.start)..range.end.min(self.largest)).step_by(PAGE as usize) {
                self.pages.entry(offset).or_default();
            }
        }
        data.is_some()
    }

    /// Makes the pages in the range durable, and the size up to them. No resize may be pending.
    pub fn sync_range(&mut self, range: Range<u64>, room: u64) -> Result<(), Gap> {
        // An append lands behind those that other threads are making, so its end is not known yet.
        let reaches_end = range.end > self.seen_size;
        let pages =
            page_start(range.start)..if reaches_end { u64::MAX } else { range.end.next_multiple_of(PAGE) };
        self.memory -= memory_of(&take_pages(&mut self.pages, pages.clone()));
        self.save_appended(pages.start, room)?;
        self.extend_durable_size(pages.end.min(self.seen_size));
        if self.is_copied {
            return self.read_data(pages, room);
        }
        self.is_end_synced = reaches_end;
        Ok(())
    }

    /// Returns the durable contents of all dirty pages, which then count as clean.
    pub fn take_dirty(&mut self, room: u64) -> Result<Pages, Gap> {
        self.save_appended(u64::MAX, room)?;
        self.memory = 0;
        Ok(std::mem::take(&mut self.pages))
    }

    /// Reverses [`Self::take_dirty`] for these pages.
    pub fn add_dirty(&mut self, pages: Pages) {
        self.memory += memory_of(&pages);
        let replaced = pages.into_iter().filter_map(|(at, bytes)| Some((at, self.pages.insert(at, bytes)?)));
        self.memory -= memory_of(&replaced.collect());
    }

    /// Saves what was appended before `end` as zeros, which is what it leaves if only the size becomes durable.
    fn save_appended(&mut self, end: u64, room: u64) -> Result<(), Gap> {
        let end = end.min(self.seen_size);
        self.largest = self.largest.max(end);
        self.save(self.durable_size..end, room)
    }

    fn extend_durable_size(&mut self, size: u64) {
        self.durable_size = self.durable_size.max(size);
        self.smallest = self.durable_size;
        self.largest = self.largest.max(size);
    }

    fn read_data(&mut self, within: Range<u64>, room: u64) -> Result<(), Gap> {
        let data = self.contents.data().ok_or(Gap::Unreadable)?;
        data.into_iter().try_for_each(|data| {
            self.read_pages(data.start.max(within.start)..data.end.min(within.end), room)
        })
    }

    fn read_pages(&mut self, range: Range<u64>, room: u64) -> Result<(), Gap> {
        let end = range.end.min(self.largest);
        if range.start >= end {
            return Ok(());
        }
        for offset in (page_start(range.start)..end).step_by(PAGE as usize) {
            if self.pages.contains_key(&offset) {
                continue;
            }
            let length = PAGE.min(self.durable_size.saturating_sub(offset));
            let mut bytes = self.contents.bytes(offset, length as usize).ok_or(Gap::Unreadable)?;
            if bytes == [0; PAGE as usize][..bytes.len()] {
                bytes = Vec::new();
            }
            let memory = self.memory + PAGE_OVERHEAD + bytes.len() as u64;
            if memory > room {
                return Err(Gap::Full);
            }
            self.memory = memory;
            self.pages.insert(offset, bytes);
        }
        Ok(())
    }

    pub fn resize(&mut self, to: u64, room: u64) -> Result<(), Gap> {
        self.save(to..self.durable_size, room)?;
        if to == self.seen_size {
            self.save_appended(to, room)?;
        }
        self.smallest = self.smallest.min(to);
        self.largest = self.largest.max(to);
        self.resizes.push_back(Resize { from: self.seen_size, to, has_happened: false });
        Ok(())
    }

    /// Makes the oldest resize durable. Returns false if the whole file has to count as synced instead.
    pub fn commit_resize(&mut self) -> bool {
        let is_restorable = self.observe();
        let Some(Resize { from, to, has_happened }) = self.resizes.pop_front() else { return false };
        // A file system may write appended data back before it records a size that covers this data. A truncation
        // to the present size records only the size.
        let covers_appended_data = from != to && from.min(to) > self.durable_size;
        if !is_restorable || !has_happened || covers_appended_data {
            return false;
        }
        for (offset, bytes) in self.pages.range_mut(page_start(to)..) {
            bytes.truncate(to.saturating_sub(*offset) as usize);
        }
        self.durable_size = to;
        true
    }

    pub fn into_restore(mut self, torn: Option<&mut Random>, may_grow: bool) -> Restore<F> {
        let mut size = self.durable_size;
        // Data that was written after a lost resize went to blocks which the durable file does not have.
        if let Some(random) = torn
            && self.resizes.is_empty()
        {
            self.pages.retain(|_, _| random.coin());
            if may_grow && self.seen_size > size {
                let end = size + random.below(self.seen_size - size + SECTOR);
                size = (end / SECTOR * SECTOR).clamp(size, self.seen_size);
            }
        }
        let Self { contents: file, durable_size, pages, .. } = self;
        Restore { file, size, has_failed_sync: false, durable_size, pages }
    }
}

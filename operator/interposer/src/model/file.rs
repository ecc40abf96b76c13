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

/// The present contents of a file. Both methods return `None` if the file cannot be read.
pub trait Contents {
    fn size(&self) -> Option<u64>;
    /// Returns fewer bytes only at the end of the file.
    fn bytes(&self, offset: u64, length: usize) -> Option<Vec<u8>>;
}

/// The size and the pages that a file gets back.
#[derive(Debug)]
pub struct Restore<F> {
    pub file: F,
    pub size: u64,
    durable_size: u64,
    pages: BTreeMap<u64, Vec<u8>>,
}

impl<F> Restore<F> {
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
    /// Durable pages by their offset. Missing bytes at the end of a page are zeros.
    pages: BTreeMap<u64, Vec<u8>>,
    resizes: VecDeque<Resize>,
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
            pages: BTreeMap::new(),
            resizes: VecDeque::new(),
        })
    }

    /// Notes the present size. Returns false if the file cannot be restored, as after an unannounced truncation.
    pub fn observe(&mut self) -> bool {
        let Some(size) = self.contents.size() else { return false };
        self.seen_size = size;
        if let Some(resize) = self.resizes.back_mut() {
            resize.has_happened |= resize.to == size;
        }
        size >= self.smallest
    }

    /// Saves the pages in the range, as long as the file's memory stays within `room`. Appends need none.
    pub fn save(&mut self, range: Range<u64>, room: u64) -> Result<(), Gap> {
        let end = range.end.min(self.largest);
        if range.start >= end {
            return Ok(());
        }
        for offset in (range.start / PAGE * PAGE..end).step_by(PAGE as usize) {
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
        self.smallest = self.smallest.min(to);
        self.largest = self.largest.max(to);
        self.resizes.push_back(Resize { from: self.seen_size, to, has_happened: false });
        Ok(())
    }

    /// Makes the oldest resize durable. Returns false if the whole file has to count as synced instead.
    pub fn commit_resize(&mut self) -> bool {
        let is_restorable = self.observe();
        let Some(Resize { from, to, has_happened }) = self.resizes.pop_front() else { return false };
        // A file system may write appended data back before it records a size that covers this data.
        let covers_appended_data = from.min(to) > self.durable_size;
        if !is_restorable || !has_happened || covers_appended_data {
            return false;
        }
        for (offset, bytes) in self.pages.range_mut(to / PAGE * PAGE..) {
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
        Restore { file: self.contents, size, durable_size: self.durable_size, pages: self.pages }
    }
}

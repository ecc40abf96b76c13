//! A bounded log that several readers follow, each at its own pace.

use std::collections::VecDeque;

/// The newest entries, numbered from 0 in their order.
pub(crate) struct Ring<T> {
    entries: VecDeque<T>,
    /// The number of the oldest entry that is kept.
    first: u64,
    capacity: usize,
}

/// The position of one reader: the number of its next entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cursor(u64);

impl<T> Ring<T> {
    pub fn new(capacity: usize) -> Self {
        Self { entries: VecDeque::new(), first: 0, capacity: capacity.max(1) }
    }

    /// Adds an entry, and drops the oldest one when the ring is full.
    pub fn push(&mut self, entry: T) {
        if self.entries.len() == self.capacity {
            self.entries.pop_front();
            self.first += 1;
        }
        self.entries.push_back(entry);
    }

    /// Returns a cursor after the newest entry, for a reader that starts now.
    pub fn end(&self) -> Cursor {
        Cursor(self.first + self.entries.len() as u64)
    }

    /// Returns a cursor at the first kept entry for which `predicate` is true, or after the newest entry if
    /// there is none.
    pub fn first(&self, predicate: impl FnMut(&T) -> bool) -> Cursor {
        let place = self.entries.iter().position(predicate);
        place.map_or_else(|| self.end(), |place| Cursor(self.first + place as u64))
    }

    /// Returns the kept entries, starting with the newest.
    pub fn newest_first(&self) -> impl Iterator<Item = &T> {
        self.entries.iter().rev()
    }

    /// Returns a cursor at the very first entry, for a reader that wants everything.
    pub fn beginning() -> Cursor {
        Cursor(0)
    }

    /// Returns the entries that this reader has not read yet, oldest first, and the number that were dropped
    /// before it could read them. Moves the cursor to the end.
    pub fn read(&self, cursor: &mut Cursor) -> (impl Iterator<Item = &T>, u64) {
        let lost = self.first.saturating_sub(cursor.0);
        // This is within the entries, because a cursor is never beyond the end.
        let skip = cursor.0.saturating_sub(self.first) as usize;
        *cursor = self.end();
        (self.entries.iter().skip(skip), lost)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(ring: &Ring<u32>, cursor: &mut Cursor) -> (Vec<u32>, u64) {
        let (entries, lost) = ring.read(cursor);
        (entries.copied().collect(), lost)
    }

    #[test]
    fn readers_are_independent_and_know_how_many_entries_they_missed() {
        let mut ring = Ring::new(3);
        let mut early = ring.end();
        assert_eq!(read(&ring, &mut early), (vec![], 0));
        ring.push(1);
        ring.push(2);
        let mut late = ring.end();
        assert_eq!(read(&ring, &mut early), (vec![1, 2], 0));
        for entry in 3..=6 {
            ring.push(entry);
        }
        assert_eq!(read(&ring, &mut early), (vec![4, 5, 6], 1));
        assert_eq!(read(&ring, &mut late), (vec![4, 5, 6], 1));
        assert_eq!(read(&ring, &mut Ring::<u32>::beginning()), (vec![4, 5, 6], 3));
        assert_eq!(read(&ring, &mut early), (vec![], 0));
        assert_eq!(read(&ring, &mut ring.first(|entry| *entry > 4)), (vec![5, 6], 0));
        assert_eq!(read(&ring, &mut ring.first(|entry| *entry > 6)), (vec![], 0));
    }
}

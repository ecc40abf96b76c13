//! A cache of the most recently written values of the state and its tree. The same accounts are read again
//! and again, and RocksDB takes several microseconds to find one.

use bytes::Bytes;
use lru::LruCache;

use crate::store::{Batch, Column};

const COLUMNS: [Column; 2] = [Column::State, Column::TreeNodes];
/// The maximum number of entries for each column. They typically take about 1 MB, and 4 MB at most.
const MAX_ENTRIES: usize = 4096;
const MAX_ENTRY_BYTES: usize = 1024;

/// The cache, with one LRU map for each column. Only writes fill it, so a slow reader cannot put an old value
/// back.
pub(crate) struct Recent([LruCache<Vec<u8>, Bytes, ahash::RandomState>; 2]);

fn place(column: Column) -> Option<usize> {
    COLUMNS.iter().position(|kept| *kept == column)
}

impl Recent {
    pub fn new() -> Self {
        Self(COLUMNS.map(|_| LruCache::unbounded_with_hasher(ahash::RandomState::new())))
    }

    pub fn get(&self, column: Column, key: &[u8]) -> Option<Bytes> {
        self.0[place(column)?].peek(key).cloned()
    }

    pub fn apply(&mut self, batch: Batch) {
        for (column, key, value) in batch.into_operations() {
            let Some(entries) = place(column).map(|place| &mut self.0[place]) else { continue };
            match value.filter(|value| key.len() + value.len() <= MAX_ENTRY_BYTES) {
                Some(value) => entries.put(key, value),
                None => entries.pop(&key),
            };
            if entries.len() > MAX_ENTRIES {
                entries.pop_lru();
            }
        }
    }
}

//! The values of the state and its tree that were written last. Accounts come back, and RocksDB takes some
//! microseconds to find one.

use bytes::Bytes;
use lru::LruCache;

use crate::store::{Batch, Column};

const COLUMNS: [Column; 2] = [Column::State, Column::TreeNodes];
/// Of each column: about 1 MB, and 4 MB at most.
const MAX_ENTRIES: usize = 4096;
const MAX_ENTRY_BYTES: usize = 1024;

/// Only writes fill it, so no slow reader can put an old value back.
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

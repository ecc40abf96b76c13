//! A store in memory that can lose what was not synced, for tests and the simulator.

use std::collections::BTreeMap;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::error::StoreError;
use crate::store::{Batch, Column, Cursor, Pairs, Store};

/// The values that a batch replaced, in the order of its operations.
type Undo = Vec<(Column, Vec<u8>, Option<Bytes>)>;

#[derive(Debug, Default)]
struct Contents {
    columns: [BTreeMap<Vec<u8>, Bytes>; Column::ALL.len()],
    /// The undo record of each batch since the last sync. The list grows until the next sync.
    unsynced: Vec<Undo>,
    failing: bool,
}

/// A store that keeps everything in memory. An `Arc` of it that outlives its user represents the disk of a
/// crashed machine.
#[derive(Debug, Default)]
pub struct MemoryStore {
    contents: Mutex<Contents>,
}

impl MemoryStore {
    pub fn new() -> Self {
        Self::default()
    }

    /// Simulates a crash of the machine: every batch since the last sync is lost.
    pub fn crash(&self) {
        self.crash_keeping(0);
    }

    /// Simulates a crash like [`MemoryStore::crash`], but the first `kept` batches since the last sync
    /// survive.
    pub fn crash_keeping(&self, kept: usize) {
        let mut contents = self.contents.lock();
        while contents.unsynced.len() > kept {
            let Some(undo) = contents.unsynced.pop() else { break };
            for (column, key, old) in undo.into_iter().rev() {
                contents.replace(column, key, old);
            }
        }
        contents.unsynced.clear();
        contents.failing = false;
    }

    /// Returns the number of batches since the last sync.
    pub fn unsynced(&self) -> usize {
        self.contents.lock().unsynced.len()
    }

    /// Makes every write fail without changing anything, until the next crash.
    pub fn fail_writes(&self) {
        self.contents.lock().failing = true;
    }

    /// Returns the number of key-value pairs in a column.
    pub fn len(&self, column: Column) -> usize {
        self.contents.lock().columns[column.index()].len()
    }

    pub fn is_empty(&self, column: Column) -> bool {
        self.len(column) == 0
    }
}

impl Contents {
    fn replace(&mut self, column: Column, key: Vec<u8>, value: Option<Bytes>) -> Option<Bytes> {
        let pairs = &mut self.columns[column.index()];
        match value {
            Some(value) => pairs.insert(key, value),
            None => pairs.remove(&key),
        }
    }

    fn writable(&self, operation: &'static str) -> Result<(), StoreError> {
        if self.failing { Err(StoreError::backend(operation, "writes are set to fail")) } else { Ok(()) }
    }
}

impl Store for MemoryStore {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        Ok(self.contents.lock().columns[column.index()].get(key).cloned())
    }

    fn scan(&self, column: Column, from: &[u8], until: &[u8], limit: usize) -> Result<Pairs, StoreError> {
        if from >= until {
            return Ok(Vec::new());
        }
        let contents = self.contents.lock();
        let range = contents.columns[column.index()].range(from.to_vec()..until.to_vec());
        Ok(range.take(limit).map(|(key, value)| (Bytes::copy_from_slice(key), value.clone())).collect())
    }

    fn cursor(&self, column: Column) -> Cursor<'_> {
        let pairs = self.contents.lock().columns[column.index()].clone();
        Box::new(pairs.into_iter().map(|(key, value)| Ok((key.into(), value))))
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        let mut contents = self.contents.lock();
        contents.writable("commit a batch")?;
        let undo = batch
            .into_operations()
            .map(|(column, key, value)| {
                let old = contents.replace(column, key.clone(), value);
                (column, key, old)
            })
            .collect();
        contents.unsynced.push(undo);
        Ok(())
    }

    fn sync(&self) -> Result<(), StoreError> {
        let mut contents = self.contents.lock();
        contents.writable("sync")?;
        contents.unsynced.clear();
        Ok(())
    }
}

//! A cache of compiled code with a limit in bytes. Neither the result of a call nor its fuel depends on the
//! cache's contents.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use lru::LruCache;
use netsplit_core::Hash;
use netsplit_core::ledger::Revision;

use crate::code::Code;
use crate::recent::MAX_RECENT;
use crate::shape::MAX_COMPILED_BYTES;

/// The cache's capacity. It has room for all code whose compilation a call does not pay for.
const MAX_BYTES: u64 = MAX_RECENT as u64 * MAX_COMPILED_BYTES;

/// The key of compiled code. The prices of instructions are compiled in, so each revision has its own entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Key {
    pub code: Hash,
    pub revision: Revision,
}

#[derive(Debug)]
struct Entry {
    code: Arc<Code>,
    bytes: u64,
}

#[derive(Debug)]
struct Entries {
    by_use: LruCache<Key, Entry>,
    bytes: u64,
}

#[derive(Debug)]
pub(crate) struct Cache(Mutex<Entries>);

impl Default for Cache {
    fn default() -> Self {
        Self(Mutex::new(Entries { by_use: LruCache::unbounded(), bytes: 0 }))
    }
}

impl Cache {
    pub fn get(&self, key: &Key) -> Option<Arc<Code>> {
        self.entries().by_use.get(key).map(|entry| Arc::clone(&entry.code))
    }

    /// Inserts compiled code, and evicts the least recently used entries until the rest fits.
    pub fn insert(&self, key: Key, code: &Arc<Code>, bytes: u64) {
        let mut entries = self.entries();
        entries.bytes += bytes;
        // Two threads may have compiled the same code.
        if let Some(replaced) = entries.by_use.put(key, Entry { code: Arc::clone(code), bytes }) {
            entries.bytes -= replaced.bytes;
        }
        while entries.bytes > MAX_BYTES
            && let Some((_, dropped)) = entries.by_use.pop_lru()
        {
            entries.bytes -= dropped.bytes;
        }
    }

    fn entries(&self) -> MutexGuard<'_, Entries> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

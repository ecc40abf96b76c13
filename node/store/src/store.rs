//! The interface between the chain and its storage.

use std::sync::Arc;

use bytes::Bytes;

use crate::error::StoreError;

/// A separate space of keys. Integers in keys are big-endian, so that the order of keys is the order of
/// heights.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Column {
    /// Named records: the schema version, the chain id, the head, and how far the chain has been pruned.
    Meta,
    /// Maps a height to the encoded block.
    Blocks,
    /// Maps a height to the encoded commit that decided the block.
    Commits,
    /// Maps a transaction id to its height and its index in the block. For large blocks, see `chain::index`.
    Transactions,
    /// Maps the first height of each validator set to the set.
    Validators,
    /// The ledger's state at the head, which maps a state key to its value.
    State,
    /// The nodes of the state tree, keyed by version and path.
    TreeNodes,
    /// Maps a version to the keys of the tree nodes that are no longer needed from that version on.
    TreeStale,
    /// Maps a height to the receipts of its block. It also indexes events, with empty values whose keys
    /// consist of a contract and the inverted height at which it emitted events.
    Receipts,
}

impl Column {
    pub const ALL: [Self; 9] = [
        Self::Meta,
        Self::Blocks,
        Self::Commits,
        Self::Transactions,
        Self::Validators,
        Self::State,
        Self::TreeNodes,
        Self::TreeStale,
        Self::Receipts,
    ];

    /// Returns the column's name on disk. Renaming a column changes the schema.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Meta => "meta",
            Self::Blocks => "blocks",
            Self::Commits => "commits",
            Self::Transactions => "transactions",
            Self::Validators => "validators",
            Self::State => "state",
            Self::TreeNodes => "tree-nodes",
            Self::TreeStale => "tree-stale",
            Self::Receipts => "receipts",
        }
    }

    pub(crate) const fn index(self) -> usize {
        self as usize
    }
}

/// Writes and deletions that happen together or not at all. If several affect the same key, the last one
/// wins.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    operations: Vec<(Column, Vec<u8>, Option<Bytes>)>,
}

impl Batch {
    pub fn put(&mut self, column: Column, key: impl Into<Vec<u8>>, value: impl Into<Bytes>) {
        self.operations.push((column, key.into(), Some(value.into())));
    }

    pub fn delete(&mut self, column: Column, key: impl Into<Vec<u8>>) {
        self.operations.push((column, key.into(), None));
    }

    pub fn append(&mut self, later: Self) {
        self.operations.extend(later.operations);
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty()
    }

    pub fn len(&self) -> usize {
        self.operations.len()
    }

    /// Returns the operations in the order in which they were added. A value of `None` is a deletion.
    pub fn operations(&self) -> &[(Column, Vec<u8>, Option<Bytes>)] {
        &self.operations
    }

    pub fn into_operations(self) -> impl Iterator<Item = (Column, Vec<u8>, Option<Bytes>)> {
        self.operations.into_iter()
    }
}

/// Keys with their values.
pub type Pairs = Vec<(Bytes, Bytes)>;

/// An iterator over the pairs of one column in key order, as they were when it was created.
pub type Cursor<'a> = Box<dyn Iterator<Item = Result<(Bytes, Bytes), StoreError>> + 'a>;

/// An ordered key-value store. One writer and any number of readers may use it at the same time. A reader
/// sees a batch completely or not at all, but two reads may see different batches.
pub trait Store: Send + Sync {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError>;

    /// Returns the first `limit` pairs with `from <= key < until`, in key order.
    fn scan(&self, column: Column, from: &[u8], until: &[u8], limit: usize) -> Result<Pairs, StoreError>;

    /// Returns a cursor over a column. Later commits are not visible in the cursor, and do not wait for it.
    fn cursor(&self, column: Column) -> Cursor<'_>;

    /// Applies `batch` atomically. The batch survives a crash of the process, but it is only certain to
    /// survive a crash of the machine after [`Store::sync`]. A crash of the machine loses the latest unsynced
    /// batches first.
    fn commit(&self, batch: Batch) -> Result<(), StoreError>;

    /// Makes every batch committed so far durable.
    fn sync(&self) -> Result<(), StoreError>;
}

impl<S: Store + ?Sized> Store for Arc<S> {
    fn get(&self, column: Column, key: &[u8]) -> Result<Option<Bytes>, StoreError> {
        (**self).get(column, key)
    }

    fn scan(&self, column: Column, from: &[u8], until: &[u8], limit: usize) -> Result<Pairs, StoreError> {
        (**self).scan(column, from, until, limit)
    }

    fn cursor(&self, column: Column) -> Cursor<'_> {
        (**self).cursor(column)
    }

    fn commit(&self, batch: Batch) -> Result<(), StoreError> {
        (**self).commit(batch)
    }

    fn sync(&self) -> Result<(), StoreError> {
        (**self).sync()
    }
}

//! State as layers: a view at the bottom, diffs above it.

use std::error::Error;
use std::sync::Arc;

use ahash::HashMap;
use bytes::Bytes;

/// A failure of this node, for which no transaction is to blame. The error's source gives the cause. The node
/// cannot continue.
#[derive(Debug, thiserror::Error)]
#[error("{what}")]
pub struct StateError {
    what: &'static str,
    source: Box<dyn Error + Send + Sync>,
}

impl StateError {
    /// Creates the error for a state that could not be read.
    pub fn new(source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self { what: "the ledger's state cannot be read", source: source.into() }
    }

    /// Creates the error for a machine that does not have the resources to execute a transaction.
    pub fn machine(source: impl Into<Box<dyn Error + Send + Sync>>) -> Self {
        Self { what: "this machine cannot execute a transaction", source: source.into() }
    }
}

/// A state that can be read.
pub trait StateView {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StateError>;
}

impl<V: StateView + ?Sized> StateView for &V {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        (**self).get(key)
    }
}

/// The state before genesis.
#[derive(Clone, Copy, Debug, Default)]
pub struct EmptyState;

impl StateView for EmptyState {
    fn get(&self, _key: &[u8]) -> Result<Option<Bytes>, StateError> {
        Ok(None)
    }
}

/// Changes to some keys, which are iterated in key order. A value of `None` removes the key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Diff {
    changes: HashMap<Vec<u8>, Option<Bytes>>,
}

impl Diff {
    pub fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        self.changes.insert(key, value);
    }

    /// Returns the change to `key`: `None` if it is unchanged, and `Some(None)` if it is removed.
    pub fn get(&self, key: &[u8]) -> Option<&Option<Bytes>> {
        self.changes.get(key)
    }

    /// Applies the changes of `upper` after those of this diff.
    pub fn merge(&mut self, upper: Self) {
        self.changes.extend(upper.changes);
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&[u8], Option<&Bytes>)> {
        let mut all: Vec<_> =
            self.changes.iter().map(|(key, value)| (key.as_slice(), value.as_ref())).collect();
        all.sort_unstable_by_key(|(key, _)| *key);
        all.into_iter()
    }

    pub fn len(&self) -> usize {
        self.changes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.changes.is_empty()
    }
}

/// The changes of several blocks over a base, the newest first.
#[derive(Debug)]
pub struct Stacked<'a, V>(pub &'a [Arc<Diff>], pub V);

impl<V: StateView> StateView for Stacked<'_, V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.0
            .iter()
            .find_map(|diff| diff.get(key))
            .map_or_else(|| self.1.get(key), |change| Ok(change.clone()))
    }
}

/// A diff over a base state. It is itself a view, so overlays can be stacked.
#[derive(Debug)]
pub struct Overlay<V> {
    base: V,
    diff: Diff,
}

impl<V: StateView> Overlay<V> {
    pub fn new(base: V) -> Self {
        Self::with_diff(base, Diff::default())
    }

    /// Creates an overlay that starts with the changes in `diff`.
    pub fn with_diff(base: V, diff: Diff) -> Self {
        Self { base, diff }
    }

    pub fn set(&mut self, key: Vec<u8>, value: Option<Bytes>) {
        self.diff.set(key, value);
    }

    /// Applies the changes of an overlay that was stacked on this one.
    pub fn merge(&mut self, upper: Diff) {
        self.diff.merge(upper);
    }

    pub fn diff(&self) -> &Diff {
        &self.diff
    }

    pub fn into_diff(self) -> Diff {
        self.diff
    }
}

impl<V: StateView> StateView for Overlay<V> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        match self.diff.get(key) {
            Some(change) => Ok(change.clone()),
            None => self.base.get(key),
        }
    }
}

//! The transactions that a load has seen final, kept while someone wants to look for them again.

use std::sync::Arc;

use netsplit_spec::checks::MAX_DURABLE;
use parking_lot::Mutex;

use crate::client::Id;

/// A transaction, and the block in which it was reported.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Final {
    pub id: Id,
    pub height: u64,
}

/// Up to [`MAX_DURABLE`] transactions.
#[derive(Clone, Debug, Default)]
pub struct Kept {
    pub finals: Vec<Final>,
    /// Later ones were left out.
    pub has_overflowed: bool,
}

/// Shared by the loads of one testnet. It keeps nothing without a [`Keeping`].
#[derive(Clone, Debug, Default)]
pub struct Finals(Arc<Mutex<Option<Kept>>>);

impl Finals {
    /// Keeps those from now on, for one caller at a time.
    pub fn keep(&self) -> Keeping {
        *self.0.lock() = Some(Kept::default());
        Keeping(self.clone())
    }

    pub(super) fn add(&self, one: Final) {
        match &mut *self.0.lock() {
            Some(kept) if kept.finals.len() < MAX_DURABLE => kept.finals.push(one),
            Some(kept) => kept.has_overflowed = true,
            None => {}
        }
    }
}

/// Transactions are kept until this is dropped.
#[derive(Debug)]
pub struct Keeping(Finals);

impl Keeping {
    /// All that were final until now.
    pub fn so_far(&self) -> Kept {
        self.0.0.lock().clone().unwrap_or_default()
    }
}

impl Drop for Keeping {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

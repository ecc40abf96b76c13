//! Records the transactions that a load has seen become final, for a caller that wants to look them up again
//! later.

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

/// The recorded transactions, of which there are at most [`MAX_DURABLE`].
#[derive(Clone, Debug, Default)]
pub struct Kept {
    pub finals: Vec<Final>,
    /// Whether later transactions were left out because the limit was reached.
    pub has_overflowed: bool,
}

/// A recorder that the loads of one testnet share. It records only while a [`Keeping`] guard exists.
#[derive(Clone, Debug, Default)]
pub struct Finals(Arc<Mutex<Option<Kept>>>);

impl Finals {
    /// Starts recording the transactions that become final. Only one caller may record at a time.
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

/// A guard that keeps the recording active until it is dropped.
#[derive(Debug)]
pub struct Keeping(Finals);

impl Keeping {
    /// Returns the transactions that have been recorded so far.
    pub fn so_far(&self) -> Kept {
        self.0.0.lock().clone().unwrap_or_default()
    }
}

impl Drop for Keeping {
    fn drop(&mut self) {
        *self.0.0.lock() = None;
    }
}

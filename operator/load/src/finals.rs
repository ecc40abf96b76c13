//! Records the transactions that a load has seen become final, for a caller that wants to look them up again
//! later.

use std::{collections::BTreeMap, sync::Arc};

use netsplit_chain_api::Id;
use netsplit_spec::checks::MAX_DURABLE;
use parking_lot::Mutex;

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
    /// The transactions that a node has acknowledged as final, and that the load has not seen in a block. Each
    /// has the lowest height that its block can have.
    pub acknowledged: BTreeMap<Id, u64>,
    /// The number of transactions that were [forgotten](Finals::forget_from) with their blocks.
    pub forgotten: u64,
    /// Whether later transactions were left out because the limit was reached.
    pub has_overflowed: bool,
}

impl Kept {
    /// Returns whether another transaction fits, and records the overflow if it does not.
    fn admit(&mut self) -> bool {
        let fits = self.finals.len() + self.acknowledged.len() < MAX_DURABLE;
        self.has_overflowed |= !fits;
        fits
    }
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
        if let Some(kept) = &mut *self.0.lock() {
            kept.acknowledged.remove(&one.id);
            if kept.admit() {
                kept.finals.push(one);
            }
        }
    }

    pub(super) fn acknowledge(&self, id: Id, lowest_height: u64) {
        if let Some(kept) = &mut *self.0.lock()
            && kept.admit()
        {
            kept.acknowledged.insert(id, lowest_height);
        }
    }

    /// Returns the lowest height at which a recorded transaction can be.
    pub fn lowest_height(&self) -> Option<u64> {
        let kept = self.0.lock();
        let Kept { finals, acknowledged, .. } = kept.as_ref()?;
        finals.iter().map(|one| one.height).chain(acknowledged.values().copied()).min()
    }

    /// Forgets the transactions of the blocks from this height on.
    pub fn forget_from(&self, height: u64) {
        if let Some(kept) = &mut *self.0.lock() {
            let before = kept.finals.len();
            kept.finals.retain(|one| one.height < height);
            kept.forgotten += (before - kept.finals.len()) as u64;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_transaction_is_kept_once_and_forgotten_only_with_its_block() {
        let finals = Finals::default();
        let keeping = finals.keep();
        let blocks = [4, 5].map(|height| Final { id: Id([height; 32]), height: height.into() });
        for one in blocks {
            finals.acknowledge(one.id, 1);
            finals.add(one);
        }
        assert!(keeping.so_far().acknowledged.is_empty());
        finals.forget_from(5);
        assert_eq!(keeping.so_far().finals, blocks[..1]);
        assert_eq!(keeping.so_far().forgotten, 1);
    }
}

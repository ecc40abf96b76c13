//! The feed of final blocks for the clients that follow the chain.
//!
//! The newest blocks are kept in memory, up to a limit on the number of their transaction ids. Older blocks
//! are read from the chain again. This node's own observations of a block are kept much longer, for followers
//! that were cut off.

use std::collections::VecDeque;
use std::sync::Arc;

use netsplit_chain::Receipts;
use netsplit_core::{Address, Commit, Hash, Header, Height};
use parking_lot::Mutex;
use tokio::sync::watch;

/// The limits on the blocks in memory: the total number of their transaction ids (32 bytes each), and the
/// number of blocks.
const MAX_IDS: usize = 16_384;
const MAX_BLOCKS: usize = 64;
/// The number of heights for which this node's own observations are kept, at 40 bytes each. This covers 100
/// minutes at 10 blocks a second.
const MAX_OWN: usize = 60_000;

/// A final block, as followers receive it.
#[derive(Debug)]
pub struct FinalBlock {
    pub height: Height,
    pub id: Hash,
    pub time_ms: u64,
    pub proposer: Address,
    pub round: u32,
    pub own: Own,
    /// The root of the state after the block's parent, as given in the block's header.
    pub state_root: Hash,
    pub size: usize,
    pub transactions: Vec<Hash>,
    /// The indices of the transactions that failed.
    pub failed: Vec<u32>,
}

/// Returns the indices of a block's failed transactions.
pub fn failed(receipts: &Receipts) -> Vec<u32> {
    receipts.iter().filter(|(_, receipt)| receipt.failure.is_some()).map(|(place, _)| *place).collect()
}

/// A node's own observations of a final block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Own {
    /// The time at which the node saw the block become final, or 0 if that is unknown.
    pub final_at_ms: u64,
    /// The root of the state after the block, as the node computed it, or `None` if that is unknown.
    pub executed_root: Option<Hash>,
}

impl FinalBlock {
    /// Creates the summary of a final block. `size` is the block's encoded size, and `ids` are the ids of its
    /// transactions.
    pub fn new(header: &Header, commit: &Commit, size: usize, ids: Vec<Hash>, own: Own) -> Self {
        Self {
            height: header.height,
            id: commit.block,
            time_ms: header.time_ms,
            proposer: header.proposer,
            round: commit.round,
            own,
            state_root: header.state_root,
            size,
            transactions: ids,
            failed: Vec::new(),
        }
    }
}

/// The newest final blocks, and the height that followers wait on.
#[derive(Debug)]
pub struct Feed {
    head: watch::Sender<Height>,
    inner: Mutex<Inner>,
    max_blocks: usize,
}

#[derive(Debug, Default)]
struct Inner {
    blocks: VecDeque<Arc<FinalBlock>>,
    ids: usize,
    /// The observations of consecutive heights, starting at `first_own`.
    own: VecDeque<Own>,
    first_own: Height,
    joined_height: Height,
}

impl Feed {
    /// Creates the feed of a full node whose chain has the height `head`.
    pub fn new(head: Height) -> Self {
        Self::keeping(MAX_BLOCKS, head)
    }

    /// Creates a feed that keeps up to `max_blocks` blocks in memory.
    pub fn keeping(max_blocks: usize, head: Height) -> Self {
        Self { head: watch::Sender::new(head), inner: Mutex::default(), max_blocks }
    }

    /// Clears the feed because the node has skipped blocks. The next block to be published has the given
    /// height.
    pub fn join_at(&self, height: Height) {
        *self.inner.lock() = Inner { joined_height: height, ..Inner::default() };
    }

    /// Returns the height to which the node has skipped, or 0 if it has not skipped any block.
    pub fn joined_height(&self) -> Height {
        self.inner.lock().joined_height
    }

    /// Returns the height of the oldest block in memory.
    pub fn first(&self) -> Option<Height> {
        self.inner.lock().blocks.front().map(|block| block.height)
    }

    /// Adds a final block and notifies the followers. Blocks must be published in order of height, without
    /// gaps after the first one.
    pub fn publish(&self, block: FinalBlock) {
        let height = block.height;
        let mut inner = self.inner.lock();
        if inner.own.is_empty() {
            inner.first_own = height;
        }
        inner.own.push_back(block.own);
        if inner.own.len() > MAX_OWN {
            inner.own.pop_front();
            inner.first_own += 1;
        }
        inner.ids += block.transactions.len();
        inner.blocks.push_back(Arc::new(block));
        while inner.blocks.len() > 1 && (inner.blocks.len() > self.max_blocks || inner.ids > MAX_IDS) {
            if let Some(oldest) = inner.blocks.pop_front() {
                inner.ids -= oldest.transactions.len();
            }
        }
        drop(inner);
        self.head.send_replace(height);
    }

    /// Returns a receiver that tracks the height of the newest block.
    pub fn head(&self) -> watch::Receiver<Height> {
        self.head.subscribe()
    }

    /// Returns the block at `height`, if it is still in memory.
    pub fn get(&self, height: Height) -> Option<Arc<FinalBlock>> {
        let inner = self.inner.lock();
        let first = inner.blocks.front()?.height;
        inner.blocks.get(usize::try_from(height.checked_sub(first)?).ok()?).cloned()
    }

    /// Returns this node's observations of a block, or the default value if they are no longer kept.
    pub fn own(&self, height: Height) -> Own {
        let inner = self.inner.lock();
        height
            .checked_sub(inner.first_own)
            .and_then(|index| inner.own.get(usize::try_from(index).ok()?).copied())
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::SecretKey;

    use super::*;

    fn block(height: Height, transactions: usize) -> FinalBlock {
        FinalBlock {
            height,
            id: Hash::ZERO,
            time_ms: 0,
            proposer: SecretKey::from_seed([1; 32]).public(),
            round: 0,
            own: Own { final_at_ms: height * 10, executed_root: Some(Hash::ZERO) },
            state_root: Hash::ZERO,
            size: 0,
            transactions: vec![Hash::ZERO; transactions],
            failed: Vec::new(),
        }
    }

    #[test]
    fn recent_blocks_and_older_observations_are_kept() {
        let feed = Feed::new(4);
        for height in 5..1005 {
            feed.publish(block(height, 0));
        }
        assert_eq!(*feed.head().borrow(), 1004);
        assert_eq!(feed.get(1004).unwrap().height, 1004);
        assert!(feed.get(1005).is_none() && feed.get(5).is_none() && feed.get(4).is_none());
        assert_eq!(feed.own(5), Own { final_at_ms: 50, executed_root: Some(Hash::ZERO) });
        assert_eq!((feed.own(4), feed.own(1005)), (Own::default(), Own::default()));
    }

    #[test]
    fn bounded_by_transaction_ids_but_never_empty() {
        let feed = Feed::new(0);
        for height in 1..=10 {
            feed.publish(block(height, MAX_IDS / 2));
        }
        assert!(feed.inner.lock().ids <= MAX_IDS);
        feed.publish(block(11, MAX_IDS * 2));
        assert_eq!(feed.inner.lock().blocks.len(), 1);
        assert!(feed.get(11).is_some());
    }
}

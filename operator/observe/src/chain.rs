//! The newest final blocks over all nodes, the forks among them, and their evidence of misbehaviour.

use std::collections::BTreeMap;

use netsplit_chain_api::{BlockSeen, Id};
use netsplit_plan::experiment::Accusation;

/// The number of heights that are kept. A node that is further behind than this is not compared with the
/// others.
const HEIGHTS_KEPT: usize = 4_096;

/// The block that was reported first at its height.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ChainBlock {
    pub height: u64,
    pub id: Id,
    pub transactions: u32,
    /// The time at which the first node finalized the block, in Unix milliseconds.
    pub final_at_ms: u64,
    /// Whether a node has finalized a different block at this height.
    pub is_forked: bool,
}

/// The current state of the chain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ChainView {
    /// The newest final blocks, newest first.
    pub blocks: Vec<ChainBlock>,
    /// The number of heights at which nodes have finalized different blocks.
    pub forks: u64,
}

#[derive(Default)]
pub(crate) struct ChainLog {
    blocks: BTreeMap<u64, ChainBlock>,
    /// The id of the second block at each height in `blocks` that has forked.
    rivals: BTreeMap<u64, Id>,
    forks: u64,
    /// The newest accusation of each node. It outlives its block, so that no reader can miss it.
    accusations: BTreeMap<Option<String>, Accusation>,
    /// The highest block that a node has shown since all streams were broken at once. Only the blocks above it
    /// may be replaced.
    kept_height: Option<u64>,
    /// The lowest height at which blocks were replaced in that way, until a reader takes it.
    pub lost_from: Option<u64>,
}

impl ChainLog {
    /// Lets new blocks replace those that no node shows again, without counting a fork. The verdict decides by
    /// itself whether such a loss is excused.
    pub fn allow_loss(&mut self) {
        self.kept_height = Some(0);
    }

    fn forget_lost(&mut self, height: u64, id: Id) {
        if self.kept_height.is_none_or(|kept| height <= kept) {
            return;
        }
        self.kept_height = Some(height);
        if self.blocks.get(&height).is_some_and(|known| known.id != id) {
            self.blocks.retain(|known, _| *known < height);
            self.rivals.retain(|known, _| *known < height);
            self.lost_from = Some(self.lost_from.map_or(height, |earlier| earlier.min(height)));
        }
    }

    /// Records a block's evidence. Call this before readers can see the block, or a run could end in between.
    pub fn see_accusations(&mut self, block: &BlockSeen) {
        for accusation in &block.accusations {
            if self.accusations.get(&accusation.node).is_none_or(|known| known.height < accusation.height) {
                self.accusations.insert(accusation.node.clone(), accusation.clone());
            }
        }
    }

    pub fn accusations(&self) -> Vec<Accusation> {
        self.accusations.values().cloned().collect()
    }

    pub fn see(&mut self, block: &BlockSeen, final_at_ms: u64) {
        let BlockSeen { height, id, transactions, .. } = *block;
        self.forget_lost(height, id);
        let new = ChainBlock { height, id, transactions, final_at_ms, is_forked: false };
        let first = self.blocks.entry(height).or_insert(new);
        first.final_at_ms = first.final_at_ms.min(final_at_ms);
        // A light node does not know the number of transactions, so keep the highest one reported.
        first.transactions = first.transactions.max(transactions);
        if first.id != id && !first.is_forked {
            first.is_forked = true;
            self.rivals.insert(height, id);
            self.forks += 1;
        }
        if self.blocks.len() > HEIGHTS_KEPT
            && let Some((height, _)) = self.blocks.pop_first()
        {
            self.rivals.remove(&height);
        }
    }

    /// Returns the id of a block other than `id` that was reported at `height`, if there is one.
    pub fn rival_of(&self, height: u64, id: Id) -> Option<Id> {
        let first = self.blocks.get(&height)?.id;
        if first == id { self.rivals.get(&height).copied() } else { Some(first) }
    }

    pub fn view(&self, blocks: usize) -> ChainView {
        ChainView { blocks: self.blocks.values().rev().take(blocks).copied().collect(), forks: self.forks }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(height: u64, id: u8) -> BlockSeen {
        BlockSeen { height, id: Id([id; 32]), ..BlockSeen::default() }
    }

    #[test]
    fn blocks_are_replaced_without_a_fork_only_if_no_node_has_kept_them() {
        for (kept, expected) in [(1, (0, Some(2))), (2, (1, None))] {
            let mut log = ChainLog::default();
            (1..=3).for_each(|height| log.see(&block(height, 1), 0));
            log.allow_loss();
            log.see(&block(kept, 1), 0);
            log.see(&block(2, 2), 0);
            assert_eq!((log.forks, log.lost_from), expected);
        }
    }

    #[test]
    fn a_height_with_different_blocks_is_one_fork() {
        let mut log = ChainLog::default();
        for (height, id, at_ms) in [(1, 1, 12), (1, 1, 10), (2, 2, 20), (2, 3, 21), (2, 4, 22)] {
            log.see(&block(height, id), at_ms);
        }
        let ChainView { blocks, forks } = log.view(5);
        let seen: Vec<_> =
            blocks.iter().map(|block| (block.height, block.final_at_ms, block.is_forked)).collect();
        assert_eq!((seen, forks), (vec![(2, 20, true), (1, 10, false)], 1));
        let rival = |height, id| log.rival_of(height, Id([id; 32])).map(|rival| rival.0[0]);
        assert_eq!([rival(1, 1), rival(1, 9), rival(2, 2), rival(2, 3)], [None, Some(1), Some(3), Some(2)]);
    }
}

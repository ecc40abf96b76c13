//! The valid blocks that descend from the final one.

use std::collections::BTreeMap;
use std::sync::Arc;

use netsplit_chain::{Chain, CheckedBlock, HeadInfo, Parent};
use netsplit_core::ledger::Diff;
use netsplit_core::{Hash, Header, Height};
use netsplit_store::{Store, StoreError};

use crate::{Config, work};

/// The number of blocks in the tree beyond which only the best branch may grow.
const MAX_BLOCKS: usize = 512;

#[derive(Debug)]
pub(crate) struct Tree {
    config: Config,
    root: (Hash, BranchState),
    blocks: BTreeMap<Hash, (BranchState, CheckedBlock)>,
}

#[derive(Clone, Copy, Debug)]
struct BranchState {
    height: Height,
    time_ms: u64,
    /// The accumulated work of the block's branch, counted from a final block.
    work: u64,
    next_difficulty: u32,
    /// The work that the branch must reach before it is followed, if it contains an [early](Timing::Early)
    /// block.
    held_until_work: u64,
}

/// How a block's time compares with this node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Timing {
    /// The time is within the clock's limit. So are the times of all its ancestors, since time never
    /// decreases.
    OnTime,
    /// The time is ahead of the clock's limit, but by no more than the allowed step from its parent.
    AsItsParent,
    /// The time is too far ahead. The block's branch is followed only once it has gained the work of a
    /// quarter of the final depth. By then most miners have accepted the block, and a node that waited for
    /// its own clock would be left behind.
    Early,
}

impl BranchState {
    fn then(self, header: &Header, config: &Config) -> Self {
        let difficulty = work::difficulty(header);
        // The time of the genesis says nothing about the miners.
        let took_ms = if header.height == 1 { config.block_time_ms } else { header.time_ms - self.time_ms };
        Self {
            height: header.height,
            time_ms: header.time_ms,
            work: self.work + u64::from(difficulty),
            next_difficulty: work::next_difficulty(difficulty, took_ms, config.block_time_ms),
            held_until_work: self.held_until_work,
        }
    }
}

impl Tree {
    pub fn new<S: Store>(chain: &Chain<S>, config: &Config) -> Result<Self, StoreError> {
        let head = chain.head();
        let mut place = BranchState {
            height: 0,
            time_ms: chain.genesis_time_ms(),
            work: 0,
            next_difficulty: config.rules.first_difficulty,
            held_until_work: 0,
        };
        // The next difficulty follows from the last two headers.
        for height in head.height.saturating_sub(1)..=head.height {
            place = chain.header(height)?.map_or(place, |header| place.then(&header, config));
        }
        Ok(Self { config: *config, root: (head.id, place), blocks: BTreeMap::new() })
    }

    fn place(&self, id: &Hash) -> BranchState {
        self.blocks.get(id).map_or(self.root.1, |(place, _)| *place)
    }

    pub fn get(&self, id: &Hash) -> Option<&CheckedBlock> {
        self.blocks.get(id).map(|(_, block)| block)
    }

    pub fn knows(&self, id: &Hash) -> bool {
        *id == self.root.0 || self.blocks.contains_key(id)
    }

    pub fn is_full(&self) -> bool {
        self.blocks.len() >= MAX_BLOCKS
    }

    pub fn blocks(&self) -> impl Iterator<Item = &CheckedBlock> {
        self.blocks.values().map(|(_, block)| block)
    }

    pub fn difficulty_after(&self, id: &Hash) -> u32 {
        self.place(id).next_difficulty
    }

    /// Returns the block whose branch has more work. `first` wins in a tie, and also if the branch of
    /// `second` is not followed yet because of an early block.
    pub fn heavier(&self, first: Hash, second: Hash) -> Hash {
        let BranchState { work, held_until_work, .. } = self.place(&second);
        if work > self.place(&first).work && work >= held_until_work { second } else { first }
    }

    pub fn height(&self, id: &Hash) -> Height {
        self.place(id).height
    }

    pub fn time_ms(&self, id: &Hash) -> u64 {
        self.place(id).time_ms
    }

    /// Returns the blocks from `tip` down to, but not including, the final block.
    pub fn branch(&self, tip: &Hash) -> impl Iterator<Item = &CheckedBlock> + use<'_> {
        std::iter::successors(self.get(tip), |block| self.get(&block.block().header.parent))
    }

    pub fn changes(&self, tip: &Hash) -> Vec<Arc<Diff>> {
        self.branch(tip).map(|block| Arc::clone(block.changes())).collect()
    }

    /// Returns the blocks that are only on the branch of `one`, and those that are only on the branch of
    /// `other`. Both lists have parents first.
    pub fn fork(&self, one: &Hash, other: &Hash) -> (Vec<&CheckedBlock>, Vec<&CheckedBlock>) {
        let [mut one, mut other] = [one, other].map(|tip| self.branch(tip).collect::<Vec<_>>());
        one.reverse();
        other.reverse();
        let shared = one.iter().zip(&other).take_while(|(a, b)| a.id() == b.id()).count();
        (one.split_off(shared), other.split_off(shared))
    }

    /// Returns the block `id` as a parent to build on or check against. Only final states have a root, so a
    /// header carries the state root from twice the final depth below its parent. Returns `None` if the block
    /// is unknown, or if its branch is so long that this root is not available.
    pub fn parent<S: Store>(&self, id: &Hash, chain: &Chain<S>) -> Result<Option<Parent>, StoreError> {
        let BranchState { height, time_ms, .. } = self.place(id);
        let root = chain.state_root(height.saturating_sub(2 * self.config.rules.final_depth))?;
        Ok(root.filter(|_| self.knows(id)).map(|state_root| Parent {
            head: HeadInfo { height, id: *id, time_ms, state_root },
            changes: self.changes(id),
        }))
    }

    pub fn add(&mut self, block: CheckedBlock, timing: Timing) {
        let header = &block.block().header;
        let parent = self.place(&header.parent);
        let mut place = parent.then(header, &self.config);
        match timing {
            Timing::OnTime => place.held_until_work = 0,
            Timing::Early if parent.work >= parent.held_until_work => {
                // The delay is measured in work, not in blocks, because late times lower a branch's
                // difficulty.
                let blocks = self.config.rules.final_depth.div_ceil(4);
                place.held_until_work = place.work + blocks * u64::from(work::difficulty(header));
            }
            Timing::Early | Timing::AsItsParent => {}
        }
        self.blocks.insert(block.id(), (place, block));
    }

    /// Makes `id`, a child of the root, the new root. Removes and returns that block and all blocks that do
    /// not descend from it.
    pub fn advance_to(&mut self, id: Hash) -> Vec<CheckedBlock> {
        self.root = (id, self.place(&id));
        let leaves =
            |other: &&Hash| **other == id || self.branch(other).last().is_none_or(|first| first.id() != id);
        let gone: Vec<Hash> = self.blocks.keys().filter(leaves).copied().collect();
        gone.iter().filter_map(|id| Some(self.blocks.remove(id)?.1)).collect()
    }
}

//! The tree of the blocks that were mined during a run, as the honest nodes have reported it.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_chain_api::{Id, MinedBlock};
use netsplit_observe::{ChainBlock, NodeView};
use netsplit_outcome::{Fork, ForkBlock, Miner, Mining};
use netsplit_plan::{TestnetPlan, experiment::Branches};

use crate::identities::Identities;

/// The maximum number of blocks in the tree. Beyond it, the oldest blocks are dropped and not counted.
const MAX_BLOCKS: usize = 10_000;
const MAX_LISTED: usize = 5;
/// The placeholder for the miner of a block that was mined and finalized between two polls of the nodes.
const UNSEEN: &str = "(not seen)";
/// The number of final blocks to read per step, which is more than can become final between two steps.
pub(crate) const FINALS: usize = 256;

#[derive(Default)]
pub(crate) struct Tree {
    blocks: BTreeMap<(u64, Id), MinedBlock>,
    /// Blocks up to this height are older than the run.
    floor: Option<u64>,
    tip: Option<(u64, Id)>,
    counts: Branches,
}

/// Returns a node's best branch above its final block, from the tip down.
pub fn branch(view: &NodeView) -> impl Iterator<Item = &MinedBlock> {
    let find = |id: Id| view.consensus.unfinal.iter().find(|block| block.id == id);
    std::iter::successors(view.consensus.tip.and_then(find), move |block| find(block.parent))
}

/// Returns whether a losing branch diverged from the winning one before the first block of `lost`. `lost`
/// contains only the heights that `won` also covers.
fn is_deeper(lost: &[&MinedBlock], won: &[&MinedBlock]) -> bool {
    let firsts = lost.first().zip(won.first());
    firsts.is_some_and(|(lost, won)| lost.height == won.height && lost.parent != won.parent)
}

impl Tree {
    /// Adds the nodes' current blocks to the tree, and returns its statistics. `finals` are the newest final
    /// blocks, newest first.
    pub fn see(&mut self, honest: &[&NodeView], finals: &[ChainBlock]) -> Branches {
        let branches: Vec<BTreeSet<_>> =
            honest.iter().map(|view| branch(view).map(|block| (block.height, block.id)).collect()).collect();
        let tip = branches.iter().filter_map(|branch| branch.last().copied()).max();
        // A block on the branch of a node that lags may be final on the others already.
        let is_shared = |block: &&(u64, Id)| {
            let is_final = || finals.iter().any(|known| (known.height, known.id) == **block);
            let mut nodes = honest.iter().zip(&branches);
            nodes.all(|(view, own)| own.contains(*block) || (block.0 <= view.final_height && is_final()))
        };
        let shared = branches.iter().filter_map(|own| own.iter().rfind(is_shared)).max();
        self.floor = self.floor.or(tip.map(|(height, _)| height));
        let known = self.blocks.len();
        for block in honest
            .iter()
            .flat_map(|view| &view.consensus.unfinal)
            .filter(|block| Some(block.height) > self.floor)
        {
            let stored = self.blocks.entry((block.height, block.id)).or_insert_with(|| block.clone());
            if stored.miner == UNSEEN {
                stored.clone_from(block);
            }
        }
        self.bridge(finals);
        if tip.is_some() && (tip, known) != (self.tip, self.blocks.len()) {
            self.tip = tip;
            while self.blocks.len() > MAX_BLOCKS {
                self.floor = self.blocks.pop_first().map(|((height, _), _)| height);
            }
            let (won, lost) = self.sorted();
            let stale = lost.iter().map(Vec::len);
            let gap = won
                .first()
                .zip(self.floor)
                .map_or(0, |(first, floor)| first.height.saturating_sub(floor + 1));
            self.counts = Branches {
                mined: (won.len() + stale.clone().sum::<usize>()) as u64,
                stale: stale.clone().sum::<usize>() as u64,
                deepest: stale.max().unwrap_or(0) as u64,
                unseen: gap + won.iter().filter(|block| block.miner == UNSEEN).count() as u64,
                ..Branches::default()
            };
        }
        let finals = || honest.iter().map(|view| view.final_height);
        Branches {
            top: finals().chain(tip.map(|(height, _)| height)).max().unwrap_or(0),
            agreed: shared.map(|(height, _)| *height).or(finals().min()).unwrap_or(0),
            ..self.counts
        }
    }

    /// Fills the gaps in the tree with final blocks, so that the forks below a gap still count.
    fn bridge(&mut self, finals: &[ChainBlock]) {
        let Some(floor) = self.floor else { return };
        for (block, parent) in
            finals.iter().zip(finals.iter().skip(1)).take_while(|(block, _)| block.height > floor)
        {
            let ChainBlock { height, id, transactions, .. } = *block;
            self.blocks.entry((height, id)).or_insert_with(|| MinedBlock {
                height,
                id,
                parent: parent.id,
                miner: UNSEEN.to_owned(),
                transactions,
            });
        }
    }

    /// Returns the winning branch, and the losing branches from the longest to the shortest. Each block is in
    /// only one branch, where it follows its parent.
    fn sorted(&self) -> (Vec<&MinedBlock>, Vec<Vec<&MinedBlock>>) {
        let mut left: BTreeMap<_, _> = self.blocks.iter().map(|(key, block)| (*key, block)).collect();
        let mut take = |tip: &(u64, Id)| {
            let mut branch: Vec<_> = std::iter::successors(left.remove(tip), |block| {
                left.remove(&(block.height - 1, block.parent))
            })
            .collect();
            branch.reverse();
            branch
        };
        let mut won = self.tip.as_ref().map_or_default(&mut take);
        // Below a gap in what was seen, the winner is not known.
        let floor = won.first().map_or(u64::MAX, |first| first.height);
        let mut lost: Vec<_> = self.blocks.keys().rev().map(take).collect();
        // The tip is out of date if later blocks were final at once, or if the node that has them is down.
        let extends_tip = |branch: &Vec<&MinedBlock>| {
            branch.first().is_some_and(|first| Some((first.height - 1, first.parent)) == self.tip)
        };
        if let Some(place) = lost.iter().position(extends_tip) {
            won.append(&mut lost[place]);
        }
        lost.retain_mut(|branch| {
            branch.retain(|block| block.height >= floor);
            !branch.is_empty()
        });
        lost.sort_by_key(|branch| std::cmp::Reverse(branch.len()));
        (won, lost)
    }

    /// Returns the mining statistics, or `None` if there are neither miners nor forks.
    pub fn outcome(&self, plan: &TestnetPlan, identities: &Identities) -> Option<Mining> {
        self.tip?;
        let (won, lost) = self.sorted();
        let name = |block: &MinedBlock| identities.name_of(&block.miner).unwrap_or(&block.miner).clone();
        let seen = won.iter().filter(|block| block.miner != UNSEEN).count();
        let miners = plan.nodes.iter().filter_map(|node| {
            let count =
                |branch: &Vec<&MinedBlock>| branch.iter().filter(|block| name(block) == node.name).count();
            Some(Miner {
                name: node.name.clone(),
                hash_percent: f64::from(node.hash_rate?) / 1e4,
                blocks_percent: 100.0 * count(&won) as f64 / seen.max(1) as f64,
                won: count(&won),
                lost: lost.iter().map(count).sum(),
            })
        });
        let listed = |block: &&MinedBlock| ForkBlock {
            id: block.id.to_string(),
            miner: name(block),
            transfers: block.transactions,
        };
        let fork = |branch: &Vec<&MinedBlock>| {
            let height = branch[0].height - 1;
            Fork {
                height,
                won: won
                    .iter()
                    .filter(|block| block.height > height)
                    .take(branch.len() + 1)
                    .map(listed)
                    .collect(),
                lost: branch.iter().map(listed).collect(),
                is_deeper: is_deeper(branch, &won),
            }
        };
        let mining =
            Mining { miners: miners.collect(), forks: lost.iter().take(MAX_LISTED).map(fork).collect() };
        Some(mining).filter(|mining| !mining.miners.is_empty() || !mining.forks.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::ConsensusState;

    use super::*;

    /// Returns a node whose branch has these ids, starting at height 1.
    fn node(ids: &[u8]) -> NodeView {
        let id = |place: usize| Id([ids.get(place).copied().unwrap_or(0); 32]);
        let block = |place: usize| MinedBlock {
            height: place as u64 + 1,
            id: id(place),
            parent: id(place.wrapping_sub(1)),
            miner: String::new(),
            transactions: 0,
        };
        let consensus = ConsensusState {
            unfinal: (0..ids.len()).map(block).collect(),
            tip: Some(id(ids.len() - 1)),
            ..ConsensusState::default()
        };
        NodeView { consensus: consensus.into(), ..NodeView::default() }
    }

    #[test]
    fn the_side_that_was_ahead_may_lose() {
        let mut tree = Tree::default();
        tree.see(&[&node(&[1])], &[]);
        assert_eq!(
            tree.see(&[&node(&[1, 2, 3, 4]), &node(&[1, 2, 13])], &[]),
            Branches { top: 4, agreed: 2, mined: 4, stale: 1, deepest: 1, unseen: 0 }
        );
        assert_eq!(
            tree.see(&[&node(&[1, 2, 13, 14, 15]), &node(&[1, 2, 13, 14])], &[]),
            Branches { top: 5, agreed: 4, mined: 6, stale: 2, deepest: 2, unseen: 0 }
        );
    }

    #[test]
    fn the_descendants_of_an_outdated_tip_are_no_fork() {
        let mut tree = Tree::default();
        tree.see(&[&node(&[1])], &[]);
        tree.see(&[&node(&[1, 2, 3, 4])], &[]);
        let Branches { mined, stale, .. } = tree.see(&[&node(&[1, 2])], &[]);
        assert_eq!((mined, stale), (3, 0));
    }

    #[test]
    fn a_block_that_is_final_on_some_nodes_and_unfinal_on_another_is_agreed() {
        let mut ahead = NodeView { final_height: 4, ..node(&[1, 2, 3, 4, 5, 6]) };
        std::sync::Arc::make_mut(&mut ahead.consensus).unfinal.drain(..4);
        let finals = [4, 3, 2, 1].map(|height| ChainBlock {
            height: height.into(),
            id: Id([height; 32]),
            transactions: 0,
            final_at_ms: 0,
            is_forked: false,
        });
        let agreed = |lagging: &[u8]| Tree::default().see(&[&ahead, &node(lagging)], &finals).agreed;
        assert_eq!((agreed(&[1, 2, 3]), agreed(&[1, 2, 13])), (3, 2));
    }

    #[test]
    fn a_fork_that_is_older_than_what_was_seen_is_deeper() {
        for (rival, expected) in [([1, 12, 13], false), ([11, 12, 13], true)] {
            let mut tree = Tree::default();
            tree.see(&[&node(&[1])], &[]);
            tree.see(&[&node(&[1, 2, 3, 4]), &node(&rival)], &[]);
            let (won, lost) = tree.sorted();
            assert_eq!(is_deeper(&lost[0], &won), expected);
        }
    }

    #[test]
    fn a_fork_still_counts_after_blocks_that_were_not_seen() {
        let mut tree = Tree::default();
        tree.see(&[&node(&[1])], &[]);
        tree.see(&[&node(&[1, 2, 3]), &node(&[1, 12, 13])], &[]);
        let mut later = node(&[1, 2, 3, 4, 5, 6]);
        std::sync::Arc::make_mut(&mut later.consensus).unfinal.drain(..5);
        assert_eq!(tree.see(&[&later], &[]).unseen, 4);
        let finals = [5, 4, 3, 2, 1].map(|height| ChainBlock {
            height: height.into(),
            id: Id([height; 32]),
            transactions: 0,
            final_at_ms: 0,
            is_forked: false,
        });
        assert_eq!(
            tree.see(&[&later], &finals),
            Branches { top: 6, agreed: 6, mined: 7, stale: 2, deepest: 2, unseen: 2 }
        );
    }
}

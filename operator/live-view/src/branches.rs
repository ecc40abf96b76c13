//! Derives the branches of a mined chain from the blocks that its nodes build on. This module does no I/O.

use std::collections::BTreeMap;

use netsplit_chain_api::Id;
use netsplit_engine::forks;
use netsplit_observe::{ChainBlock, NodeView};
use netsplit_plan::NodeIndex;

use crate::snapshot::Branch;

/// The number of final blocks that are searched, because one side of a split may be that far behind the
/// other.
pub(crate) const FINALS: usize = 256;

/// The nodes that build on one block.
struct Tip {
    height: u64,
    id: Id,
    /// The ids of this block and of its known ancestors, by height.
    line: BTreeMap<u64, Id>,
    nodes: Vec<NodeIndex>,
}

impl Tip {
    /// Returns the tip of a node, or `None` if it reports no mined block.
    fn of(view: &NodeView, nodes: Vec<NodeIndex>, finals: &BTreeMap<u64, Id>) -> Option<Self> {
        let mut line = BTreeMap::new();
        for block in forks::branch(view) {
            line.insert(block.height, block.id);
            line.insert(block.height.saturating_sub(1), block.parent);
        }
        let (&lowest, lowest_id) = line.first_key_value()?;
        if finals.get(&lowest) == Some(lowest_id) {
            line.extend(finals.range(..lowest));
        }
        let (&height, &id) = line.last_key_value()?;
        Some(Self { height, id, line, nodes })
    }

    /// Returns whether `other` is an ancestor of this tip, as far as is known.
    fn builds_on(&self, other: &Self) -> bool {
        self.line.get(&other.height).is_none_or(|id| *id == other.id)
    }

    fn last_shared(&self, other: &Self) -> Option<u64> {
        self.line
            .iter()
            .rev()
            .find(|(height, id)| other.line.get(height) == Some(id))
            .map(|(height, _)| *height)
    }
}

/// Returns the branches, highest first, or none if all nodes build on the same block. A node that is behind
/// counts for the branch that it is on, and for no branch if it has not reached the fork yet.
pub(crate) fn of<'a>(
    views: impl Iterator<Item = (NodeIndex, &'a NodeView)>,
    finals: impl FnOnce() -> Vec<ChainBlock>,
) -> Vec<Branch> {
    let mut by_tip: BTreeMap<Id, (&NodeView, Vec<NodeIndex>)> = BTreeMap::new();
    for (node, view) in views {
        if let Some(tip) = view.consensus.tip {
            by_tip.entry(tip).or_insert((view, Vec::new())).1.push(node);
        }
    }
    if by_tip.len() < 2 {
        return Vec::new();
    }
    let finals: BTreeMap<u64, Id> = finals().iter().map(|block| (block.height, block.id)).collect();
    let mut tips: Vec<Tip> =
        by_tip.into_values().filter_map(|(view, nodes)| Tip::of(view, nodes, &finals)).collect();
    tips.sort_by_key(|tip| std::cmp::Reverse(tip.height));
    let mut heads: Vec<Tip> = Vec::new();
    for tip in tips {
        let mut above: Vec<&mut Tip> = heads.iter_mut().filter(|head| head.builds_on(&tip)).collect();
        match &mut above[..] {
            [] => heads.push(tip),
            [head] => head.nodes.extend(tip.nodes),
            _ => {}
        }
    }
    let branch = |head: &Tip| {
        let mut nodes = head.nodes.clone();
        nodes.sort_unstable();
        let others = heads.iter().filter(|other| other.id != head.id);
        let after = others.filter_map(|other| head.last_shared(other)).max();
        Branch { height: head.height, id: format!("{:.6}", head.id.to_string()), after, nodes }
    };
    heads.iter().map(branch).collect()
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::{ConsensusState, MinedBlock};

    use super::*;

    /// Returns a node whose chain has these ids, starting at height 0, and is final up to `final_height`.
    fn node(ids: &[u8], final_height: usize) -> NodeView {
        let block = |height: usize| MinedBlock {
            height: height as u64,
            id: Id([ids[height]; 32]),
            parent: Id([ids[height - 1]; 32]),
            miner: String::new(),
            transactions: 0,
        };
        let unfinal: Vec<MinedBlock> = (final_height + 1..ids.len()).map(block).collect();
        let tip = unfinal.last().map(|block| block.id);
        let consensus = ConsensusState { unfinal, tip, ..ConsensusState::default() };
        NodeView { consensus: consensus.into(), ..NodeView::default() }
    }

    fn describe(views: &[NodeView], finals: &[u8]) -> Vec<String> {
        let block = |(id, height): (&u8, u64)| ChainBlock {
            height,
            id: Id([*id; 32]),
            transactions: 0,
            final_at_ms: 0,
            is_forked: false,
        };
        let branches = of(views.iter().enumerate(), || finals.iter().zip(0..).map(block).collect());
        branches
            .iter()
            .map(|branch| format!("{:?} to {}: {:?}", branch.after, branch.height, branch.nodes))
            .collect()
    }

    #[test]
    fn nodes_that_are_behind_make_no_branch() {
        let long = node(&[0, 1, 2, 3, 4], 0);
        assert_eq!(describe(&[long.clone(), node(&[0, 1, 2], 0)], &[]), ["None to 4: [0, 1]"]);
        let views =
            [node(&[0, 1, 12, 13], 0), long, node(&[0, 1, 2], 0), node(&[0, 1], 0), NodeView::default()];
        assert_eq!(describe(&views, &[]), ["Some(1) to 4: [1, 2]", "Some(1) to 3: [0]"]);
    }

    #[test]
    fn a_branch_below_the_final_blocks_of_the_other_side_is_found() {
        let views = [node(&[0, 1, 2, 3, 4, 5, 6], 5), node(&[0, 1, 12, 13], 0)];
        assert_eq!(describe(&views, &[0, 1, 2, 3, 4, 5]), ["Some(1) to 6: [0]", "Some(1) to 3: [1]"]);
    }
}

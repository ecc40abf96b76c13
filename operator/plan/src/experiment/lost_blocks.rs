//! Decides which losses of final blocks a Chain's `losesRecentBlocks` excuses.
//!
//! An *outage* is a time at which all honest nodes are down. After it, each node's stream repeats the newest
//! block that the node has kept. A lower height proves nothing, because the node may still be loading its
//! blocks, so blocks count as lost only once a node replaces one. That is excused if no node shows the old block
//! after the outage, whether earlier or later. Any other replacement is a fork.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{
    FaultState, FinalBlock, Observed, Problem, Reason, State, TimelineKind,
    log::{Log, listed},
};

/// The number of block times for which the final audit waits for the nodes to show or replace their blocks.
const AWAITED_BLOCKS: u64 = 20;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LostBlocks {
    /// The last outage, until it is known what became of its blocks.
    outage: Option<Outage>,
    /// The nodes that had reported a lost block, and have not shown yet that they have lost it, too.
    unconfirmed: BTreeMap<NodeIndex, Replacement>,
    /// The heights of each excused loss, as text.
    excused: Vec<String>,
    excused_at_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Outage {
    /// The highest block that a node has kept, or must have kept because it did not crash.
    kept: u64,
    /// The highest final block before the outage.
    top: u64,
}

/// The two ids at the lowest height of a loss.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Replacement {
    height: u64,
    was: String,
    is: String,
}

impl State {
    /// Notes an outage. Call this after the step's blocks were recorded, since they are from before it.
    pub(super) fn note_outage(&mut self, observed: &Observed) {
        if !observed.loses_recent_blocks {
            return;
        }
        let mut kept = 0;
        for (index, node) in self.nodes.list.iter().enumerate().filter(|(_, node)| node.is_honest()) {
            let kills = |fault: &FaultState| fault.process().is_some_and(|process| process.what.is_kill());
            let faults = || self.faults.iter().filter(|fault| fault.keeps_down(index));
            // The backend's status may miss a short fault.
            let is_killed = faults().any(|it| kills(it) && it.applied_at_ms.is_some() && it.is_outstanding());
            if node.following || !(is_killed || node.is_known_down()) {
                return;
            }
            if !faults().all(kills) {
                kept = kept.max(node.height);
            }
        }
        self.lost_blocks.outage = Some(Outage { kept, top: self.nodes.height }).filter(|it| it.kept < it.top);
    }

    /// Looks for replaced blocks. Call this before the step's blocks are compared.
    pub(super) fn see_lost_blocks(&mut self, log: &mut Log, observed: &Observed) {
        if !observed.loses_recent_blocks {
            return;
        }
        for index in 0..self.nodes.list.len() {
            let node = &self.nodes.list[index];
            let Some(seen) = observed.node(index, &node.name).filter(|_| node.is_honest()) else { continue };
            for block in &seen.new_blocks {
                self.see_block_after_outage(log, index, block);
            }
        }
    }

    fn see_block_after_outage(&mut self, log: &mut Log, node: NodeIndex, block: &FinalBlock) {
        // The nodes may have crashed just before the run. Their new blocks are still compared with each other.
        let was_lost_earlier = !self.phase.is_after_baseline() && block.height > self.nodes.list[node].height;
        let mut replaces = block.replaces.as_deref().filter(|_| !was_lost_earlier);
        if let Some(lost) = self.lost_blocks.unconfirmed.get(&node).filter(|lost| block.height >= lost.height)
        {
            // A node that has lost the block reports its replacement before any higher block.
            if block.height > lost.height || block.id == lost.was {
                self.agreement.audit(node, lost.height, &lost.was, Some(&lost.is));
                return;
            }
            self.lost_blocks.unconfirmed.remove(&node);
            replaces = None;
        }
        let Some(outage) = self.lost_blocks.outage.filter(|outage| block.height > outage.kept) else {
            if replaces.is_some() {
                self.agreement.audit(node, block.height, &block.id, replaces);
            }
            return;
        };
        if let Some(was) =
            replaces.or(self.agreement.first_report(block.height)).filter(|was| *was != block.id)
        {
            let lost = Replacement { height: block.height, was: was.to_owned(), is: block.id.clone() };
            self.excuse_loss(log, &lost, outage.top);
            self.lost_blocks.unconfirmed.remove(&node);
        } else {
            self.lost_blocks.outage =
                (block.height < outage.top).then_some(Outage { kept: block.height, ..outage });
        }
    }

    /// Sets the record back to the last block that has survived.
    fn excuse_loss(&mut self, log: &mut Log, lost: &Replacement, top: u64) {
        let kept = lost.height - 1;
        for (index, node) in self.nodes.list.iter_mut().enumerate() {
            if node.height > kept {
                node.height = kept;
                self.lost_blocks.unconfirmed.insert(index, lost.clone());
            }
            // A block that replaces a lost one cannot be from before the outage.
            node.unseen.replay = None;
        }
        self.nodes.height = kept;
        self.agreement.forget_above(kept);
        if let Some(validity) = &mut self.validity {
            validity.forget_above(kept);
        }
        self.closing.forget_above(kept);
        self.load.has_lost_blocks = true;
        self.with_judges(log.now_ms, false, |judge, record| judge.forget_above(kept, record));
        let blocks = if lost.height < top {
            format!("blocks {} to {top}", lost.height)
        } else {
            format!("block {top}")
        };
        log.note(TimelineKind::Note, format!("the chain continues without the final {blocks}"));
        self.lost_blocks.excused.push(blocks);
        self.lost_blocks.excused_at_ms = Some(log.now_ms);
        self.lost_blocks.outage = None;
    }

    /// Returns whether the final audit has to wait, because it would compare new blocks with lost ones. After
    /// a loss, `settle` begins again, so that transactions of the restarted load become final.
    pub(super) fn awaits_lost_blocks(&self, now_ms: u64, healed_ms: u64) -> bool {
        let LostBlocks { outage, unconfirmed, excused_at_ms, .. } = &self.lost_blocks;
        let is_open = outage.is_some() || unconfirmed.keys().any(|node| self.nodes.list[*node].up);
        let record = self.record(now_ms, false);
        let waited_ms = now_ms.saturating_sub(healed_ms + record.finality_ms());
        let settles =
            excused_at_ms.is_some_and(|at_ms| now_ms < at_ms + record.finality_ms() + self.settle_ms);
        !self.has_no_expectations()
            && (settles || (is_open && !record.has_waited_enough(waited_ms, AWAITED_BLOCKS)))
    }

    /// Names the excused losses. After a fork, it is not known that all nodes had lost those blocks.
    pub(super) fn lost_blocks_remark(&self) -> Option<Problem> {
        let blocks = listed(self.lost_blocks.excused.iter().cloned());
        (!blocks.is_empty() && self.agreement.conflict().is_none()).then(|| {
            let text = format!(
                "all nodes crashed at once and lost the final {blocks}, which the Chain's `losesRecentBlocks` excuses"
            );
            Problem::new(Reason::RecentBlocksLost, text)
        })
    }
}

//! Decides which losses of final blocks a Chain's `losesRecentBlocks` excuses.
//!
//! An *outage* is a time at which all honest nodes are down. After it, each node's stream repeats the newest
//! block that the node has kept. A lower height proves nothing, because the node may still be loading its
//! blocks, so blocks count as lost only once a node replaces one. That is excused if no node shows the old block
//! after the outage, whether earlier or later. Any other replacement is a fork.
//!
//! The depth of a node's loss counts from the highest block that it has ever reported, so that repeated outages
//! cannot wear a chain down by a few blocks each. No bound excuses the loss of the whole chain, because a node that
//! discards its database looks the same.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use crate::experiment::{
    ExitCause, FaultState, FinalBlock, NodeObserved, Observed, Problem, Reason, TimelineKind,
    log::{Log, blocks_text, listed},
    record::{
        Recorded,
        nodes::Nodes,
        step::{Arrival, Change, Step},
    },
};

/// The number of block times for which the final audit waits for the nodes to show or replace their blocks.
const AWAITED_BLOCKS: u64 = 20;
/// The deepest loss that is excused without `maxLostBlocks`.
const RECENT_BLOCKS: u64 = 128;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LostBlocks {
    /// The last outage, until it is known what became of its blocks.
    outage: Option<Outage>,
    /// The nodes that had reported a lost block, and have not shown yet that they have lost it, too.
    unconfirmed: BTreeMap<NodeIndex, Replacement>,
    /// The heights of each excused loss, as text.
    excused: Vec<String>,
    excused_at_ms: Option<u64>,
    /// The highest block that each node has lost.
    peaks: BTreeMap<NodeIndex, u64>,
    /// The height of each node at its latest graceful shutdown.
    shut_down_at: BTreeMap<NodeIndex, u64>,
    /// The same for a shutdown that is still in progress, and that `killAfter` may yet turn into a crash.
    shutting_down_at: BTreeMap<NodeIndex, u64>,
    /// The first loss that was deeper than `maxLostBlocks`.
    pub failure: Option<Problem>,
    /// The first loss that neither fails the run nor is excused.
    pub doubt: Option<Problem>,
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

/// What one node has lost.
struct Loss<'a> {
    node: &'a str,
    /// The highest block that is known to have survived. It is below `from - 1` if the loss reaches the oldest
    /// block that the streams remember.
    kept: u64,
    from: u64,
    peak: u64,
}

impl Loss<'_> {
    /// Returns why the loss is not excused.
    fn problem(&self, bound: Option<u32>) -> Option<Problem> {
        let Self { node, kept, from, peak } = *self;
        let depth = peak - from + 1;
        let limit = bound.map_or(RECENT_BLOCKS, u64::from);
        let (reason, why) = if kept > 0 && peak - kept <= limit {
            return None;
        } else if bound.is_some() && depth > limit {
            (
                Reason::FinalBlocksLost,
                format!("that is {depth} blocks, but its Chain has `maxLostBlocks: {limit}`"),
            )
        } else if from == 1 {
            let why = "that is the whole chain, so nothing shows that the node keeps any block: leave one node running";
            (Reason::LossNotBounded, why.to_owned())
        } else if depth <= limit {
            let why = "netsplit does not remember the older blocks, so the loss may be deeper, or even the whole \
                       chain: leave one node running";
            (Reason::LossNotBounded, why.to_owned())
        } else {
            let why = format!(
                "`losesRecentBlocks` alone does not excuse a loss of more than {limit} blocks: set `maxLostBlocks` in its \
                 Chain to the number of blocks that the node may lose by design"
            );
            (Reason::LossNotBounded, why)
        };
        let blocks = blocks_text(from, peak);
        Some(
            Problem::new(
                reason,
                format!("all nodes crashed at once, and {node} has lost the final {blocks}; {why}"),
            )
            .on_nodes([node]),
        )
    }
}

/// Returns whether this fault has ended the node without a complete shutdown. The node's exits are those of an
/// earlier fault until it exits again, so the caller has to ask anew in each step.
fn has_crashed(node: Option<&NodeObserved>, fault: &FaultState) -> bool {
    let has_exit = |cause| node.is_some_and(|node| node.exits.iter().any(|one| one.exit.cause == cause));
    fault.process().is_some_and(|it| {
        it.what.is_kill()
            || has_exit(ExitCause::GraceExpired)
            || (it.kill_after_ms.is_some() && has_exit(ExitCause::Killed))
    })
}

impl LostBlocks {
    /// Returns whether nodes may still lose blocks in a way that is excused.
    pub fn is_undecided(&self, nodes: &Nodes) -> bool {
        self.outage.is_some() || self.unconfirmed.keys().any(|node| nodes.list[*node].up)
    }

    /// Compares each node's loss, which begins at the height `from`, with the bound of its own Chain.
    fn judge(&mut self, nodes: &Nodes, observed: &Observed, outage: Outage, from: u64) {
        let mut is_excused = true;
        for (index, node) in nodes.list.iter().enumerate().filter(|(_, node)| node.height >= from) {
            let peak = self.peaks.entry(index).or_default();
            *peak = node.height.max(*peak);
            let loss = Loss { node: &node.name, kept: outage.kept, from, peak: *peak };
            let bound = observed.node(index, &node.name).and_then(|seen| seen.loss_bound);
            let unclear = self.shut_down_at.get(&index).copied().filter(|height| *height >= from).map(|height| {
                let text = format!(
                    "{} has lost the final {} from before its graceful shutdown, which either lost them or did not \
                     make them durable: run that shutdown without the later crash to tell which",
                    node.name,
                    blocks_text(from, height)
                );
                Problem::new(Reason::LossNotBounded, text).on_nodes([&node.name])
            });
            let Some(problem) = loss.problem(bound).or(unclear) else { continue };
            is_excused = false;
            let first =
                if problem.reason == Reason::FinalBlocksLost { &mut self.failure } else { &mut self.doubt };
            first.get_or_insert(problem);
        }
        if is_excused {
            self.excused.push(blocks_text(from, outage.top));
        }
    }
}

impl Recorded {
    /// Notes an outage. The step's blocks are from before it.
    pub(crate) fn note_outage(&mut self, step: &Step<'_>) {
        let observed = step.observed;
        if !observed.loses_recent_blocks {
            return;
        }
        self.note_shutdowns(observed);
        let mut kept = 0;
        for (index, node) in self.nodes.list.iter().enumerate().filter(|(_, node)| node.is_honest()) {
            let kills = |fault: &FaultState| fault.process().is_some_and(|process| process.what.is_kill());
            let faults = || self.faults.iter().filter(|fault| fault.keeps_down(index));
            // The backend's status may miss a short fault.
            let is_killed = faults().any(|it| kills(it) && it.applied_at_ms.is_some() && it.is_outstanding());
            if node.following || !(is_killed || node.is_known_down()) {
                return;
            }
            if !faults().all(|fault| has_crashed(observed.node(index, &node.name), fault)) {
                kept = kept.max(node.height);
            }
        }
        self.lost_blocks.outage = Some(Outage { kept, top: self.nodes.height }).filter(|it| it.kept < it.top);
    }

    fn note_shutdowns(&mut self, observed: &Observed) {
        let LostBlocks { shutting_down_at, shut_down_at, .. } = &mut self.lost_blocks;
        for (index, node) in self.nodes.list.iter().enumerate() {
            let mut shutdowns = self.faults.iter().filter(|fault| fault.plan.effect.is_shutdown());
            let earlier = shutting_down_at.remove(&index);
            match shutdowns.find(|fault| !node.following && fault.suspends_now(index)) {
                Some(fault) if has_crashed(observed.node(index, &node.name), fault) => {}
                Some(_) => shutting_down_at.extend([(index, node.height)]),
                None => shut_down_at.extend(earlier.map(|height| (index, height))),
            }
        }
    }

    /// Looks for replaced blocks.
    pub(crate) fn see_lost_blocks(&mut self, log: &mut Log, arrival: &mut Arrival<'_>) {
        let observed = arrival.input.observed;
        if !observed.loses_recent_blocks {
            return;
        }
        for index in 0..self.nodes.list.len() {
            let node = &self.nodes.list[index];
            let Some(seen) = observed.node(index, &node.name).filter(|_| node.is_honest()) else { continue };
            for block in &seen.new_blocks {
                self.see_block_after_outage(log, arrival, index, block);
            }
        }
    }

    fn see_block_after_outage(
        &mut self,
        log: &mut Log,
        arrival: &mut Arrival<'_>,
        node: NodeIndex,
        block: &FinalBlock,
    ) {
        let observed = arrival.input.observed;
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
            self.lost_blocks.judge(&self.nodes, observed, outage, block.height);
            self.rewind(log, &lost, outage.top);
            arrival.changes.push(Change::LostAbove(lost.height - 1));
            self.lost_blocks.unconfirmed.remove(&node);
        } else {
            let known = &self.nodes.list[node];
            let bound = observed.node(node, &known.name).and_then(|seen| seen.loss_bound);
            let depth = known.height.saturating_sub(block.height);
            if outage.kept == 0 && depth > bound.map_or(RECENT_BLOCKS, u64::from) {
                let text = format!(
                    "{} is back at height {}, {depth} blocks below its last final block; they count as lost unless \
                     it shows the same blocks again",
                    known.name, block.height
                );
                log.note(TimelineKind::Note, text);
            }
            self.lost_blocks.outage =
                (block.height < outage.top).then_some(Outage { kept: block.height, ..outage });
        }
    }

    /// Sets the record back to the last block that has survived.
    fn rewind(&mut self, log: &mut Log, lost: &Replacement, top: u64) {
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
        self.final_audit.forget_above(kept);
        self.recoveries.forget_above(kept + u64::from(self.finality.depth));
        self.load.has_lost_blocks = true;
        let blocks = blocks_text(lost.height, top);
        log.note(TimelineKind::Note, format!("the chain continues without the final {blocks}"));
        self.lost_blocks.excused_at_ms = Some(log.now_ms);
        self.lost_blocks.outage = None;
    }

    /// Returns whether the final audit has to wait, because it would compare new blocks with lost ones. After
    /// a loss, `settle` begins again, so that transactions of the restarted load become final.
    pub(crate) fn awaits_lost_blocks(&self, healed_ms: u64) -> bool {
        let now_ms = self.now_ms;
        let is_open = self.lost_blocks.is_undecided(&self.nodes);
        let record = self.record();
        let waited_ms = now_ms.saturating_sub(healed_ms + record.finality_ms());
        let settles = self
            .lost_blocks
            .excused_at_ms
            .is_some_and(|at_ms| now_ms < at_ms + record.finality_ms() + self.settle_ms);
        !self.is_manual && (settles || (is_open && !record.has_waited_enough(waited_ms, AWAITED_BLOCKS)))
    }

    /// Names the losses. After a fork, it is not known that all nodes had lost those blocks.
    pub(crate) fn lost_blocks_remarks(&self) -> Vec<Problem> {
        if self.agreement.conflict().is_some() {
            return Vec::new();
        }
        let blocks = listed(self.lost_blocks.excused.iter().cloned());
        let excused = (!blocks.is_empty()).then(|| {
            let text = format!(
                "all nodes crashed at once and lost the final {blocks}, which the Chain's `losesRecentBlocks` excuses"
            );
            Problem::new(Reason::RecentBlocksLost, text)
        });
        self.lost_blocks.failure.iter().chain(&self.lost_blocks.doubt).cloned().chain(excused).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stated_bound_excuses_a_deep_loss_or_fails_the_run() {
        for (kept, from, peak, bound, expected) in [
            (1, 2, 129, None, None),
            (1, 2, 130, None, Some(Reason::LossNotBounded)),
            (0, 1, 9, None, Some(Reason::LossNotBounded)),
            (1, 2, 501, Some(500), None),
            (0, 1, 500, Some(500), Some(Reason::LossNotBounded)),
            (0, 400, 450, Some(500), Some(Reason::LossNotBounded)),
            (0, 1, 501, Some(500), Some(Reason::FinalBlocksLost)),
            (0, 400, 501, Some(500), Some(Reason::LossNotBounded)),
        ] {
            let problem = Loss { node: "a-0", kept, from, peak }.problem(bound);
            assert_eq!(problem.map(|problem| problem.reason), expected, "{from} to {peak}");
        }
    }

    #[test]
    fn a_loss_that_a_graceful_shutdown_may_have_caused_is_not_excused() {
        let mut nodes = Nodes::new(&["a-0".to_owned()]);
        nodes.list[0].height = 30;
        let doubts = [20, 21].map(|height| {
            let mut losses = LostBlocks { shut_down_at: [(0, height)].into(), ..LostBlocks::default() };
            losses.judge(&nodes, &Observed::default(), Outage { kept: 20, top: 30 }, 21);
            losses.doubt.is_some()
        });
        assert_eq!(doubts, [false, true]);
    }

    #[test]
    fn losses_add_up_only_if_they_reach_further_back() {
        let mut nodes = Nodes::new(&["a-0".to_owned()]);
        let mut losses = LostBlocks::default();
        let doubts = [(200, 300), (400, 500), (350, 410)].map(|(kept, top)| {
            nodes.list[0].height = top;
            losses.judge(&nodes, &Observed::default(), Outage { kept, top }, kept + 1);
            losses.doubt.is_some()
        });
        assert_eq!(doubts, [false, false, true]);
    }
}

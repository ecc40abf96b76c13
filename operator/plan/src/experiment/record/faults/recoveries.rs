//! Measures how the nodes return from each fault. Faults with `awaits` are timed by these measurements, but no
//! expectation is judged by them.
//!
//! Progress is read from the nodes' heads, because finality may follow whole epochs later.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_spec::{Milestone, NodeIndex};
use serde::{Deserialize, Serialize};

use crate::experiment::{
    FaultState, Observed,
    record::{Recorded, nodes::block_time::Fresh, step::Step},
};

/// What happened after the heal of one fault.
///
/// The times count from the heal, and are those of the fault's slowest node. A time is absent if one of these
/// nodes got its next fault first, or if the run ended first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Recovery {
    /// The time until the nodes answered.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub answer_ms: Option<u64>,
    /// The time until the nodes had a new block.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub progress_ms: Option<u64>,
    /// The chain's new blocks until the next fault began or the run ended. It is absent without a heal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub blocks: Option<u64>,
}

/// The healed faults by index. Nothing is stored for each node, since the state has to fit into an object's
/// status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Recoveries(BTreeMap<usize, Healed>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Healed {
    /// The highest block that may be from before the heal.
    old_head: u64,
    answer_at_ms: Option<u64>,
    progress_at_ms: Option<u64>,
    blocks: u64,
}

impl Recoveries {
    /// Returns when all nodes of this fault were seen to have reached the milestone.
    pub fn reached_at_ms(&self, fault: usize, milestone: Milestone) -> Option<u64> {
        let healed = self.0.get(&fault)?;
        match milestone {
            Milestone::Answer => healed.answer_at_ms,
            Milestone::Progress => healed.progress_at_ms,
        }
    }

    /// Returns whether the nodes of all healed faults had made progress by this time.
    pub fn were_complete_at(&self, at_ms: u64) -> bool {
        self.0.values().all(|healed| healed.progress_at_ms.is_some_and(|own_ms| own_ms <= at_ms))
    }

    /// Records that all nodes have lost the blocks above this head, so that any block there is a new one.
    pub fn forget_above(&mut self, head: u64) {
        for healed in self.0.values_mut() {
            healed.old_head = healed.old_head.min(head);
        }
    }
}

impl Recorded {
    /// Returns the height of a node's newest block, final or not.
    pub(crate) fn head_of(&self, node: NodeIndex, observed: &Observed) -> u64 {
        let known = &self.nodes.list[node];
        let ahead = observed.node(node, &known.name).filter(|seen| seen.unfinal_blocks > 0);
        ahead.map_or(known.height, |seen| seen.final_height.saturating_add(seen.unfinal_blocks))
    }

    /// Returns the highest head of the honest nodes, including the last head of those that are down.
    pub(crate) fn chain_head(&self, observed: &Observed) -> u64 {
        let honest = (0..self.nodes.list.len()).filter(|node| self.nodes.list[*node].is_honest());
        honest.map(|node| self.head_of(node, observed)).max().unwrap_or(0)
    }

    pub(crate) fn see_recoveries(&mut self, step: &Step<'_>) {
        let (now_ms, observed) = (self.now_ms, step.observed);
        let head = self.chain_head(observed);
        let last_request_ms = self.faults.iter().filter_map(|fault| fault.requested_at_ms).max();
        for (n, fault) in self.faults.iter().enumerate() {
            let Some(heal_ms) = fault.healed_at_ms else { continue };
            let known = self.recoveries.0.get(&n).copied();
            let mut healed = known.unwrap_or(Healed { old_head: head, ..Healed::default() });
            if healed.progress_at_ms.is_none() {
                healed.old_head = healed.old_head.max(self.highest_old_block(fault, heal_ms, &step.fresh));
                let is_reached =
                    |milestone| self.node_before(milestone, fault, healed.old_head, observed).is_none();
                let has_progress = head > healed.old_head
                    && is_reached(Milestone::Progress)
                    && !fault
                        .plan
                        .effect
                        .touched()
                        .any(|node| self.nodes.list[node].unseen.is_leaving_replay(now_ms));
                if has_progress || is_reached(Milestone::Answer) {
                    healed.answer_at_ms.get_or_insert(now_ms);
                }
                healed.progress_at_ms = has_progress.then_some(now_ms);
            }
            if last_request_ms < Some(heal_ms) {
                healed.blocks = head.saturating_sub(healed.old_head);
            }
            self.recoveries.0.insert(n, healed);
        }
    }

    /// Returns the highest block from before the heal that a node reports only now, or may yet replay.
    fn highest_old_block(&self, fault: &FaultState, heal_ms: u64, fresh: &[Fresh]) -> u64 {
        let late = fresh.iter().filter(|block| block.time.read.from_ms < heal_ms).map(|block| block.height);
        let suspended = fault.plan.effect.kind().nodes().iter();
        let replays = suspended.filter_map(|node| self.nodes.list[*node].unseen.replay);
        late.chain(replays.map(|replay| replay.head)).max().unwrap_or(0)
    }

    /// Returns an honest node of the fault that has not reached the milestone.
    fn node_before(
        &self,
        milestone: Milestone,
        fault: &FaultState,
        old_head: u64,
        observed: &Observed,
    ) -> Option<NodeIndex> {
        let has_reached = |node: NodeIndex| match milestone {
            Milestone::Answer => observed
                .node(node, self.nodes.name(node))
                .is_some_and(|seen| seen.answered_at_ms > fault.healed_at_ms),
            Milestone::Progress => self.head_of(node, observed) > old_head,
        };
        fault.plan.effect.touched().find(|node| self.nodes.list[*node].is_honest() && !has_reached(*node))
    }

    /// Describes what is missing for a healed fault's milestone, or returns `None` if nothing is.
    pub(crate) fn missing_for(&self, milestone: Milestone, n: usize, observed: &Observed) -> Option<String> {
        if self.recoveries.reached_at_ms(n, milestone).is_some() {
            return None;
        }
        let fault = &self.faults[n];
        let old_head = self.recoveries.0.get(&n)?.old_head;
        let node = self.node_before(milestone, fault, old_head, observed);
        // The nodes have their blocks, and the milestone only waits a moment for the poll that ends a replay.
        if node.is_none() && self.chain_head(observed) > old_head {
            return None;
        }
        let name = node.map_or("the chain", |node| self.nodes.name(node));
        let lack = match milestone {
            Milestone::Answer => "has not answered",
            Milestone::Progress => "has had no new block",
        };
        Some(format!("{name} {lack} since the heal of `{}`", fault.plan.id))
    }

    /// Returns the measurements for the fault with this id, once it is healed.
    pub fn recovery(&self, id: &str) -> Option<Recovery> {
        let (n, fault) = self.faults.iter().enumerate().find(|(_, fault)| fault.plan.id == id)?;
        let healed = self.recoveries.0.get(&n)?;
        let heal_ms = fault.healed_at_ms?;
        let own: BTreeSet<NodeIndex> = fault.plan.effect.touched().collect();
        let duration = |at_ms: Option<u64>| {
            let at_ms = at_ms?;
            let came_first = |other: &FaultState| {
                other.requested_at_ms.is_some_and(|request_ms| (heal_ms..at_ms).contains(&request_ms))
                    && other.plan.effect.touched().any(|node| own.contains(&node))
            };
            (!self.faults.iter().any(came_first)).then(|| at_ms.saturating_sub(heal_ms))
        };
        Some(Recovery {
            answer_ms: duration(healed.answer_at_ms),
            progress_ms: duration(healed.progress_at_ms),
            blocks: Some(healed.blocks),
        })
    }
}

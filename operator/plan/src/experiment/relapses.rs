//! Finds the nodes that finalize a block after a heal, and then stand still for a long time before they go on.
//!
//! The final audit sees only the [nodes that are behind at the end](super::laggards). By that rule alone, a longer
//! `settle` or a later restart could turn a failure into a pass.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{
    FaultState, Problem, Reason, block_time::Fresh, laggards::stop_threshold_ms, limits::REPORT_GRACE_MS,
    log::seconds, record::Record, span::Span,
};
use crate::SuspensionFault;

/// Faults that are planned to end together are healed up to this far apart, and in any order.
const TOGETHER_MS: u64 = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relapses {
    /// The longest pause that is no stop, whatever the limit is. It follows the chain's pace only until the first
    /// heal, because repeated stops would otherwise become the usual pause.
    threshold_ms: Option<u64>,
    /// The nodes whose current pause has exceeded the threshold.
    stopped: BTreeMap<NodeIndex, Surroundings>,
    /// When each node last ended an unusual pause, with which it may have delayed the nodes behind it.
    slow_until_ms: BTreeMap<NodeIndex, u64>,
    /// The longest relapse after each fault, by the fault's index.
    proven: BTreeMap<usize, Relapse>,
    /// The same, but including the time in which the node was not read.
    possible: BTreeMap<usize, Relapse>,
}

/// What the other nodes were doing when a node's pause exceeded the threshold.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Surroundings {
    has_chain_stopped: bool,
    /// The faults that cannot explain the stop.
    harmless_faults: BTreeSet<usize>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Relapse {
    node: NodeIndex,
    has_chain_stopped: bool,
    /// The time without a new block that no other fault can explain.
    pub still: Span,
}

impl Relapses {
    /// Records one step. `previous_ms` has the time of each node's last block before the `fresh` ones.
    pub fn see(&mut self, record: &Record<'_>, mut previous_ms: Vec<Option<u64>>, fresh: &[Fresh]) {
        let Some(heal_ms) = record.faults.iter().filter_map(|fault| fault.healed_at_ms).min() else { return };
        let threshold_ms = *self.threshold_ms.get_or_insert_with(|| stop_threshold_ms(record, 0));
        // An attacker, or a peer that was allowed to exit, may have cut the node off.
        if record.nodes.list.iter().any(|node| !node.is_honest() || node.exit.is_some()) {
            return;
        }
        let pause_until = |from_ms: Option<u64>, to_ms: u64| {
            let from_ms = from_ms.filter(|from_ms| *from_ms >= heal_ms && to_ms > from_ms + threshold_ms)?;
            Some(Span::new(from_ms, to_ms))
        };
        let unusual_ms = record.fresh_ms();
        for block in fresh {
            if previous_ms[block.node].is_some_and(|at_ms| block.time.latest_ms() > at_ms + unusual_ms) {
                self.slow_until_ms.insert(block.node, block.time.latest_ms());
            }
            if let Some(pause) =
                pause_until(previous_ms[block.node].replace(block.time.latest_ms()), block.time.latest_ms())
            {
                self.add(record, block.node, pause, block.time.earliest_ms());
            }
            self.stopped.remove(&block.node);
        }
        for (index, node) in record.honest() {
            let Some(pause) = pause_until(node.last_final_at_ms, record.now_ms) else { continue };
            self.stopped
                .entry(index)
                .or_insert_with(|| Surroundings::of(record, index, pause, &self.slow_until_ms));
            // The audit can end the run before a poll has delivered the block that ends the pause.
            if let Some(read_ms) = node.polls.read_until_ms
                && record.final_audit.audited_height(index) > Some(node.height)
            {
                self.add(record, index, pause, read_ms);
            }
        }
    }

    /// Records a pause that has ended. The node certainly had no new block until `read_ms`.
    fn add(&mut self, record: &Record<'_>, node: NodeIndex, pause: Span, read_ms: u64) {
        let Surroundings { has_chain_stopped, harmless_faults } =
            self.stopped.get(&node).cloned().unwrap_or_default();
        let is_earlier = |fault: &FaultState| fault.was_healed_by(pause.from_ms);
        let all = || record.faults.iter().enumerate();
        let suspects = || all().filter(|(n, _)| !harmless_faults.contains(n)).map(|(_, fault)| fault);
        // A halt stops the chain some time before its fault is requested.
        let began_ms = |fault: &FaultState| {
            fault.requested_at_ms.map(|at_ms| if fault.halt.is_some() { 0 } else { at_ms })
        };
        let to_ms =
            suspects().filter(|fault| !is_earlier(fault)).filter_map(began_ms).fold(pause.to_ms, u64::min);
        // The node is not under suspicion for a time in which no operator asked it.
        let asked_ms = to_ms.saturating_sub(record.gaps.of_run(pause).map_or(0, Span::lasts_ms));
        let is_last =
            |own: &FaultState| !suspects().any(|other| is_earlier(other) && other.has_outlasted(own));
        for (n, _) in all().filter(|(_, fault)| is_earlier(fault) && is_last(fault)) {
            for (longest, to_ms) in [(&mut self.proven, to_ms.min(read_ms)), (&mut self.possible, asked_ms)] {
                let known_ms = longest.get(&n).map(|known| known.still.lasts_ms()).or(self.threshold_ms);
                if to_ms.checked_sub(pause.from_ms) > known_ms {
                    longest.insert(
                        n,
                        Relapse { node, has_chain_stopped, still: Span::new(pause.from_ms, to_ms) },
                    );
                }
            }
        }
    }

    /// Returns the longest pause that an expectation with this limit allows.
    pub fn allowed_ms(&self, limit_ms: u64) -> u64 {
        limit_ms.max(self.threshold_ms.unwrap_or(0))
    }

    pub fn proven_after(&self, fault: usize) -> Option<Relapse> {
        self.proven.get(&fault).copied()
    }

    pub fn possible_after(&self, fault: usize) -> Option<Relapse> {
        self.possible.get(&fault).copied()
    }
}

impl Surroundings {
    fn of(
        record: &Record<'_>,
        node: NodeIndex,
        pause: Span,
        slow_until_ms: &BTreeMap<NodeIndex, u64>,
    ) -> Self {
        let nodes = &record.nodes.list;
        let goes_on = |other: &NodeIndex| {
            nodes[*other].height > nodes[node].height
                && nodes[*other].last_final_at_ms > Some(pause.from_ms.midpoint(pause.to_ms))
        };
        let advancing: BTreeSet<NodeIndex> = (0..nodes.len()).filter(goes_on).collect();
        let unusual_ms = record.fresh_ms();
        let has_kept_pace = |other: &NodeIndex| {
            slow_until_ms.get(other) <= Some(&(pause.from_ms + unusual_ms))
                && nodes[*other].last_final_at_ms >= pause.to_ms.checked_sub(unusual_ms)
        };
        let is_harmless = |fault: &FaultState| {
            let own: BTreeSet<NodeIndex> = fault.plan.effect.touched().collect();
            // A node that has followed the chain while these nodes were down does not depend on them.
            if fault.process().is_some_and(SuspensionFault::ends_processes)
                && fault.proven_at_ms().is_some_and(|at_ms| at_ms + REPORT_GRACE_MS < pause.from_ms)
                && !fault.was_healed_by(pause.from_ms)
            {
                return !own.contains(&node) && !advancing.is_subset(&own);
            }
            // The node may have lost its only peer, and be slow to connect again.
            let may_disconnect = fault.process().is_some() || fault.plan.effect.cut().is_some();
            fault.requested_at_ms.is_some()
                && (!may_disconnect || fault.was_healed_by(pause.from_ms))
                && own.is_subset(&advancing)
                && own.iter().all(has_kept_pace)
                && own.len() < advancing.len()
        };
        Self {
            has_chain_stopped: advancing.is_empty(),
            harmless_faults: (0..record.faults.len()).filter(|n| is_harmless(&record.faults[*n])).collect(),
        }
    }
}

impl Relapse {
    /// Returns the problem for the relapse after this fault. `verb` says how certain it is.
    pub fn problem(self, record: &Record<'_>, fault: usize, reason: Reason, verb: &str) -> Problem {
        let id = &record.faults[fault].plan.id;
        let node = (!self.has_chain_stopped).then(|| record.nodes.name(self.node));
        let text = format!(
            "{} {verb} again after the heal of `{id}`: no new block for {} from {} on",
            node.unwrap_or("the chain"),
            seconds(self.still.lasts_ms()),
            seconds(self.still.from_ms.saturating_sub(record.started_ms)),
        );
        Problem::new(reason, text).of_fault(id).on_nodes(node).standstill()
    }
}

impl FaultState {
    fn was_healed_by(&self, at_ms: u64) -> bool {
        self.healed_at_ms.is_some_and(|heal_ms| heal_ms <= at_ms)
    }

    /// Returns whether this fault ended clearly after `other`, so that a later stop is not blamed on `other`.
    pub(super) fn has_outlasted(&self, other: &Self) -> bool {
        let have_ended_together = self.requested_at_ms < other.heal_requested_at_ms
            && self.heal_requested_at_ms < other.heal_requested_at_ms.map(|at_ms| at_ms + TOGETHER_MS);
        self.healed_at_ms > other.healed_at_ms && !have_ended_together
    }
}

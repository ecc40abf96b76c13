//! The transfers that nodes did not accept, and whether a fault explains that.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use crate::experiment::{
    LoadObserved, SendErrors,
    limits::{
        AFTER_REFUSAL_GRACE_MS, OWN_REFUSALS_IN_A_ROW, OWN_REFUSALS_SPREAD, REFUSAL_GRACE_MS,
        RESTART_AWAITED_MS, STALE_LOAD_MS,
    },
    record::nodes::Nodes,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SendErrorsSeen {
    /// The errors of nodes that no fault affected.
    pub unexplained: SendErrors,
    /// The number of refusals that a fault explains, or that came from a Byzantine node.
    pub explained_refusals: u64,
    /// The time until which the load has to be measured, because a node has just started again or has not
    /// accepted transfers after its fault.
    measure_until_ms: u64,
    /// The last step at which a fault affected each node, or at which the node had not answered since that
    /// fault.
    affected_at_ms: BTreeMap<NodeIndex, u64>,
    /// The step at which each node was first seen with a new block after its last fault.
    first_block_at_ms: BTreeMap<NodeIndex, u64>,
    /// The nodes that have not answered since a fault, each with the last step of that fault.
    silent_since_ms: BTreeMap<NodeIndex, u64>,
    after_faults: BTreeMap<NodeIndex, RefusalsAfterFault>,
    /// Each node's part of `unexplained.blamed_on_load`.
    blamed_on_load: BTreeMap<NodeIndex, u64>,
    /// The lowest number of such refusals at any honest node, since the load began.
    fewest_blamed_on_load: u64,
}

/// The refusals of one node since the end of its last fault. The fault explains them only if they end in
/// time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RefusalsAfterFault {
    count: u64,
    blamed_on_load: u64,
    last_at_ms: u64,
}

impl SendErrorsSeen {
    /// Records which nodes a fault affects. `affected` is indexed by node. A real node needs seconds to
    /// start, so a fault affects it until it answers again.
    pub fn see_faults(&mut self, now_ms: u64, nodes: &Nodes, affected: &[bool]) {
        for (index, (node, is_affected)) in nodes.list.iter().zip(affected).enumerate() {
            if node.is_watched() {
                if self.silent_since_ms.remove(&index).is_some() && node.is_honest() {
                    self.measure_until_ms = self.measure_until_ms.max(now_ms + AFTER_REFUSAL_GRACE_MS);
                }
            } else if *is_affected {
                self.silent_since_ms.insert(index, now_ms);
            }
            if *is_affected || self.silent_since_ms.contains_key(&index) {
                self.affected_at_ms.insert(index, now_ms);
                self.after_faults.remove(&index);
                self.first_block_at_ms.remove(&index);
            } else if self
                .affected_at_ms
                .get(&index)
                .is_some_and(|at_ms| node.last_final_at_ms >= Some(*at_ms))
            {
                self.first_block_at_ms.entry(index).or_insert(now_ms);
            }
        }
    }

    /// Returns whether it is too early to know if every node accepts transfers again after its fault.
    pub fn awaits_recovery(&self, now_ms: u64, nodes: &Nodes) -> bool {
        let is_starting = |(index, since_ms): (&NodeIndex, &u64)| {
            let node = &nodes.list[*index];
            node.up && node.is_honest() && now_ms < since_ms + RESTART_AWAITED_MS
        };
        now_ms < self.measure_until_ms || self.silent_since_ms.iter().any(is_starting)
    }

    /// Counts the errors between two observations. Returns the new refusals that a fault explains.
    pub fn see(&mut self, now_ms: u64, before: &LoadObserved, seen: &LoadObserved, nodes: &Nodes) -> u64 {
        let mut explained = 0;
        for (index, node) in nodes.list.iter().enumerate() {
            let Some(errors) = seen.send_errors.get(&node.name) else { continue };
            let earlier = before.send_errors.get(&node.name).copied().unwrap_or_default();
            let refused = errors.refused.saturating_sub(earlier.refused);
            let unusable = errors.unusable.saturating_sub(earlier.unusable);
            let blamed = errors.blamed_on_load.saturating_sub(earlier.blamed_on_load);
            // The refusals from just before the first block are reported after it.
            let awaits_block =
                self.first_block_at_ms.get(&index).is_none_or(|at_ms| now_ms <= at_ms + STALE_LOAD_MS);
            let is_recovering = |at_ms: &u64| now_ms <= at_ms + REFUSAL_GRACE_MS || awaits_block;
            if !node.is_honest() {
                // Nothing is expected of an attacker.
                explained += refused;
            } else if let Some(at_ms) = self.affected_at_ms.get(&index).copied().filter(is_recovering) {
                explained += refused;
                // The port that accepts transfers may open later than the one that reports blocks.
                if refused + unusable + blamed > 0 && at_ms < now_ms {
                    // The exemption lasts longer for a node that has no new block yet.
                    let exempt_until_ms = now_ms.clamp(at_ms + REFUSAL_GRACE_MS, at_ms + RESTART_AWAITED_MS);
                    let until_ms = exempt_until_ms + AFTER_REFUSAL_GRACE_MS;
                    self.measure_until_ms = self.measure_until_ms.max(until_ms);
                }
                if refused + blamed > 0 && at_ms < now_ms {
                    let after_fault = self.after_faults.entry(index).or_default();
                    after_fault.count += refused;
                    after_fault.blamed_on_load += blamed;
                    after_fault.last_at_ms = now_ms;
                }
            } else {
                if refused + blamed > 0 {
                    self.count_refusals_after_fault(now_ms, index, refused > 0);
                }
                self.unexplained.refused += refused;
                self.unexplained.unusable += unusable;
                self.blame_load(index, blamed);
            }
        }
        let of_honest =
            nodes.list.iter().filter(|node| node.is_honest()).map(|node| seen.send_errors.get(&node.name));
        self.fewest_blamed_on_load =
            of_honest.map(|errors| errors.map_or(0, |errors| errors.blamed_on_load)).min().unwrap_or(0);
        self.explained_refusals += explained;
        explained
    }

    fn blame_load(&mut self, node: NodeIndex, count: u64) {
        if count > 0 {
            self.unexplained.blamed_on_load += count;
            *self.blamed_on_load.entry(node).or_default() += count;
        }
    }

    /// Counts the refusals that blame the load, but that the chain may have caused.
    ///
    /// A node that has lost its state also reports a wrong nonce or missing funds. The load treats all nodes
    /// alike and does not change during a run, so its own mistakes appear at every node, and already in the
    /// baseline. They also leave transfers that the node accepts in between.
    ///
    /// `first` and `last` are the observations at the end of the baseline and of the run.
    pub fn doubtful(&self, first: &LoadObserved, last: &LoadObserved) -> u64 {
        if last.send_errors.values().any(|errors| errors.blamed_in_a_row > OWN_REFUSALS_IN_A_ROW) {
            return self.unexplained.blamed_on_load;
        }
        let usual = OWN_REFUSALS_SPREAD * self.fewest_blamed_on_load;
        let at_some_nodes =
            self.blamed_on_load.values().map(|count| count.saturating_sub(usual)).sum::<u64>();
        let in_baseline = first.send_errors.values().map(|errors| errors.blamed_on_load).sum::<u64>();
        let expected =
            in_baseline.saturating_mul(last.offered.saturating_sub(first.offered)) / first.offered.max(1);
        self.unexplained.blamed_on_load.saturating_sub(OWN_REFUSALS_SPREAD * expected).max(at_some_nodes)
    }

    /// Handles a node that refuses a transfer although it should have recovered. If it has been refusing ever
    /// since its fault, the earlier refusals were not a temporary effect of the fault either, and become
    /// unexplained. A refusal that blames the load does this only for others of its kind.
    fn count_refusals_after_fault(&mut self, now_ms: u64, node: NodeIndex, is_by_chain: bool) {
        let Some(earlier) = self.after_faults.get_mut(&node) else { return };
        if now_ms > earlier.last_at_ms + REFUSAL_GRACE_MS {
            return;
        }
        let refused = if is_by_chain { std::mem::take(&mut earlier.count) } else { 0 };
        let blamed = std::mem::take(&mut earlier.blamed_on_load);
        self.explained_refusals -= refused;
        self.unexplained.refused += refused;
        self.blame_load(node, blamed);
    }
}

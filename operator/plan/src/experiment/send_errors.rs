//! The transfers that nodes did not accept, and whether a fault explains that.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{
    limits::{AFTER_REFUSAL_GRACE_MS, REFUSAL_GRACE_MS, RESTART_AWAITED_MS},
    nodes::Nodes,
    observed::{LoadObserved, SendErrors},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SendErrorsSeen {
    /// The errors of nodes that no fault affected.
    pub unexplained: SendErrors,
    /// The number of refusals that a fault explains, or that came from a Byzantine node.
    pub explained_refusals: u64,
    /// The time until which the load has to be measured, because a node has just started again or has not
    /// accepted transfers after its fault.
    #[serde(default, skip_serializing_if = "super::is_default")]
    measure_until_ms: u64,
    /// The last step at which a fault affected each node, or at which the node had not answered since that
    /// fault.
    affected_at_ms: BTreeMap<NodeIndex, u64>,
    /// The nodes that have not answered since a fault, each with the last step of that fault.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    silent_since_ms: BTreeMap<NodeIndex, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    after_faults: BTreeMap<NodeIndex, RefusalsAfterFault>,
}

/// The refusals of one node since the end of its last fault. The fault explains them only if they end in
/// time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RefusalsAfterFault {
    count: u64,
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
            let is_recovering =
                |at_ms: &u64| now_ms <= at_ms + REFUSAL_GRACE_MS || node.last_final_at_ms < Some(*at_ms);
            if !node.is_honest() {
                // Nothing is expected of an attacker.
                explained += refused;
            } else if let Some(at_ms) = self.affected_at_ms.get(&index).copied().filter(is_recovering) {
                explained += refused;
                // The port that accepts transfers may open later than the one that reports blocks.
                if refused + unusable > 0 && at_ms < now_ms {
                    // The exemption lasts longer for a node that has no new block yet.
                    let exempt_until_ms = now_ms.clamp(at_ms + REFUSAL_GRACE_MS, at_ms + RESTART_AWAITED_MS);
                    let until_ms = exempt_until_ms + AFTER_REFUSAL_GRACE_MS;
                    self.measure_until_ms = self.measure_until_ms.max(until_ms);
                }
                if refused > 0 && at_ms < now_ms {
                    let after_fault = self.after_faults.entry(index).or_default();
                    after_fault.count += refused;
                    after_fault.last_at_ms = now_ms;
                }
            } else {
                if refused > 0 {
                    self.count_refusals_after_fault(now_ms, index);
                }
                self.unexplained.refused += refused;
                self.unexplained.unusable += unusable;
                self.unexplained.blamed_on_load +=
                    errors.blamed_on_load.saturating_sub(earlier.blamed_on_load);
            }
        }
        self.explained_refusals += explained;
        explained
    }

    /// Handles a node that refuses a transfer although it should have recovered. If it has been refusing ever
    /// since its fault, the earlier refusals were not a temporary effect of the fault either, and become
    /// unexplained.
    fn count_refusals_after_fault(&mut self, now_ms: u64, node: NodeIndex) {
        let is_continued = |earlier: &RefusalsAfterFault| now_ms <= earlier.last_at_ms + REFUSAL_GRACE_MS;
        if let Some(earlier) = self.after_faults.remove(&node).filter(is_continued) {
            self.explained_refusals -= earlier.count;
            self.unexplained.refused += earlier.count;
        }
    }
}

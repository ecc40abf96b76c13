//! The transfers that nodes did not accept, and whether a fault explains that.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{
    limits::{AFTER_REFUSAL_GRACE_MS, REFUSAL_GRACE_MS},
    nodes::Nodes,
    observed::{LoadObserved, SendErrors},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct SendErrorsSeen {
    /// The errors of nodes that no fault affected.
    pub unexplained: SendErrors,
    /// The refusals of the other nodes.
    pub explained_refusals: u64,
    /// Until when the load has to be measured, because a node has refused transfers after its fault.
    #[serde(default, skip_serializing_if = "super::is_default")]
    pub measure_until_ms: u64,
    /// The last step at which a fault affected each node.
    affected_at_ms: BTreeMap<NodeIndex, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    after_faults: BTreeMap<NodeIndex, RefusalsAfterFault>,
}

/// The refusals of one node since the end of its last fault. The fault explains them only if they end in time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct RefusalsAfterFault {
    count: u64,
    last_at_ms: u64,
}

impl SendErrorsSeen {
    /// `affected` is by node.
    pub fn see_faults(&mut self, now_ms: u64, affected: &[bool]) {
        let nodes = affected.iter().enumerate().filter(|(_, is_affected)| **is_affected);
        for (node, _) in nodes {
            self.affected_at_ms.insert(node, now_ms);
            self.after_faults.remove(&node);
        }
    }

    /// Counts the errors between two observations. Returns the new refusals that a fault explains.
    pub fn see(&mut self, now_ms: u64, before: &LoadObserved, seen: &LoadObserved, nodes: &Nodes) -> u64 {
        let mut explained = 0;
        for (index, node) in nodes.list.iter().enumerate() {
            let Some(errors) = seen.send_errors.get(&node.name) else { continue };
            let earlier = before.send_errors.get(&node.name).copied().unwrap_or_default();
            let refused = errors.refused.saturating_sub(earlier.refused);
            let is_recovering =
                |at_ms: &u64| now_ms <= at_ms + REFUSAL_GRACE_MS || node.last_final_at_ms < Some(*at_ms);
            if !node.is_honest() {
                // Nothing is expected of an attacker.
                explained += refused;
            } else if let Some(at_ms) = self.affected_at_ms.get(&index).copied().filter(is_recovering) {
                explained += refused;
                if refused > 0 && at_ms < now_ms {
                    let until_ms = at_ms + REFUSAL_GRACE_MS + AFTER_REFUSAL_GRACE_MS;
                    self.measure_until_ms = self.measure_until_ms.max(until_ms);
                    let after_fault = self.after_faults.entry(index).or_default();
                    after_fault.count += refused;
                    after_fault.last_at_ms = now_ms;
                }
            } else {
                if refused > 0 {
                    self.count_refusals_after_fault(now_ms, index);
                }
                self.unexplained.refused += refused;
                self.unexplained.unusable += errors.unusable.saturating_sub(earlier.unusable);
                self.unexplained.blamed_on_load +=
                    errors.blamed_on_load.saturating_sub(earlier.blamed_on_load);
            }
        }
        self.explained_refusals += explained;
        explained
    }

    /// To be called when a node refuses a transfer although it should have recovered. If it has been refusing since its
    /// fault, those earlier refusals were no temporary effect of the fault either.
    fn count_refusals_after_fault(&mut self, now_ms: u64, node: NodeIndex) {
        let is_continued = |earlier: &RefusalsAfterFault| now_ms <= earlier.last_at_ms + REFUSAL_GRACE_MS;
        if let Some(earlier) = self.after_faults.remove(&node).filter(is_continued) {
            self.explained_refusals -= earlier.count;
            self.unexplained.refused += earlier.count;
        }
    }
}

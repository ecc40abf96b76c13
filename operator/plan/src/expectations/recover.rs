//! `recover`: `within` a fault's heal, every node finalizes a block above all that were final before the
//! heal.

use std::time::Duration;

use netsplit_spec::{NodeIndex, units::format_duration};
use serde::{Deserialize, Serialize};

use super::{Ruling, View};
use crate::experiment::{
    Reason,
    faults::FaultState,
    limits::{REPORT_GRACE_MS, UNWATCHED_MS},
    log::seconds,
    nodes::{Fresh, NodeState, Nodes},
};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Recover {
    within_ms: u64,
    fault: usize,
    /// The highest final height when the heal began.
    target: Option<u64>,
    /// By node: when it first finalized a block above the target.
    back_ms: Vec<Option<u64>>,
    /// Byzantine nodes, and those that other faults held when this one was healed: nothing is expected of them. `None` before the
    /// heal.
    #[serde(default)]
    excused: Option<Vec<NodeIndex>>,
    /// A node that another fault held before it had recovered.
    #[serde(default)]
    taken: Option<NodeIndex>,
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("recover within {} of the heal of `{fault}`", format_duration(within))
}

impl Recover {
    pub fn new(within: Duration, fault: usize, nodes: usize) -> Self {
        let within_ms = within.as_millis() as u64;
        Self { within_ms, fault, target: None, back_ms: vec![None; nodes], excused: None, taken: None }
    }

    pub fn heal_requested(&mut self, healed: usize, height: u64) {
        if self.fault == healed {
            self.target.get_or_insert(height);
        }
    }

    pub fn see(&mut self, fresh: &[Fresh], faults: &[FaultState], nodes: &Nodes) {
        let Some(target) = self.target else { return };
        self.see_held(faults, nodes);
        let since = faults[self.fault].heal_requested_at_ms.unwrap_or(u64::MAX);
        for block in fresh {
            if block.height > target && block.at_ms >= since {
                self.back_ms[block.node].get_or_insert(block.at_ms);
            }
        }
    }

    /// Notes the nodes of which no recovery can be expected.
    fn see_held(&mut self, faults: &[FaultState], nodes: &Nodes) {
        let Self { fault, back_ms, excused, taken, .. } = self;
        let by_another =
            |node: &NodeIndex| faults.iter().enumerate().any(|(n, other)| n != *fault && other.holds(*node));
        let mut held = (0..back_ms.len()).filter(|node| !nodes.list[*node].is_honest() || by_another(node));
        match excused {
            None => *excused = Some(held.collect()),
            Some(excused) => {
                let is_lost = |node: &NodeIndex| back_ms[*node].is_none() && !excused.contains(node);
                *taken = taken.or_else(|| held.find(is_lost));
            }
        }
    }

    /// The nodes of which a recovery is expected, and when each had recovered.
    fn expected(&self) -> impl Iterator<Item = (NodeIndex, Option<u64>)> {
        let excused = self.excused.as_deref().unwrap_or_default();
        self.back_ms.iter().copied().enumerate().filter(move |(node, _)| !excused.contains(node))
    }

    pub fn judge(&self, view: &View<'_>) -> Option<Ruling> {
        let fault = &view.faults[self.fault];
        let healed_ms = fault.healed_at_ms?;
        let deadline_ms = healed_ms.saturating_add(self.within_ms);
        if self.expected().next().is_none() {
            let detail = "other faults held every node: none could recover";
            return Some(Ruling::invalid(Reason::AllNodesHeld, detail));
        }
        if self.expected().all(|(_, at)| at.is_some_and(|at| at <= deadline_ms)) {
            // Met only once the links are seen open: before that, nothing shows that the heal took effect.
            fault.open_at_ms?;
            let slowest_ms =
                self.expected().filter_map(|(_, at)| at).max().map_or(0, |at| at.saturating_sub(healed_ms));
            let is_excused = self.excused.as_ref().is_some_and(|excused| !excused.is_empty());
            let nodes = if !view.nodes.list.iter().all(NodeState::is_honest) {
                "every honest node that no other fault held"
            } else if is_excused {
                "every node that no other fault held"
            } else {
                "every node"
            };
            return Some(Ruling::passed(
                format!("{nodes} finalized a new block {} after the heal", seconds(slowest_ms)),
                Some(slowest_ms),
            ));
        }
        let window = (healed_ms, deadline_ms);
        let late =
            self.expected().filter_map(|(node, at)| at.filter(|at| *at > deadline_ms).map(|at| (node, at)));
        if let Some((node, at_ms)) = late.max_by_key(|(_, at)| *at) {
            let after_ms = at_ms.saturating_sub(healed_ms);
            let detail = format!(
                "{} finalized a new block only {} after the heal",
                view.nodes.name(node),
                seconds(after_ms)
            );
            return Some(Ruling::missed(view, window, Reason::NotRecovered, detail, Some(after_ms)));
        }
        if let Some(node) = self.taken {
            let detail = format!("another fault held {} before it had recovered", view.nodes.name(node));
            return Some(Ruling::invalid(Reason::NodeHeldAgain, detail));
        }
        if view.now_ms < deadline_ms.saturating_add(REPORT_GRACE_MS) {
            return None;
        }
        let missing: Vec<usize> =
            self.expected().filter(|(_, at)| at.is_none()).map(|(node, _)| node).collect();
        let states = || missing.iter().map(|node| &view.nodes.list[*node]);
        if states().all(|node| node.up && !node.following) {
            let names: Vec<&str> = states().map(|node| node.name.as_str()).collect();
            let given_up = view.now_ms >= deadline_ms.saturating_add(UNWATCHED_MS) || view.at_end;
            return given_up.then(|| Ruling::unwatched(&names.join(", ")));
        }
        let names: Vec<String> = states()
            .map(|node| if node.up { node.name.clone() } else { format!("{} (not running)", node.name) })
            .collect();
        let within = seconds(self.within_ms);
        let detail = format!("no new final block within {within} of the heal on {}", names.join(", "));
        Some(Ruling::missed(view, window, Reason::NotRecovered, detail, None))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::faults::{CutFault, Effect, PlannedFault};

    /// A node that was cut off first fetches the blocks that the others finalized meanwhile.
    #[test]
    fn only_heights_above_those_before_the_heal_count_as_recovery() {
        let effect = Effect::Cut(CutFault { link_sets: Vec::new() });
        let plan = PlannedFault { id: "f".to_owned(), at_ms: 0, lasts_ms: 1_000, effect };
        let mut fault = FaultState::new(plan);
        fault.requested_at_ms = Some(1_000);
        fault.applied_at_ms = Some(1_000);
        fault.heal(2_000);
        let faults = [fault];
        let mut recover = Recover::new(Duration::from_secs(5), 0, 1);
        recover.heal_requested(0, 20);
        let nodes = Nodes::new(&["a", "b", "c"].map(String::from));
        recover.see(&[Fresh { node: 0, height: 20, at_ms: 2_100 }], &faults, &nodes);
        assert_eq!(recover.back_ms, [None], "catching up is not progress");
        recover.see(&[Fresh { node: 0, height: 21, at_ms: 1_900 }], &faults, &nodes);
        assert_eq!(recover.back_ms, [None], "a block from before the heal proves nothing");
        recover.see(&[Fresh { node: 0, height: 22, at_ms: 2_200 }], &faults, &nodes);
        recover.see(&[Fresh { node: 0, height: 23, at_ms: 2_300 }], &faults, &nodes);
        assert_eq!(recover.back_ms, [Some(2_200)], "the first one counts");
    }
}

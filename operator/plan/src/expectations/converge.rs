//! `converge`: `within` a fault's heal, the best branches of all nodes have one block above all before the heal.

use std::time::Duration;

use netsplit_spec::units::format_duration;
use serde::{Deserialize, Serialize};

use super::{Ruling, View};
use crate::experiment::{Branches, Reason, faults::FaultState, log::seconds};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Converge {
    within_ms: u64,
    fault: usize,
    /// The highest block before the heal.
    target: u64,
    seen: Branches,
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("converge within {} of the heal of `{fault}`", format_duration(within))
}

impl Converge {
    pub fn new(within: Duration, fault: usize) -> Self {
        Self { within_ms: within.as_millis() as u64, fault, target: 0, seen: Branches::default() }
    }

    pub fn watch(&mut self, branches: Branches, faults: &[FaultState]) {
        self.seen = branches;
        if faults[self.fault].healed_at_ms.is_none() {
            self.target = self.target.max(branches.top);
        }
    }

    pub fn judge(&self, view: &View<'_>) -> Option<Ruling> {
        let healed_ms = view.faults[self.fault].healed_at_ms?;
        let (after_ms, Branches { top, agreed, .. }) = (view.now_ms.saturating_sub(healed_ms), self.seen);
        let by_another =
            |node| view.faults.iter().enumerate().any(|(n, fault)| n != self.fault && fault.holds(node));
        let absent = view.nodes.unwatched(|node| by_another(node) || !view.nodes.list[node].is_honest());
        let agree = format!(
            "the nodes agree on block {agreed}, at depth {}, {} after the heal",
            top - agreed,
            seconds(after_ms)
        );
        if after_ms <= self.within_ms {
            return (absent.is_none() && agreed > self.target).then(|| Ruling::passed(agree, Some(after_ms)));
        }
        let detail = match absent {
            Some(node) if node.up => return Some(Ruling::unwatched(&node.name)),
            Some(node) => format!("{} does not run", node.name),
            None => format!("{agree}, and on none above {}", self.target),
        };
        Some(Ruling::missed(view, (healed_ms, view.now_ms), Reason::NotConverged, detail, None))
    }
}

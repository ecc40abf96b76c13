//! `converge`: `within` a fault's heal, the best branches of all nodes have one block above all before the heal.

use std::time::Duration;

use netsplit_spec::units::format_duration;
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::experiment::{Branches, Reason, evidence::Need, log::seconds, record::Record, span::Span};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Converge {
    within_ms: u64,
    fault: usize,
    /// The highest block before the heal.
    target: u64,
    seen: Branches,
    /// When other faults last held an honest node or cut it off: the limit counts from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    excused_ms: Option<u64>,
    /// They have kept all honest nodes from progress since the heal.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    are_all_excused: Option<bool>,
}

pub(super) fn text(within: Duration, fault: &str) -> String {
    format!("converge within {} of the heal of `{fault}`", format_duration(within))
}

impl Converge {
    pub fn new(within: Duration, fault: usize) -> Self {
        Self {
            within_ms: within.as_millis() as u64,
            fault,
            target: 0,
            seen: Branches::default(),
            excused_ms: None,
            are_all_excused: None,
        }
    }

    pub fn see(&mut self, record: &Record<'_>, branches: Branches) {
        self.seen = branches;
        if record.faults[self.fault].healed_at_ms.is_none() {
            self.target = self.target.max(branches.top);
            return;
        }
        let excused = record.excused(self.fault);
        if record.honest().any(|(node, _)| excused[node]) {
            self.excused_ms = Some(record.now_ms);
        }
        *self.are_all_excused.get_or_insert(true) &= record.honest().all(|(node, _)| excused[node]);
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let healed_ms = record.faults[self.fault].healed_at_ms?;
        if self.are_all_excused == Some(true) && record.now_ms > healed_ms + self.within_ms {
            let detail = "other faults held every node, or left no quorum: none could converge";
            return Some(Ruling::invalid(Reason::AllNodesHeld, detail));
        }
        if self.excused_ms == Some(record.now_ms) {
            return None;
        }
        let window = Span::new(self.excused_ms.unwrap_or(healed_ms), record.now_ms);
        let Branches { top, agreed, .. } = self.seen;
        let absent = record.honest().map(|(_, node)| node).find(|node| !node.is_watched());
        let since = if self.excused_ms.is_some() { "the other faults" } else { "the heal" };
        let agree = format!(
            "the nodes agree on block {agreed}, at depth {}, {} after {since}",
            top.saturating_sub(agreed),
            seconds(window.lasts_ms())
        );
        if window.lasts_ms() <= self.within_ms {
            let evidence = record.evidence(&[Need::Proof(self.fault), Need::Streams]).ok()?;
            let is_met = absent.is_none() && agreed > self.target;
            return is_met.then(|| Ruling::passed(evidence, agree, Some(window.lasts_ms())));
        }
        let detail = match absent {
            Some(node) if !node.is_known_down() => {
                return Some(Ruling::lacks(record.not_watched(&[node], window)));
            }
            Some(node) => format!("{} does not run", node.name),
            None if agreed > self.target => agree,
            None => format!("{agree}, and on none above {}", self.target),
        };
        Some(Ruling::overdue(record, window, Reason::NotConverged, detail))
    }
}

//! Decides which fault a stop counts against.

use std::{collections::BTreeSet, iter::once};

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::Progress;
use crate::{
    Effect, SuspensionFault,
    experiment::{
        FaultState,
        limits::{REPORT_GRACE_MS, TOGETHER_MS, UNUSUAL_SILENCE_MS},
        record::view::Record,
        span::Span,
    },
};

/// What the other nodes were doing when a node's standstill became a stop.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Surroundings {
    pub has_chain_stopped: bool,
    /// The faults that cannot explain the stop.
    harmless_faults: BTreeSet<usize>,
    /// The faults that should not cause such a stop. One that is the only excuse makes the result Invalid.
    unlikely_faults: BTreeSet<usize>,
}

/// The part of a stop that no other fault explains.
pub(super) struct Blame {
    /// The faults that were healed last before the stop.
    pub faults: Vec<usize>,
    /// The time from which another fault may explain the stop.
    pub until_ms: u64,
}

impl Surroundings {
    pub fn of(record: &Record<'_>, node: NodeIndex, still: Span, all: &[Progress]) -> Self {
        let nodes = &record.nodes.list;
        let goes_on = |other: &NodeIndex| {
            nodes[*other].height > nodes[node].height
                && all[*other].since_ms > Some(still.from_ms.midpoint(still.to_ms))
        };
        let advancing: BTreeSet<NodeIndex> = (0..nodes.len()).filter(goes_on).collect();
        let unusual_ms = record.fresh_ms();
        let has_kept_pace = |other: &NodeIndex| {
            all[*other].slow_until_ms <= Some(still.from_ms + unusual_ms)
                && all[*other].since_ms >= still.to_ms.checked_sub(unusual_ms)
        };
        let is_harmless = |fault: &FaultState| {
            let own: BTreeSet<NodeIndex> = fault.plan.effect.touched().collect();
            // A node that has followed the chain while these nodes were down does not depend on them.
            if fault.process().is_some_and(SuspensionFault::ends_processes)
                && fault.proven_at_ms().is_some_and(|at_ms| at_ms + REPORT_GRACE_MS < still.from_ms)
                && !fault.was_healed_by(still.from_ms)
            {
                return !own.contains(&node) && !advancing.is_subset(&own);
            }
            // The node may have lost its only peer, and be slow to connect again.
            let may_disconnect = fault.process().is_some() || fault.plan.effect.cut().is_some();
            fault.requested_at_ms.is_some()
                && (!may_disconnect || fault.was_healed_by(still.from_ms))
                && own.is_subset(&advancing)
                && own.iter().all(has_kept_pace)
                && own.len() < advancing.len()
        };
        // A wrong clock can stop its own node for any length of time, and with it those that need that node.
        let is_unlikely = |fault: &FaultState| match &fault.plan.effect {
            effect @ Effect::Clock(_) => effect.touched().all(|own| advancing.contains(&own)),
            _ => fault.is_too_mild_for(still.lasts_ms()),
        };
        let faults = 0..record.faults.len();
        Self {
            has_chain_stopped: advancing.is_empty(),
            harmless_faults: faults.clone().filter(|n| is_harmless(&record.faults[*n])).collect(),
            unlikely_faults: faults.filter(|n| is_unlikely(&record.faults[*n])).collect(),
        }
    }

    /// Returns the blame if every fault that may have caused the stop excuses it.
    pub fn certain_blame(&self, record: &Record<'_>, still: Span) -> Blame {
        Blame::of(record, still, &self.harmless_faults)
    }

    /// Returns the blame if the unlikely causes are no excuse.
    pub fn likely_blame(&self, record: &Record<'_>, still: Span) -> Blame {
        Blame::of(record, still, &(&self.harmless_faults | &self.unlikely_faults))
    }

    /// Returns the unlikely cause that keeps this stop from certainly counting against `fault`.
    pub fn unlikely_excuse(&self, record: &Record<'_>, fault: usize, still: Span) -> Option<usize> {
        let excuses = |other: &usize| {
            let other = &record.faults[*other];
            other.requested_at_ms.is_some_and(|at_ms| at_ms < still.to_ms)
                && !(other.was_healed_by(still.from_ms) && record.faults[fault].is_last_of(once(other)))
        };
        self.unlikely_faults.difference(&self.harmless_faults).copied().find(excuses)
    }
}

impl Blame {
    fn of(record: &Record<'_>, still: Span, innocent: &BTreeSet<usize>) -> Self {
        let all = || record.faults.iter().enumerate();
        let suspects = all().filter(|(n, _)| !innocent.contains(n)).map(|(_, fault)| fault);
        let (earlier, later): (Vec<_>, Vec<_>) =
            suspects.partition(|fault| fault.was_healed_by(still.from_ms));
        // A halt stops the chain some time before its fault is requested.
        let starts = later.iter().filter_map(|fault| {
            fault.requested_at_ms.map(|at_ms| if fault.halt.is_some() { 0 } else { at_ms })
        });
        let last = all()
            .filter(|(_, own)| own.was_healed_by(still.from_ms) && own.is_last_of(earlier.iter().copied()));
        Self { faults: last.map(|(n, _)| n).collect(), until_ms: starts.fold(still.to_ms, u64::min) }
    }
}

impl Record<'_> {
    /// Returns whether the whole chain seems to have stopped, and that would count against this fault. The default
    /// `settle` is much shorter than a stop, but a healthy chain only has to show its next block.
    pub fn may_have_stopped_after(&self, fault: usize) -> bool {
        let unusual_ms = self.silence_ms(4).max(UNUSUAL_SILENCE_MS);
        let Some(since_ms) = self.nodes.advanced_at_ms().filter(|at_ms| self.now_ms > at_ms + unusual_ms)
        else {
            return false;
        };
        let suspects = self.faults.iter().filter(|other| {
            other.applied_at_ms <= Some(since_ms + self.quiet_ms()) && !other.is_too_mild_for(self.stop_ms())
        });
        self.faults[fault].is_last_of(suspects) && !self.honest().any(|(_, node)| node.is_known_down())
    }
}

impl FaultState {
    fn was_healed_by(&self, at_ms: u64) -> bool {
        self.healed_at_ms.is_some_and(|heal_ms| heal_ms <= at_ms)
    }

    /// Returns whether none of these faults ended clearly after this one.
    fn is_last_of<'a>(&self, mut others: impl Iterator<Item = &'a Self>) -> bool {
        others.all(|other| {
            let have_ended_together = other.requested_at_ms < self.heal_requested_at_ms
                && other.heal_requested_at_ms < self.heal_requested_at_ms.map(|at_ms| at_ms + TOGETHER_MS);
            other.healed_at_ms <= self.healed_at_ms || have_ended_together
        })
    }
}

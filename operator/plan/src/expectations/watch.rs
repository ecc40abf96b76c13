//! The second half of the rule for time limits: an overload can make a chain late, but cannot stop it
//! permanently.
//!
//! When an overload explains a [`Delay`] that is still going on, the run keeps watching. The miss is Invalid
//! if the chain recovers, or if its nodes could not work. Otherwise it is Failed. It never becomes a pass.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{
    CpuWait, Observed, Problem, Reason,
    limits::watch_ms,
    log::seconds,
    record::{faults::history::Condition, view::Record},
};

/// A miss that an overload explains so far, and that still goes on.
pub(super) struct OpenMiss {
    pub delay: Delay,
    pub miss: Problem,
    pub overload: Problem,
}

impl OpenMiss {
    fn excused(&self) -> Problem {
        self.miss.clone().with_excuse(Some(self.overload.clone()))
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Watch {
    /// The result if the chain recovers, or if the run ends first.
    excused: Problem,
    missed_at_ms: u64,
    length_ms: u64,
    /// How long the awaited nodes have been observed while no fault affected them.
    elapsed_ms: u64,
    awaited: Vec<NodeIndex>,
    conditions: BTreeMap<NodeIndex, Conditions>,
    is_announced: bool,
}

/// The conditions under which one node ran during the elapsed time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Conditions {
    cpu: CpuWait,
    unanswered_ms: u64,
}

impl Watch {
    fn new(open: &OpenMiss) -> Self {
        Self {
            excused: open.excused(),
            missed_at_ms: open.delay.window.to_ms,
            length_ms: watch_ms(open.delay.limit_ms),
            elapsed_ms: 0,
            awaited: Vec::new(),
            conditions: BTreeMap::new(),
            is_announced: false,
        }
    }

    /// Applies an expectation's watch to its latest ruling, and begins one if that ruling is open.
    ///
    /// The run has to keep watching while the returned ruling [is open](Ruling::is_open).
    pub fn review(slot: &mut Option<Self>, ruling: Ruling, record: &Record<'_>) -> Ruling {
        // The chain recovered from the watched miss, so this later miss is judged on its own.
        if slot.as_ref().is_some_and(|watch| ruling.began_after(watch.missed_at_ms)) {
            *slot = None;
        }
        let Some(open) = ruling.open_miss() else {
            return match slot {
                None => ruling,
                Some(watch) if ruling.is_met() => watch.excused(),
                Some(watch) => ruling.missed_at(watch.missed_at_ms),
            };
        };
        let watch = slot.get_or_insert_with(|| Self::new(open));
        watch.excused = open.excused();
        watch.awaited.clone_from(&open.delay.awaited);
        let ruling = if watch.elapsed_ms < watch.length_ms { ruling } else { watch.conclude(open, record) };
        ruling.missed_at(watch.missed_at_ms)
    }

    pub fn excused(&self) -> Ruling {
        Ruling::invalid_because(self.excused.clone()).missed_at(self.missed_at_ms)
    }

    /// Records one step. `step_ms` is the observed time since the last step.
    pub fn see(&mut self, record: &Record<'_>, observed: &Observed, step_ms: u64) {
        if self.awaited.iter().any(|node| record.history.is(*node, Condition::Affected)) {
            // The nodes get the whole time after that fault, to recover from it too.
            self.elapsed_ms = 0;
            self.conditions.clear();
            return;
        }
        self.elapsed_ms += step_ms;
        for (index, node) in record.honest() {
            let seen = observed.node(index, &node.name);
            let conditions = self.conditions.entry(index).or_default();
            if !node.is_watched() || seen.is_none_or(|seen| seen.is_mute) {
                conditions.unanswered_ms += step_ms;
            }
            conditions.cpu += seen.map_or_default(|seen| seen.cpu_wait);
        }
    }

    /// Describes the watch at the first call, and returns `None` afterwards.
    pub fn announce(&mut self) -> Option<String> {
        let is_host = self.excused.reason == Reason::HostOverloaded;
        let cause = if is_host { "on a busy host" } else { "while a node was slow to answer" };
        let length = seconds(self.length_ms);
        (!std::mem::replace(&mut self.is_announced, true))
            .then(|| format!("missed {cause}; watching for {length} to see whether the chain recovers"))
    }

    /// Returns the ruling for a chain that has not recovered by the end of the watch.
    fn conclude(&self, open: &OpenMiss, record: &Record<'_>) -> Ruling {
        let elapsed = seconds(self.elapsed_ms);
        let mut running = self.awaited.iter().filter(|node| !record.nodes.list[**node].is_known_down());
        let hindrance = running.find_map(|node| self.hindrance(*node, record));
        let hindrance = hindrance.or_else(|| open.delay.hindrance.map(str::to_owned));
        if let Some(hindrance) = hindrance {
            let watched =
                |text: &str| format!("{text}; netsplit watched for {elapsed} more, but {hindrance}");
            return Ruling::invalid_because(self.excused.clone().reworded(watched));
        }
        let text = format!(
            "{}; the host was busy, but the expectation was still not met after {elapsed} more, although the late nodes answered and were not starved",
            open.miss.text
        );
        Ruling::failed(Problem { text, ..open.miss.clone() })
    }

    /// Returns the reason, if any, why the node may have been unable to work during the watch.
    fn hindrance(&self, node: NodeIndex, record: &Record<'_>) -> Option<String> {
        let name = record.nodes.name(node);
        let Conditions { cpu, unanswered_ms } = self.conditions.get(&node).copied().unwrap_or_default();
        if 2 * unanswered_ms > self.elapsed_ms {
            Some(format!("{name} did not answer for {}", seconds(unanswered_ms)))
        } else if 2 * cpu.measured_ms < self.elapsed_ms {
            Some(format!("it cannot measure whether {name} was starved"))
        } else if cpu.is_starved() {
            Some(format!("{name} was starved: it waited for a processor {} % of that time", cpu.percent()))
        } else {
            None
        }
    }
}

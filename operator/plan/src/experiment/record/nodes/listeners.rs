//! Follows the answers of the nodes' seccomp listeners.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use crate::experiment::{
    FaultState, Phase, PowerLoss, Problem, Reason, TimelineKind,
    limits::{LISTENER_LOST_MS, LISTENER_SILENT_MS},
    log::{Log, seconds},
    record::{Recorded, faults::history::Condition, step::Step},
};

/// The maximum number of problems that a verdict names.
const MAX_PROBLEMS: usize = 8;

/// What the nodes' listeners have reported. All lists are empty if the testnet has no `interpose`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenersObserved {
    /// The listener of each node, by the node's index, or `None` while its evidence cannot be read.
    pub nodes: Vec<Option<ListenerObserved>>,
    /// The reasons why the run is Invalid. They may be reported again.
    pub problems: Vec<Problem>,
    /// The run's power losses since the last step.
    pub power_losses: Vec<PowerLoss>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListenerObserved {
    /// An id that changes when a listener is lost and replaced.
    pub instance: u64,
    /// A count that changes each time that the listener has answered.
    pub checks: u64,
    /// Whether no process depends on the listener, so that it does not have to answer.
    pub is_unused: bool,
    pub power_losses: u32,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Listeners {
    nodes: Vec<Listener>,
    pub problems: Vec<Problem>,
    /// The first time that a listener was silent for [`LISTENER_SILENT_MS`] while its node was running.
    pub silence: Option<Problem>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Listener {
    last: Option<ListenerObserved>,
    /// The observed time since its last answer.
    silent_ms: u64,
    /// The part of that time in which its evidence could be read, and no fault kept its node down.
    blocking_ms: u64,
    checks_since_ending: u32,
    /// Its count of power losses when no `powerOff` was last in force on its node.
    earlier_power_losses: u32,
}

impl Listener {
    /// Records one step, and says how the listener was lost if it was.
    fn see(&mut self, seen: Option<ListenerObserved>, watched_ms: u64, is_needed: bool) -> Option<String> {
        let last = self.last;
        self.last = seen.or(last);
        if self.last.is_some_and(|now| now.is_unused || last.is_none_or(|last| last.checks != now.checks)) {
            self.silent_ms = 0;
            self.blocking_ms = 0;
            self.checks_since_ending += 1;
        } else {
            self.silent_ms += watched_ms;
            self.blocking_ms += if is_needed && seen.is_some() { watched_ms } else { 0 };
        }
        if last.zip(seen).is_some_and(|(last, seen)| last.instance != seen.instance) {
            return Some("has exited, and was replaced".to_owned());
        }
        (self.silent_ms > LISTENER_LOST_MS)
            .then(|| format!("has not answered for {}", seconds(LISTENER_LOST_MS)))
    }
}

impl Listeners {
    pub fn has_problem(&self) -> bool {
        !self.problems.is_empty()
    }

    /// Returns how often each listener has answered since the run began to end.
    pub fn checks_since_ending(&self) -> impl Iterator<Item = u32> {
        self.nodes.iter().map(|listener| listener.checks_since_ending)
    }

    fn add(&mut self, log: &mut Log, problem: Problem) {
        if self.problems.len() < MAX_PROBLEMS && !self.problems.contains(&problem) {
            log.note(TimelineKind::Note, problem.text.as_str());
            self.problems.push(problem);
        }
    }
}

impl Recorded {
    pub(crate) fn see_listeners(&mut self, log: &mut Log, step: &Step<'_>) {
        let observed = &step.observed.listeners;
        if observed.nodes.is_empty() {
            return;
        }
        for loss in &observed.power_losses {
            self.power_losses.add(log, loss);
        }
        for problem in &observed.problems {
            self.listeners.add(log, problem.clone());
        }
        self.listeners.nodes.resize(self.nodes.list.len(), Listener::default());
        let counts = self.depends_on_listeners();
        let watched_ms = if counts { step.watched_ms } else { 0 };
        for (index, (node, seen)) in self.nodes.list.iter().zip(&observed.nodes).enumerate() {
            let listener = &mut self.listeners.nodes[index];
            let is_needed = node.up && !self.history.is(index, Condition::Down);
            let loss = listener.see(*seen, watched_ms, is_needed).filter(|_| counts);
            if !step.is_ending {
                listener.checks_since_ending = 0;
            }
            if let Some(seen) = seen
                && !self
                    .faults
                    .iter()
                    .any(|fault| fault.plan.effect.is_power_off() && fault.suspends_now(index))
            {
                listener.earlier_power_losses = seen.power_losses;
            }
            let problem = |what: &str| {
                Problem::new(
                    Reason::ListenerLost,
                    format!("{}: netsplit's seccomp listener {what}", node.name),
                )
                .on_nodes([&node.name])
            };
            if listener.blocking_ms > LISTENER_SILENT_MS && self.listeners.silence.is_none() {
                let silent = seconds(LISTENER_SILENT_MS);
                let at = seconds(log.now_ms.saturating_sub(self.started_ms));
                let what = format!("had not answered for {silent} at {at}, which may have blocked the node");
                self.listeners.silence = Some(problem(&what));
            }
            if let Some(what) = loss {
                self.listeners.add(log, problem(&what));
            }
        }
    }

    /// Returns whether a lost listener matters. Pods may be replaced before the baseline, and under a manual fault.
    pub fn depends_on_listeners(&self) -> bool {
        self.phase != Phase::Pending && !self.is_manual
    }

    /// Returns how many power losses each node of this active fault had had before it. An operator that takes over
    /// needs these counts to prove a `powerOff`.
    pub fn earlier_power_losses(&self, fault: &FaultState) -> BTreeMap<String, u32> {
        let count = |node: &NodeIndex| {
            let listener = self.listeners.nodes.get(*node).filter(|listener| listener.last.is_some())?;
            Some((self.nodes.name(*node).to_owned(), listener.earlier_power_losses))
        };
        fault.plan.effect.kind().nodes().iter().filter_map(count).collect()
    }
}

//! Keeps a verdict from blaming a node for what its seccomp listener has done.
//!
//! An intercepted call waits for the listener, so a stopped listener looks like a hanging node, and a dead one
//! like a crash. No verdict is therefore given before each listener has answered once more.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{
    FaultState, Phase, PowerLoss, Problem, Reason, State, TimelineKind,
    history::Condition,
    limits::{LISTENER_LOST_MS, LISTENER_SILENT_MS},
    log::{Log, seconds},
    outcome::Ending,
    proven_misses::unnoticed_ms,
};

/// How many new checks of each listener a verdict waits for. The first may have begun before the run ended.
const FINAL_CHECKS: u32 = 2;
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
pub(super) struct Listeners {
    nodes: Vec<Listener>,
    problems: Vec<Problem>,
    /// The first time that a listener was silent for [`LISTENER_SILENT_MS`] while its node was running.
    silence: Option<Problem>,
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

    fn add(&mut self, log: &mut Log, problem: Problem) {
        if self.problems.len() < MAX_PROBLEMS && !self.problems.contains(&problem) {
            log.note(TimelineKind::Note, problem.text.as_str());
            self.problems.push(problem);
        }
    }

    /// Returns the problems that make a run with this ending Invalid.
    pub fn problems_for(&self, ending: &Ending) -> &[Problem] {
        let may_be_delay = ending.phase() == Phase::Failed && !ending.problems().any(is_about_data);
        if may_be_delay && !self.has_problem() { self.silence.as_slice() } else { &self.problems }
    }
}

/// Returns whether a failure is one that no delay of a node can excuse.
fn is_about_data(problem: &Problem) -> bool {
    matches!(
        problem.reason,
        Reason::Fork
            | Reason::StatesDiffer
            | Reason::FinalBlocksLost
            | Reason::Misbehaviour
            | Reason::TransactionLost
            | Reason::TransactionRepeated
    )
}

impl State {
    pub(super) fn see_listeners(&mut self, log: &mut Log, watched_ms: u64, observed: &ListenersObserved) {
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
        let watched_ms = if counts { watched_ms } else { 0 };
        for (index, (node, seen)) in self.nodes.list.iter().zip(&observed.nodes).enumerate() {
            let listener = &mut self.listeners.nodes[index];
            let is_needed = node.up && !self.history.is(index, Condition::Down);
            let loss = listener.see(*seen, watched_ms, is_needed).filter(|_| counts);
            if self.ending.is_none() {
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
    fn depends_on_listeners(&self) -> bool {
        self.phase != Phase::Pending && !self.is_manual
    }

    /// Returns whether the run has ended, but a listener may still turn out to be the cause.
    pub(super) fn awaits_listeners(&self) -> bool {
        let Some(ending) = &self.ending else { return false };
        let blames_machine = ending.phase() == Phase::Invalid
            && ending.problems().any(|problem| unnoticed_ms(&problem.reason).is_some());
        let is_settled = ending.phase() == Phase::Aborted || blames_machine || self.listeners.has_problem();
        self.depends_on_listeners()
            && !is_settled
            && self.listeners.nodes.iter().any(|listener| listener.checks_since_ending < FINAL_CHECKS)
    }

    /// Returns what is known about a node's failure, if the run is about to fail and the node has exited or is
    /// named in a reason. The caller searches the text for effects of the interception, such as `EINTR`.
    pub fn failure_of(&self, node: NodeIndex) -> Option<String> {
        let ending = self.ending.as_ref().filter(|ending| ending.phase() == Phase::Failed)?;
        let node = self.nodes.list.get(node)?;
        let own = ending.problems().filter(|problem| problem.facts.nodes.contains(&node.name));
        let process = node.exit.iter().filter_map(|exit| exit.process.as_ref());
        let output = process.flat_map(|process| process.lines.iter().chain(&process.panic));
        let lines: Vec<&str> = own.map(|problem| &problem.text).chain(output).map(String::as_str).collect();
        (node.exit.is_some() || !lines.is_empty()).then(|| lines.join("\n"))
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

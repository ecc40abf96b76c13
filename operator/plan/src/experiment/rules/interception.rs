//! Decides when a verdict has to wait for the nodes' listeners, and when it blames them.
//!
//! An intercepted call waits for the listener, so a stopped listener looks like a hanging node, and a dead one
//! like a crash. No verdict is therefore given before each listener has answered once more.

use netsplit_spec::NodeIndex;

use super::{outcome::Ending, soundness::unnoticed_ms};
use crate::experiment::{Phase, Problem, Reason, record::view::Record};

/// How many new checks of each listener a verdict waits for. The first may have begun before the run ended.
const FINAL_CHECKS: u32 = 2;

/// Returns the problems of listeners that make a run with this ending Invalid.
pub fn interceptions<'a>(record: &'a Record<'_>, ending: &Ending) -> &'a [Problem] {
    let listeners = &record.listeners;
    let may_be_delay = ending.phase() == Phase::Failed && !ending.problems().any(is_about_data);
    if may_be_delay && !listeners.has_problem() { listeners.silence.as_slice() } else { &listeners.problems }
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

/// Returns whether the run has ended, but a listener may still turn out to be the cause.
pub fn awaits_listeners(record: &Record<'_>, ending: &Ending) -> bool {
    let blames_machine = ending.phase() == Phase::Invalid
        && ending.problems().any(|problem| unnoticed_ms(&problem.reason).is_some());
    let is_settled = ending.phase() == Phase::Aborted || blames_machine || record.listeners.has_problem();
    record.depends_on_listeners()
        && !is_settled
        && record.listeners.checks_since_ending().any(|checks| checks < FINAL_CHECKS)
}

/// See [`State::failure_of`](crate::experiment::State::failure_of).
pub fn failure_of(record: &Record<'_>, ending: &Ending, node: NodeIndex) -> Option<String> {
    let node = record.nodes.list.get(node).filter(|_| ending.phase() == Phase::Failed)?;
    let own = ending.problems().filter(|problem| problem.facts.nodes.contains(&node.name));
    let process = node.exit.iter().filter_map(|exit| exit.process.as_ref());
    let output = process.flat_map(|process| process.lines.iter().chain(&process.panic));
    let lines: Vec<&str> = own.map(|problem| &problem.text).chain(output).map(String::as_str).collect();
    (node.exit.is_some() || !lines.is_empty()).then(|| lines.join("\n"))
}

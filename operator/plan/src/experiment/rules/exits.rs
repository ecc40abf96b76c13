//! Decides which exits of nodes count against a run.

use crate::experiment::{
    ExitEvent, ExitMoment, ExitObserved, ExitStatus, Facts, NodeExit, Observed, Phase, Problem, Reason,
    limits::EXIT_GRACE_MS,
    record::{
        faults::history::Condition,
        nodes::{NodeState, lifecycle::Exit},
        view::Record,
    },
    span::Span,
};

/// Returns the exits, the lost blocks or the transaction that fail the run. The list is empty while the machine may
/// still turn out to be the cause of an exit.
pub fn failures_of_nodes(record: &Record<'_>) -> Option<Vec<Problem>> {
    if let Some(first_ms) = exits(record).map(|(_, exit)| exit.at_ms).min() {
        let exits = exits(record).filter(|_| record.now_ms >= first_ms + EXIT_GRACE_MS);
        return Some(exits.map(|(node, exit)| exit_problem(record, node, exit)).collect());
    }
    let loss = || record.lost_blocks.failure.clone().filter(|_| !record.is_manual);
    let fall = record.falls.problem(record);
    let others = || record.final_audit.loss.clone().or_else(|| record.wrong_success.clone());
    fall.or_else(loss).or_else(others).map(|problem| vec![problem])
}

/// Returns the nodes whose exits and crashes fail the run.
fn nodes_that_must_not_exit<'a>(record: &'a Record<'_>) -> impl Iterator<Item = &'a NodeState> {
    let counts = !record.allow_exits && !record.is_manual;
    let has_begun =
        |node: &NodeState| record.phase != Phase::Pending || record.has_crashed_first_start(&node.name);
    record.nodes.list.iter().filter(move |node| counts && node.is_honest() && has_begun(node))
}

/// Returns the exits that fail the run.
pub fn exits<'a>(record: &'a Record<'_>) -> impl Iterator<Item = (&'a NodeState, &'a Exit)> {
    nodes_that_must_not_exit(record).filter_map(|node| Some((node, node.exit.as_ref()?)))
}

/// Returns a problem for a shutdown that would have failed the run if a panic message had been found in
/// its output.
pub fn possible_crash(record: &Record<'_>) -> Option<Problem> {
    let counts = |event: &&ExitEvent| {
        event.at_ms > record.nodes.exits_forgotten_at_ms
            && !had_failing_disk(record, event)
            && nodes_that_must_not_exit(record).any(|node| node.name == event.node)
    };
    let event =
        record.nodes.exits.events().iter().filter(|event| event.exit.may_have_crashed).find(counts)?;
    let doubt = match &event.exit.panic {
        Some(message) => format!(
            "it is not known how the process that logged this would have ended: {message}. Let no fault or script kill the \
             node during its shutdown, and start it with `exec` if `ptrace` is forbidden"
        ),
        None if event.exit.out_of_memory_bytes.is_some() => "the kernel has killed a process for lack of memory at that time: \
                                             give the node or its machine more memory"
            .to_owned(),
        None => "its output does not show whether it has panicked. Lines may have been changed, lost or repeated, \
                 there were too many to search, a fault or a script killed it, or `ptrace` was refused: let the \
                 node write its output directly \
                 and start it with `exec`, or raise the Chain's `gracePeriod` if it or a relay is slow"
            .to_owned(),
    };
    let text = format!(
        "{} may have crashed in its shutdown: {} {}, and {doubt}",
        event.node,
        event.exit.name(),
        event.exit.status
    );
    let is_killed = event.exit.out_of_memory_bytes.is_some();
    let reason = if is_killed { Reason::HostOutOfMemory } else { Reason::LogNotWhole };
    let mut problem = Problem::new(reason, text).on_nodes([&event.node]);
    problem.facts.process = Some(event.exit.process.clone());
    Some(problem)
}

fn had_failing_disk(record: &Record<'_>, exit: &ExitEvent) -> bool {
    let node = record.nodes.list.iter().position(|node| node.name == exit.node);
    node.is_some_and(|node| record.history.was(node, Condition::FailingDisk, Span::at(exit.at_ms)))
}

pub fn exit_problem(record: &Record<'_>, node: &NodeState, exit: &Exit) -> Problem {
    let moment = if exit.is_in_shutdown {
        ExitMoment::InShutdown
    } else if record.is_after_power_loss(&node.name, exit.at_ms) {
        ExitMoment::AfterPowerLoss
    } else {
        ExitMoment::DuringRun
    };
    let process = exit.process.as_ref();
    let facts = Box::new(Facts {
        nodes: vec![node.name.clone()],
        process: process.map(|process| process.process.clone()),
        message: process.and_then(|process| process.message().map(str::to_owned)),
        exit: Some(NodeExit {
            status: exit.how.clone(),
            moment,
            at_start: exit.is_at_start,
            at_ms: Some(exit.at_ms.saturating_sub(record.started_ms)),
            child_of: process.and_then(|process| process.child_of.clone()),
            kubelet_reason: None,
        }),
        ..Facts::default()
    });
    let text = facts.describe_exit().unwrap_or_default();
    Problem { facts, ..Problem::new(Reason::NodeExited, text) }
}

/// Describes a node that has exited and that only a user would start again, so that waiting is of no use.
pub fn exit_before_the_run(record: &Record<'_>, observed: &Observed) -> Option<Problem> {
    let is_long_ago = |since_ms: u64| record.now_ms > since_ms + EXIT_GRACE_MS;
    let stays_down = |node: &&NodeState| {
        node.stays_down_since_ms.is_some_and(is_long_ago) && !record.has_crashed_first_start(&node.name)
    };
    let name = &record.nodes.list.iter().find(stays_down)?.name;
    let seen = observed.nodes.iter().find(|seen| seen.name == *name)?;
    let describe = |status: &ExitStatus| {
        ExitObserved::cause_of(status, &seen.exits).map_or_else(|| status.to_string(), ToString::to_string)
    };
    let how = seen.ending.as_ref().map_or_else(|| "for an unknown reason".to_owned(), describe);
    let text = format!("{name} has exited before the run ({how}): `netsplit restart {name}` starts it");
    Some(Problem::new(Reason::NodeNotReady, text).on_nodes([name]))
}

/// Returns a problem for each shutdown that was not graceful.
pub fn overdue_shutdowns(record: &Record<'_>) -> Vec<Problem> {
    record.nodes.list.iter().filter(|_| !record.is_manual).filter_map(NodeState::overdue_shutdown).collect()
}

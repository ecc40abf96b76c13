//! `agreement`: no two nodes have different final blocks at one height, ever.

use super::{Sides, ruling::Ruling};
use crate::experiment::{
    Problem, Reason,
    record::{chain::agreement::Conflict, nodes::Nodes, view::Record},
    rules::evidence::Need,
};

pub(super) fn judge(record: &Record<'_>) -> Option<Ruling> {
    if let Some(conflict) = record.agreement.conflict() {
        return Some(Ruling::failed(fork(conflict, record)));
    }
    if let Some(problem) = record.final_audit.mismatch.as_ref().filter(|it| it.reason == Reason::Fork) {
        return Some(Ruling::failed(problem.clone()));
    }
    if !record.at_end {
        return None;
    }
    let uncompared = record.agreement.uncompared();
    let compared = record.agreement.compared();
    Some(if uncompared > 0 {
        Ruling::invalid(Reason::BlocksNotCompared, format!("{uncompared} blocks could not be compared"))
    } else if compared == 0 {
        Ruling::invalid(Reason::BlocksNotCompared, "no two honest nodes reported a block of one height")
    } else {
        let mut detail = format!("{compared} blocks compared, to height {}", record.nodes.height);
        detail.push_str(&record.not_compared());
        Ruling::passed_with(record, &[Need::Blocks], detail, None)
    })
}

fn fork_text(conflict: &Conflict, nodes: &Nodes) -> String {
    let Sides { first, second, one, other } = Sides::of(conflict, nodes);
    let height = conflict.height;
    if first == second {
        format!("at height {height} {one} was final, and then {second} finalized {other}")
    } else {
        format!("at height {height} {first} finalized {one}, and {second} finalized {other}")
    }
}

/// Returns the problem for a fork, with its sides, the last common block, and the faults.
pub(crate) fn fork(conflict: &Conflict, record: &Record<'_>) -> Problem {
    let Conflict { height, nodes: (first, second), is_next, .. } = conflict;
    let problem = Problem::new(Reason::Fork, fork_text(conflict, &record.nodes));
    let mut problem = with_sides(problem.on_nodes(record.nodes.names([*first, *second])), conflict, record);
    if *is_next && first != second && record.nodes.list[*first].has_reported(height - 1) {
        problem = problem.reworded(|text| format!("{text}; their last common block is {}", height - 1));
    }
    problem.reworded(|text| format!("{text}; {}", record.faults_so_far()))
}

/// Adds the nodes on each side of a conflict to its problem, if more than two have reported its height.
pub(super) fn with_sides(problem: Problem, conflict: &Conflict, record: &Record<'_>) -> Problem {
    let Conflict { height, nodes: (first, second), dissenters, is_next, .. } = conflict;
    let dissents = |node: &usize| node == second || dissenters.contains(node);
    let reporting = record.honest().filter(|(_, node)| node.has_reported(*height)).map(|(index, _)| index);
    let (others, agreeing): (Vec<usize>, Vec<usize>) = reporting.partition(dissents);
    // Only streams that are compared block by block show the side of each node.
    if !*is_next || first == second || others.len() + agreeing.len() <= 2 {
        return problem;
    }
    let sides =
        format!("{} against {}", record.nodes.with_chains(&agreeing), record.nodes.with_chains(&others));
    let names = record.nodes.names(agreeing.into_iter().chain(others));
    problem.reworded(|text| format!("{text}; so far {sides}")).on_nodes(names)
}

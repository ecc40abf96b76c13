//! `agreement`: no two nodes have different final blocks at one height, ever.

use super::{Sides, ruling::Ruling};
use crate::experiment::{Reason, agreement::Conflict, evidence::Need, nodes::Nodes, record::Record};

pub(super) fn judge(record: &Record<'_>) -> Option<Ruling> {
    if let Some(conflict) = record.agreement.conflict() {
        return Some(Ruling::failed(
            Reason::Fork,
            format!("{}{}", fork_text(conflict, record.nodes), fork_context(conflict, record)),
        ));
    }
    if let Some(problem) = record.final_audit.mismatch.as_ref().filter(|it| it.reason == Reason::Fork) {
        return Some(Ruling::failed(Reason::Fork, problem.text.clone()));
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
        detail.extend(record.final_audit.unread_results.as_ref().map(|unread| format!("; {unread}")));
        Ruling::passed_with(record, &[Need::Blocks], detail, None)
    })
}

pub(crate) fn fork_text(conflict: &Conflict, nodes: &Nodes) -> String {
    let Sides { first, second, one, other } = Sides::of(conflict, nodes);
    let height = conflict.height;
    if first == second {
        format!("at height {height} {one} was final, and then {second} finalized {other}")
    } else {
        format!("at height {height} {first} finalized {one}, and {second} finalized {other}")
    }
}

/// Describes the sides of a fork, the last common block, and the faults. The text is meant to follow
/// [`fork_text`].
pub(crate) fn fork_context(conflict: &Conflict, record: &Record<'_>) -> String {
    let Conflict { height, nodes: (first, second), is_next, .. } = conflict;
    let mut parts = vec![String::new()];
    parts.extend(sides_so_far(conflict, record));
    if *is_next && first != second && record.nodes.list[*first].has_reported(height - 1) {
        parts.push(format!("their last common block is {}", height - 1));
    }
    parts.push(record.faults_so_far());
    parts.join("; ")
}

/// Lists the nodes on each side of a conflict, if more than two have reported its height.
pub(super) fn sides_so_far(conflict: &Conflict, record: &Record<'_>) -> Option<String> {
    let Conflict { height, nodes: (first, second), dissenters, is_next, .. } = conflict;
    let dissents = |node: &usize| node == second || dissenters.contains(node);
    let reporting = record.honest().filter(|(_, node)| node.has_reported(*height)).map(|(index, _)| index);
    let (others, agreeing): (Vec<usize>, Vec<usize>) = reporting.partition(dissents);
    // Only streams that are compared block by block show the side of each node.
    (*is_next && first != second && others.len() + agreeing.len() > 2).then(|| {
        format!(
            "so far {} against {}",
            record.nodes.with_chains(&agreeing),
            record.nodes.with_chains(&others)
        )
    })
}

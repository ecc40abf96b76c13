//! `agreement`: no two nodes have different final blocks at one height, ever.

use super::{Sides, ruling::Ruling};
use crate::experiment::{Reason, agreement::Conflict, evidence::Need, nodes::Nodes, record::Record};

pub(super) fn judge(record: &Record<'_>) -> Option<Ruling> {
    if let Some(conflict) = record.agreement.conflict() {
        return Some(Ruling::broken(Reason::Fork, fork_text(conflict, record.nodes)));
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
        let detail = format!("{compared} blocks compared, to height {}", record.nodes.height);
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

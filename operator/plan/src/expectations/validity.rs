//! `validity`: no two nodes ever compute different states after one block.

use super::{Sides, agreement::sides_so_far, ruling::Ruling};
use crate::experiment::{Reason, agreement::Conflict, evidence::Need, nodes::Nodes, record::Record};

pub(super) fn judge(record: &Record<'_>) -> Option<Ruling> {
    let seen = record.validity?;
    if let Some(conflict) = seen.conflict() {
        let text = format!("{}{}", states_text(conflict, record.nodes), states_context(conflict, record));
        return Some(Ruling::failed(Reason::StatesDiffer, text));
    }
    if let Some(problem) = record.final_audit.mismatch.as_ref().filter(|it| it.reason == Reason::StatesDiffer)
    {
        return Some(Ruling::failed(Reason::StatesDiffer, problem.text.clone()));
    }
    record.at_end.then(|| match seen.compared() {
        Ok(compared) => {
            let mut detail = format!("{compared} states compared, to height {}", record.nodes.height);
            detail.extend(record.final_audit.unread_results.as_ref().map(|unread| format!("; {unread}")));
            Ruling::passed_with(record, &[Need::Blocks], detail, None)
        }
        Err(missing) => Ruling::invalid_because(missing),
    })
}

pub(crate) fn states_text(conflict: &Conflict, nodes: &Nodes) -> String {
    let Sides { first, second, one, other } = Sides::of(conflict, nodes);
    format!("after height {} the state of {first} is {one}, and that of {second} is {other}", conflict.height)
}

/// Describes the sides in a testnet with several Chains. The text is meant to follow [`states_text`].
pub(crate) fn states_context(conflict: &Conflict, record: &Record<'_>) -> String {
    let sides = sides_so_far(conflict, record).filter(|_| !record.nodes.chains.is_empty());
    sides.map(|sides| format!("; {sides}")).unwrap_or_default()
}

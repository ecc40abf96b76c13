//! `validity`: no two nodes ever compute different states after one block.

use super::{Sides, agreement::with_sides, ruling::Ruling};
use crate::experiment::{
    Problem, Reason,
    record::{chain::agreement::Conflict, nodes::Nodes, view::Record},
    rules::evidence::Need,
};

pub(super) fn judge(record: &Record<'_>) -> Option<Ruling> {
    let seen = record.validity.as_ref()?;
    if let Some(conflict) = seen.conflict() {
        return Some(Ruling::failed(states_differ(conflict, record)));
    }
    if let Some(problem) = record.final_audit.mismatch.as_ref().filter(|it| it.reason == Reason::StatesDiffer)
    {
        return Some(Ruling::failed(problem.clone()));
    }
    record.at_end.then(|| match seen.compared() {
        Ok(compared) => {
            let mut detail = format!("{compared} states compared, to height {}", record.nodes.height);
            detail.push_str(&record.not_compared());
            Ruling::passed_with(record, &[Need::Blocks], detail, None)
        }
        Err(missing) => Ruling::invalid_because(missing),
    })
}

fn states_text(conflict: &Conflict, nodes: &Nodes) -> String {
    let Sides { first, second, one, other } = Sides::of(conflict, nodes);
    format!("after height {} the state of {first} is {one}, and that of {second} is {other}", conflict.height)
}

/// Returns the problem for different states. It names their sides only in a testnet with several Chains.
pub(crate) fn states_differ(conflict: &Conflict, record: &Record<'_>) -> Problem {
    let (first, second) = conflict.nodes;
    let problem = Problem::new(Reason::StatesDiffer, states_text(conflict, &record.nodes));
    let problem = problem.on_nodes(record.nodes.names([first, second]));
    if record.nodes.chains.is_empty() { problem } else { with_sides(problem, conflict, record) }
}

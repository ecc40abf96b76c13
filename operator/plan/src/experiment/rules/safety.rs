//! Finds what no fault can excuse: nodes that disagree, that have misbehaved, or that have ignored their halt.

use super::outcome::Weight;
use crate::{
    expectations::{Check, Judge, fork, states_differ},
    experiment::{Outcome, Problem, Reason, limits::AUDIT_FINALITIES, record::view::Record},
};

/// Returns a problem if two nodes have different blocks or states, or if a node has changed a final block.
pub fn find_conflict(record: &Record<'_>) -> Option<Problem> {
    let fork = record
        .agreement
        .conflict()
        .map(|blocks| fork(blocks, record).reworded(|text| format!("fork: {text}")));
    let states = || {
        let states = record.validity.as_ref()?.conflict()?;
        Some(states_differ(states, record).reworded(|text| format!("different states: {text}")))
    };
    fork.or_else(states).or_else(|| record.final_audit.mismatch.clone())
}

/// Returns the overload that may have caused a fork of a mined chain. Miners that an overloaded host keeps apart fork just
/// as they do in a partition.
pub fn excuse_for_fork(record: &Record<'_>) -> Option<Problem> {
    let depth = u64::from(record.finality.depth);
    let made_ms = record.now_ms.saturating_sub(AUDIT_FINALITIES * depth * record.block_time_ms);
    let is_mined_fork = depth > 0 && record.agreement.conflict().is_some();
    let overload = record.pressure.excuse(made_ms, record.now_ms).filter(|_| is_mined_fork)?;
    Some(Problem::new(Reason::HostOverloaded, overload))
}

/// Returns the evidence that ends the run. Of all problems of the machine, only a replaced pod excuses it, because
/// the node may have lost the record of what it had signed.
pub fn misbehaviour_problems(record: &Record<'_>, spoiled: Option<&Problem>) -> Vec<(Weight, Problem)> {
    let excuse = spoiled.filter(|problem| problem.reason == Reason::PodReplaced);
    let weight = if excuse.is_some() { Weight::Doubt } else { Weight::Safety };
    record
        .misbehaviour
        .failures
        .iter()
        .map(|failure| (weight, failure.clone().with_excuse(excuse.cloned())))
        .collect()
}

/// Returns a problem if an old version has finalized a block beyond its halt.
pub fn beyond_halt(record: &Record<'_>, judges: &[Judge]) -> Option<(Weight, Problem)> {
    let (problem, has_line) = record.faults.iter().find_map(|fault| {
        let halt = fault.halt.as_ref()?;
        Some((halt.overrun(&fault.plan.id, &record.nodes)?, halt.has_line()))
    })?;
    // A script often schedules the halt. If it has not done its work, the node may be right to go on.
    let started = judges.iter().filter(|judge| judge.check().is_some_and(Check::is_started_script));
    let unfinished = started.map(Judge::result).find(|result| result.outcome != Outcome::Passed);
    let Some(script) = unfinished.filter(|_| !has_line) else { return Some((Weight::Failure, problem)) };
    let text = format!("{}; {} had not succeeded by then ({})", problem.text, script.text, script.detail);
    Some((Weight::Doubt, Problem { reason: Reason::FaultNotApplied, text, ..problem }))
}

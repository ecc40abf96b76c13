//! Decides whether the faults, the links and the machine were as the run assumes.
//!
//! A miss fails the run unless one of them may have been unsound when it happened.

use super::outcome::Weight;
use crate::experiment::{
    FaultState, Problem, Reason,
    limits::{PROOF_MS, UNNOTICED_MS},
    log::seconds,
    record::{step::Step, view::Record},
    span::Span,
};

/// A problem, and the earliest time at which it can have affected the chain.
pub(crate) struct Unsound {
    pub since_ms: u64,
    pub problem: Problem,
}

/// Returns a problem for each fault or link that is not as configured.
pub fn not_as_configured(record: &Record<'_>, step: &Step<'_>) -> Vec<Problem> {
    // A recent fault from outside the run, such as a manual restart, may be why one of its own did not work.
    let other = record.other_fault(Span::new(record.now_ms.saturating_sub(PROOF_MS), record.now_ms));
    let of_faults = step.broken_faults.iter().cloned().map(|problem| match &other {
        Some(other) => Problem { text: format!("{}; {}", problem.text, other.text), ..problem },
        None => problem,
    });
    let of_emulation = record.links.new_error(step.observed).map(|error| {
        Problem::new(Reason::LinkEmulationFailed, format!("the link emulation failed: {error}"))
    });
    let of_links =
        step.observed.link_problem.as_ref().filter(|_| record.links.off_ms > PROOF_MS).map(|problem| {
            let text =
                format!("a link differed from the testnet's `links` for {}: {problem}", seconds(PROOF_MS));
            Problem::new(Reason::LinkNotAsConfigured, text)
        });
    let of_halts = step.broken_halts.iter().cloned();
    of_faults.chain(of_emulation).chain(of_links).chain(of_halts).chain(without_effect(record)).collect()
}

pub fn without_effect(record: &Record<'_>) -> Option<Problem> {
    record.faults.iter().find_map(|fault| {
        let text = format!("fault `{}` had {}", fault.plan.id, record.no_effect(fault)?);
        Some(Problem::new(Reason::FaultNotProven, text).of_fault(&fault.plan.id))
    })
}

/// Returns how long a problem of the machine or the link emulation may have gone unnoticed, or `None` for any
/// other reason.
pub fn unnoticed_ms(reason: &Reason) -> Option<u64> {
    match reason {
        // A machine counts as lost only after it has been silent for a while.
        Reason::MachineLost => Some(2 * UNNOTICED_MS),
        Reason::StateNotWritten
        | Reason::HostOutOfMemory
        | Reason::PodReplaced
        | Reason::LinkEmulationFailed => Some(UNNOTICED_MS),
        _ => None,
    }
}

/// Returns the earliest of the problems that may have affected the chain, including those in `found`.
pub fn first_unsound(record: &Record<'_>, found: &[(Weight, Problem)]) -> Option<Unsound> {
    let of_machine = found.iter().filter_map(|(_, problem)| {
        let since_ms = record.now_ms.saturating_sub(unnoticed_ms(&problem.reason)?);
        Some(Unsound { since_ms, problem: problem.clone() })
    });
    let of_links = (record.links.off_ms > 0).then(|| Unsound {
        since_ms: record.now_ms.saturating_sub(record.links.off_ms + UNNOTICED_MS),
        problem: Problem::new(Reason::LinkNotAsConfigured, "a link differed from the testnet's `links`"),
    });
    let of_fault = |fault: &FaultState| {
        let since_ms = fault.unconfirmed_since_ms(record.now_ms)?;
        let text = format!("fault `{}` was not proven to be working at that time", fault.plan.id);
        Some(Unsound {
            since_ms,
            problem: Problem::new(Reason::FaultNotProven, text).of_fault(&fault.plan.id),
        })
    };
    let all = of_machine.chain(of_links).chain(record.faults.iter().filter_map(of_fault));
    all.min_by_key(|unsound| unsound.since_ms)
}

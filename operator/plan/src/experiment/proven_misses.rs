//! Decides which misses still count when a run has to end early.
//!
//! A miss fails the run unless the faults, the links or the machine may have been unsound when it happened.

use super::{
    State,
    faults::FaultState,
    limits::UNNOTICED_MS,
    outcome::Weight,
    reason::{Problem, Reason},
};
use crate::expectations::Judge;

/// A problem, and the earliest time at which it can have affected the chain.
struct Unsound {
    since_ms: u64,
    problem: Problem,
}

/// Returns how long a problem of the machine or the link emulation may have gone unnoticed, or `None` for any
/// other reason.
pub(super) fn unnoticed_ms(reason: &Reason) -> Option<u64> {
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

impl State {
    /// Ends the run as Failed if a miss was proven before these problems, and otherwise as Invalid.
    pub(super) fn end_invalid(&mut self, now_ms: u64, problems: Vec<Problem>) {
        self.end_after_misses(now_ms, problems.into_iter().map(|problem| (Weight::Doubt, problem)).collect());
    }

    /// Ends the run with these problems, and with the expectations that were missed before they began. A miss that they
    /// may have caused becomes Invalid.
    pub(super) fn end_after_misses(&mut self, now_ms: u64, found: Vec<(Weight, Problem)>) {
        if self.ending.is_none() {
            self.judge_misses_before(now_ms, &found);
        }
        self.end(found);
    }

    fn judge_misses_before(&mut self, now_ms: u64, found: &[(Weight, Problem)]) {
        let unsound = self.first_unsound(now_ms, found);
        let has_begun = self.phase.is_after_baseline();
        if has_begun && !self.record(now_ms, false).catches_up() {
            let sound_until_ms = unsound.as_ref().map_or(now_ms, |unsound| unsound.since_ms);
            self.with_judges(now_ms, false, |judge, record| judge.fail_if_missed_by(record, sound_until_ms));
        }
        self.with_judges(now_ms, false, Judge::fail_for_forbidden_line);
        if let Some(Unsound { since_ms, problem }) = &unsound {
            self.expect.iter_mut().for_each(|judge| judge.invalidate_after(*since_ms, problem));
        }
    }

    fn first_unsound(&self, now_ms: u64, found: &[(Weight, Problem)]) -> Option<Unsound> {
        let of_machine = found.iter().filter_map(|(_, problem)| {
            let since_ms = now_ms.saturating_sub(unnoticed_ms(&problem.reason)?);
            Some(Unsound { since_ms, problem: problem.clone() })
        });
        let of_links = (self.links_off_ms > 0).then(|| Unsound {
            since_ms: now_ms.saturating_sub(self.links_off_ms + UNNOTICED_MS),
            problem: Problem::new(Reason::LinkNotAsConfigured, "a link differed from the testnet's `links`"),
        });
        let of_fault = |fault: &FaultState| {
            let since_ms = fault.unconfirmed_since_ms(now_ms)?;
            let text = format!("fault `{}` was not proven to be working at that time", fault.plan.id);
            Some(Unsound {
                since_ms,
                problem: Problem::new(Reason::FaultNotProven, text).of_fault(&fault.plan.id),
            })
        };
        let all = of_machine.chain(of_links).chain(self.faults.iter().filter_map(of_fault));
        all.min_by_key(|unsound| unsound.since_ms)
    }
}

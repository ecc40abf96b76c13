//! Finds the fault that has made a run Invalid because it cannot work on this program or machine.

use netsplit_plan::experiment::{Outcome, Reason};
use netsplit_spec::Fault;

use super::{Measured, occurrences};
use crate::{Case, Job, Kind, Purpose, Style, case::last_heal};

/// The reasons that say nothing against the chain.
const ABOUT_PROOFS: [Reason; 6] = [
    Reason::ExitExcused,
    Reason::FaultNotProven,
    Reason::FaultNotApplied,
    Reason::FaultViolated,
    Reason::DiskNotTracked,
    Reason::ClockNotShifted,
];

/// Returns the kind of the fault that has ended the run with this reason.
pub(super) fn cause(case: &Case, reason: &Reason, run: &Measured<'_>) -> Option<Kind> {
    let with_key = |key: &str| case.experiment.faults.iter().find(|fault| fault.kind.key() == key);
    let applied = || occurrences(case, run).filter(|(_, seen)| seen.is_applied());
    let unproven = || applied().filter(|(_, seen)| !seen.is_proven).map(|(fault, _)| fault);
    let unapplied = case.experiment.faults.iter().filter(|fault| applied().all(|(other, _)| other != *fault));
    let fault = match reason {
        // The end of the run also leaves the later faults without a proof.
        Reason::FaultNotProven => unproven().min_by_key(|fault| last_heal(fault)),
        Reason::FaultNotApplied => unapplied.min_by_key(|fault| fault.at),
        Reason::FaultViolated => unproven().find(|fault| fault.kind.key() == "upgrade"),
        Reason::DiskNotTracked => ["powerOff", "disk"].into_iter().find_map(with_key),
        Reason::ClockNotShifted => with_key("clock"),
        Reason::NodeDisturbed => ["powerOff", "disk", "clock"].into_iter().find_map(with_key),
        _ => None,
    };
    Kind::of(fault?)
}

/// Returns whether the run has a sign that a node has failed, which the missing proof must not hide.
pub(super) fn is_suspicious(job: &Job, kind: Kind, reason: &Reason, run: &Measured<'_>) -> bool {
    if *reason == Reason::NodeDisturbed {
        // Before the first fault, only the interception distinguishes this run from the others.
        return run.has_had_fault();
    }
    let verdict = run.verdict;
    let is_storm = matches!(job.purpose, Purpose::Explore { style: Style::Storm, .. });
    let has_worked =
        occurrences(&job.case, run).any(|(fault, seen)| seen.is_proven && Kind::of(fault) == Some(kind));
    verdict.problems.iter().any(|problem| !ABOUT_PROOFS.contains(&problem.reason))
        || verdict.expectations.iter().any(|result| matches!(result.outcome, Outcome::Failed | Outcome::Invalid))
        // A storm has no follow-up that would show whether its earlier faults have made a node hang.
        || (is_storm && has_worked && is_about_one_fault(reason))
        // Only an upgrade to the same software is harmless. Otherwise, the new version may not have started.
        || (kind == Kind::Upgrade && *reason != Reason::FaultViolated)
}

/// Returns the experiment without the unprovable faults of this kind, if another fault was applied. That fault
/// may have made a node hang, and so have prevented the proof.
pub(super) fn follow_up(job: &Job, kind: Kind, reason: &Reason, run: &Measured<'_>) -> Option<Job> {
    let Purpose::Explore { style: Style::Mix, kinds } = &job.purpose else { return None };
    let has_worked = |fault: &Fault| {
        is_about_one_fault(reason)
            && occurrences(&job.case, run).any(|(own, seen)| own == fault && seen.is_proven)
    };
    let of_kind = job.case.experiment.faults.iter().filter(|fault| Kind::of(fault) == Some(kind));
    // The kill that belongs to a disk fault goes with it, because it would cure the hang.
    let removed: Vec<&Fault> = of_kind
        .filter(|fault| !has_worked(fault))
        .flat_map(|fault| [fault].into_iter().chain(job.case.kill_after(fault)))
        .collect();
    occurrences(&job.case, run).find(|(fault, seen)| seen.is_applied() && !removed.contains(fault))?;
    let mut case = job.case.clone();
    case.experiment.faults.retain(|fault| !removed.contains(&fault));
    let is_left = |kind: &Kind| {
        let has_kind = |fault: &Fault| Kind::of(fault) == Some(*kind);
        !removed.iter().copied().any(has_kind) || case.experiment.faults.iter().any(has_kind)
    };
    let kinds = kinds.iter().copied().filter(is_left).collect();
    Some(Job::new(case, Purpose::Explore { style: Style::Mix, kinds }))
}

/// Returns whether other faults of the same kind may have worked in a run with this reason.
fn is_about_one_fault(reason: &Reason) -> bool {
    matches!(reason, Reason::FaultNotProven | Reason::FaultNotApplied)
}

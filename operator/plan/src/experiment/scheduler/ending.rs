//! Decides when a run ends, waits for its heals, and builds the verdict.

use super::Scheduler;
use crate::{
    expectations::Judge,
    experiment::{
        ExpectationResult, FaultState, Outcome, Problem, Reason, TimelineKind, Verdict,
        limits::PROOF_MS,
        rules::{
            conclusion::{doubts_at_end, evidence_for_run, remarks},
            exits::{exits, failures_of_nodes, overdue_shutdowns},
            interception::{awaits_listeners, interceptions},
            liveness::exceeded_abort,
            outcome::Weight,
            safety::{excuse_for_fork, find_conflict, misbehaviour_problems},
            soundness::{first_unsound, not_as_configured, unnoticed_ms},
        },
    },
};

impl Scheduler<'_> {
    /// Ends the run early if nodes disagree, if a node has exited, or if there is a problem.
    pub(super) fn end_early(&mut self) {
        let has_exit = exits(&self.recorder.record()).next().is_some();
        // Before the baseline's end, only the recovery from a crash in a first start is judged.
        if !self.recorder.phase.is_after_baseline() && self.judges.has_failed() && !has_exit {
            self.end([]);
        }
        // A complete run may still be waiting for its listeners.
        self.schedule.ending.take_if(|ending| has_exit && ending.is_complete());
        self.end_by_conflict();
        if self.is_ending() {
            return;
        }
        let (record, observed) = (self.recorder.record(), self.step.observed);
        // Only a problem of the machine excuses an exit. Any other problem, such as a failing load script,
        // may be a result of the exit.
        let spoiled =
            observed.spoiled.clone().filter(|spoiled| !has_exit || unnoticed_ms(&spoiled.reason).is_some());
        let failures = failures_of_nodes(&record).filter(|_| spoiled.is_none());
        let awaits_exit = failures.as_ref().is_some_and(Vec::is_empty);
        let mut found = misbehaviour_problems(&record, spoiled.as_ref());
        found.extend(match &observed.abort {
            Some(why) => Some((Weight::Interruption, Problem::new(Reason::Interrupted, why.as_str()))),
            None => exceeded_abort(&record).filter(|_| !awaits_exit).map(|abort| (Weight::Abort, abort)),
        });
        found.extend(failures.into_iter().flatten().map(|failure| (Weight::Failure, failure)));
        // Any of those problems may also have broken the proofs of faults. The verdict gets the listeners' problems at
        // the very end.
        let has_cause = !found.is_empty() || awaits_exit || record.listeners.has_problem();
        let invalid = if has_cause { Vec::new() } else { not_as_configured(&record, self.step) };
        found.extend(spoiled.into_iter().chain(invalid).map(|doubt| (Weight::Doubt, doubt)));
        if record.listeners.has_problem()
            || found.iter().any(|(weight, _)| !matches!(weight, Weight::Abort | Weight::Doubt))
        {
            self.end(found);
        } else if !found.is_empty() {
            self.end_after_misses(found);
        }
    }

    /// Ends the run if its nodes are in conflict. That also applies to a run that is already ending.
    fn end_by_conflict(&mut self) {
        if self.schedule.ending.as_ref().is_some_and(|ending| ending.has_conflict) {
            return;
        }
        let record = self.recorder.record();
        let Some(conflict) = find_conflict(&record) else { return };
        self.log.note(TimelineKind::Fork, conflict.text.as_str());
        if let excuse @ Some(_) = excuse_for_fork(&record) {
            self.end_after_misses(vec![(Weight::Doubt, conflict.with_excuse(excuse))]);
        } else {
            for judge in self.judges.undecided().filter(|judge| judge.is_safety_property()) {
                judge.judge(&record);
            }
            self.end([(Weight::Safety, conflict)]);
        }
        self.schedule.ending.get_or_insert_default().has_conflict = true;
    }

    /// Ends the run with these problems, and with the expectations that were missed before they began. A miss that they
    /// may have caused becomes Invalid.
    pub(super) fn end_after_misses(&mut self, found: Vec<(Weight, Problem)>) {
        if !self.is_ending() {
            let record = self.recorder.record();
            self.judges.judge_misses_before(&record, first_unsound(&record, &found).as_ref());
        }
        self.end(found);
    }

    /// Ends the run with these problems, and with the expectations that have failed so far.
    pub(super) fn end(&mut self, found: impl IntoIterator<Item = (Weight, Problem)>) {
        let found: Vec<(Weight, Problem)> = found.into_iter().collect();
        // A conflict is also the result of `agreement` or `validity`.
        let has_conflict = found.iter().any(|(weight, _)| *weight == Weight::Safety);
        let mut misses = self.judges.misses();
        misses.retain(|miss| {
            !(has_conflict && miss.expectation.is_some_and(|n| self.judges[n].is_safety_property()))
        });
        let ending = self.schedule.ending.get_or_insert_default();
        for (weight, problem) in misses.into_iter().map(|miss| (Weight::Failure, miss)).chain(found) {
            ending.add(weight, problem);
        }
    }

    /// Ends a complete run, and judges all of its expectations.
    pub(super) fn conclude(&mut self) {
        let record = self.recorder.final_record();
        self.judges.revise(self.log, &record, Judge::miss_for_stopped_nodes);
        self.judges.revise(self.log, &record, Judge::judge);
        for node in record.nodes.list.iter().filter(|_| !record.is_manual) {
            if let Some(acts @ 1..) = node.attack_acts {
                self.log.note(TimelineKind::Note, format!("{} has attacked {acts} times", node.name));
            }
        }
        let loss = record.final_audit.lost_blocks(&record).map(|loss| (Weight::Failure, loss));
        let doubts = self.judges.doubts(&record).into_iter().chain(doubts_at_end(&record));
        let (evidence, overdue) = (evidence_for_run(&record), overdue_shutdowns(&record));
        self.end(loss.into_iter().chain(doubts.map(|doubt| (Weight::Doubt, doubt))));
        let ending = self.schedule.ending.get_or_insert_default();
        match evidence {
            Ok(evidence) => ending.add_evidence(evidence),
            Err(missing) if ending.problems().next().is_none() => ending.add(Weight::Doubt, missing),
            // Missing evidence is usually a consequence of the other problems.
            Err(_) => {}
        }
        for shutdown in overdue {
            ending.add(Weight::Doubt, shutdown);
        }
    }

    /// Returns the verdict once every fault is healed, or [`PROOF_MS`] have passed. It also waits for the
    /// nodes' listeners, if there are any.
    pub(super) fn finish(&mut self) -> Option<Verdict> {
        let record = self.recorder.final_record();
        let ending = self.schedule.ending.as_mut()?;
        ending.waited_ms = ending.waited_ms.saturating_add(self.step.watched_ms);
        let awaits_heal =
            record.faults.iter().any(FaultState::is_outstanding) && ending.waited_ms <= PROOF_MS;
        if awaits_heal || awaits_listeners(&record, ending) {
            return None;
        }
        let mut ending = ending.clone();
        for remark in remarks(&record, self.judges, self.step.observed, ending.phase()) {
            ending.add(Weight::Remark, remark);
        }
        let mut expectations: Vec<ExpectationResult> = self.judges.iter().map(Judge::result).collect();
        for problem in interceptions(&record, &ending) {
            let failed = expectations.iter_mut().filter(|result| result.outcome == Outcome::Failed);
            failed.for_each(|result| result.invalidate(problem));
            ending.add(Weight::Interception, problem.clone());
        }
        let phase = ending.phase();
        let lasted_ms =
            record.now_ms.saturating_sub(self.schedule.baseline_since_ms.unwrap_or(record.started_ms));
        self.recorder.enter(phase);
        self.log.note(TimelineKind::Verdict, phase.as_str());
        Some(Verdict { phase, expectations, problems: ending.problems().cloned().collect(), lasted_ms })
    }
}

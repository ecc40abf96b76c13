//! How a run ends: its outcome, the heals, the verdict.

use serde::{Deserialize, Serialize};

use super::limits::{PROOF_MS, REPORT_GRACE_MS};
use super::log::{Log, seconds};
use super::reason::{Problem, Reason};
use super::validity::Validity;
use super::{ExpectationResult, Outcome, Phase, State, TimelineKind, Verdict};
use crate::expectations::{Judge, fork_text, states_text};

/// The outcome is known; faults are still being healed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Ending {
    phase: Phase,
    reasons: Vec<String>,
    /// The code of each; empty if a release without codes decided it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reason_codes: Vec<Reason>,
    /// How long the heals were waited for, without the time in which no operator observed.
    #[serde(default)]
    waited_ms: u64,
}

impl State {
    /// The limit of `abort` that the chain has exceeded since the baseline.
    pub(super) fn exceeded_abort(&self, now_ms: u64) -> Option<Problem> {
        let abort = self.abort.filter(|_| matches!(self.phase, Phase::Running | Phase::Recovering))?;
        let limit_ms = abort.silent?.as_millis() as u64;
        let last_ms = self.nodes.advanced_at_ms.max(self.zero_ms)?;
        let silent_ms = now_ms.saturating_sub(last_ms);
        (silent_ms > limit_ms.saturating_add(REPORT_GRACE_MS)).then(|| {
            let silent = seconds(silent_ms);
            let text = format!("aborted: no block finalized for {silent} (limit `abort.silent`)");
            Problem::new(Reason::NoBlockFinalized, text)
        })
    }

    /// Ends the run at once if nodes differ, or if there is a problem.
    pub(super) fn end_early(&mut self, log: &mut Log<'_>, invalid: Vec<Problem>, abort: Option<Problem>) {
        let forked = matches!(&self.ending, Some(ending) if ending.phase == Phase::Failed);
        if let Some(conflict) = self.conflict().filter(|_| !forked) {
            let mut judges = std::mem::take(&mut self.expect);
            let view = self.view(log.now_ms, false);
            for judge in judges.iter_mut().filter(|judge| judge.is_of_safety()) {
                judge.judge(&view);
            }
            self.expect = judges;
            log.note(TimelineKind::Fork, conflict.text.as_str());
            self.end(Phase::Failed, vec![conflict]);
        } else if self.ending.is_none() {
            if let Some(abort) = abort {
                self.end(Phase::Aborted, vec![abort]);
            } else if !invalid.is_empty() {
                self.end(Phase::Invalid, invalid);
            }
        }
    }

    /// Two nodes with different blocks, or with different states.
    fn conflict(&self) -> Option<Problem> {
        if let Some(fork) = self.agreement.conflict() {
            return Some(Problem::new(Reason::Fork, format!("fork: {}", fork_text(fork, &self.nodes))));
        }
        let conflict = self.validity.as_ref().and_then(Validity::conflict)?;
        let text = format!("different states: {}", states_text(conflict, &self.nodes));
        Some(Problem::new(Reason::StatesDiffer, text))
    }

    pub(super) fn end(&mut self, phase: Phase, problems: Vec<Problem>) {
        let (reason_codes, reasons) =
            problems.into_iter().map(|problem| (problem.reason, problem.text)).unzip();
        self.ending = Some(Ending { phase, reasons, reason_codes, waited_ms: 0 });
    }

    /// Derives the outcome from the expectations, all of which are judged.
    pub(super) fn conclude(&mut self, log: &mut Log<'_>) {
        let results: Vec<ExpectationResult> = self.expect.iter().map(Judge::result).collect();
        let problem = |result: &ExpectationResult| Problem {
            reason: result.reason.clone().unwrap_or(Reason::Unspecified),
            text: format!("{}: {}", result.text, result.detail),
        };
        let of = |outcome: Outcome| {
            results.iter().filter(|result| result.outcome == outcome).map(problem).collect::<Vec<_>>()
        };
        let (failed, mut invalid) = (of(Outcome::Failed), of(Outcome::Invalid));
        for node in self.nodes.list.iter().filter(|_| !self.is_plain()) {
            match node.attack_acts {
                None => {}
                Some(0) => invalid.push(Problem::new(
                    Reason::AttackNotSeen,
                    format!("{} is Byzantine, but has not attacked", node.name),
                )),
                Some(acts) => {
                    log.note(TimelineKind::Note, format!("{} has attacked {acts} times", node.name));
                }
            }
        }
        let phase = if !failed.is_empty() {
            Phase::Failed
        } else if invalid.is_empty() {
            Phase::Passed
        } else {
            Phase::Invalid
        };
        self.end(phase, failed.into_iter().chain(invalid).collect());
    }

    /// The verdict, once every fault is healed or [`PROOF_MS`] have passed.
    pub(super) fn finish(&mut self, log: &mut Log<'_>, watched_ms: u64) -> Option<Verdict> {
        let ending = self.ending.as_mut()?;
        ending.waited_ms = ending.waited_ms.saturating_add(watched_ms);
        let out: Vec<&str> =
            self.faults.iter().filter(|fault| fault.is_out()).map(|fault| fault.plan.id.as_str()).collect();
        if !out.is_empty() && ending.waited_ms <= PROOF_MS {
            return None;
        }
        let (mut reasons, mut reason_codes) = (ending.reasons.clone(), ending.reason_codes.clone());
        reason_codes.resize(reasons.len(), Reason::Unspecified);
        for id in out {
            reasons.push(format!("the heal of `{id}` was not confirmed: the fault ends with its lease"));
            reason_codes.push(Reason::FaultNotHealed);
        }
        for node in self.nodes.list.iter().filter(|node| node.exited_at_ms.is_some()) {
            reasons.push(format!("{} exited during the run without a fault", node.name));
            reason_codes.push(Reason::NodeExited);
        }
        let zero_ms = self.zero_ms.unwrap_or(self.started_ms);
        let verdict = Verdict {
            phase: ending.phase,
            expectations: self.expect.iter().map(Judge::result).collect(),
            reasons,
            reason_codes,
            lasted_ms: log.now_ms.saturating_sub(zero_ms),
        };
        self.phase = verdict.phase;
        log.note(TimelineKind::Verdict, verdict.phase.as_str());
        self.verdict = Some(verdict.clone());
        Some(verdict)
    }
}

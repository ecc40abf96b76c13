//! Reduces a verdict to what a search needs to know.

use netsplit_plan::experiment::{
    EXIT_MESSAGE, ExpectationResult, NO_ANSWER, Outcome, Phase, Reason, STANDSTILL, Verdict,
};
use serde::{Deserialize, Serialize};

use crate::{Measured, crash};

/// The reasons that fail a run regardless of its expectations.
const UNCONDITIONAL: [Reason; 5] =
    [Reason::Fork, Reason::StatesDiffer, Reason::FinalBlocksLost, Reason::Misbehaviour, Reason::NodeExited];

/// What two runs have in common if they fail in the same way. It does not include a node, a height or a
/// fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Symptom {
    pub reason: Reason,
    /// The expectation that was missed, how the node exited, or that it hung after a fault. It is empty
    /// for other failures.
    pub what: String,
}

/// One way in which a run has failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Failure {
    #[serde(flatten)]
    pub symptom: Symptom,
    /// What was observed, as one sentence.
    pub detail: String,
    /// Whether the chain missed the limit for recovery, but met a longer one.
    pub is_slow_recovery: bool,
    /// Whether this is a user's check that failed while the host was overloaded, possibly by the search's
    /// other testnets.
    #[serde(skip)]
    pub is_on_busy_host: bool,
}

impl Failure {
    /// Returns the failure of a node that has stopped answering after a fault.
    pub(crate) fn silence(detail: &str) -> Self {
        let symptom = Symptom { reason: Reason::NodeHung, what: "after a fault".to_owned() };
        Self { symptom, ..unconditional(&Reason::NodeHung, detail) }
    }

    /// Returns whether this failure would fail any run, regardless of its faults and expectations.
    pub(crate) fn is_unconditional(&self) -> bool {
        UNCONDITIONAL.contains(&self.symptom.reason) || self.is_hang()
    }

    /// Returns whether a node hung before the run's first fault.
    pub fn is_hang(&self) -> bool {
        self.symptom.reason == Reason::NodeHung && self.symptom.what.is_empty()
    }

    /// Adds the crash message in `lines` if the verdict quotes a later line, such as the end of a stack trace.
    fn quote_cause(&mut self, lines: &[String]) {
        if let Some((_, quoted)) = self.detail.split_once(EXIT_MESSAGE)
            && crash::marked_message(&[quoted.to_owned()]).is_none()
            && let Some(cause) = crash::marked_message(lines)
        {
            self.detail = format!("{}; and before that: {cause}", self.detail);
        }
    }

    /// Returns a short title, such as `Fork` or `NotRecovered (recover within 30s)`.
    pub fn title(&self) -> String {
        let Symptom { reason, what } = &self.symptom;
        let name = if self.is_slow_recovery { "slow recovery".to_owned() } else { reason.to_string() };
        if what.is_empty() { name } else { format!("{name} ({what})") }
    }
}

/// How a run has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trial {
    Passed,
    /// The run failed. The list is never empty, and its first failure is the likely cause of the others.
    Failed(Vec<Failure>),
    /// The run proves nothing. If there are several reasons, this is the first that may hide a failure, or
    /// else the first of all.
    Invalid(Reason),
}

impl Trial {
    pub fn of(verdict: &Verdict) -> Self {
        let first_code = || verdict.reason_codes.first().cloned().unwrap_or(Reason::Unspecified);
        match verdict.phase {
            Phase::Passed => Self::Passed,
            Phase::Failed => {
                let mut failures = failures(verdict);
                if failures.is_empty() {
                    failures.push(unconditional(&first_code(), &verdict.reasons.join("; ")));
                }
                Self::Failed(failures)
            }
            _ => {
                let mut all = verdict.reason_codes.iter().cloned().map(Self::Invalid);
                all.find(Self::may_hide_failure).unwrap_or_else(|| Self::Invalid(first_code()))
            }
        }
    }

    /// Returns the verdict's text for the reason code of an Invalid run.
    pub fn why_invalid<'a>(&self, verdict: &'a Verdict) -> Option<&'a str> {
        let Self::Invalid(reason) = self else { return None };
        let place = verdict.reason_codes.iter().position(|code| code == reason)?;
        verdict.reasons.get(place).map(String::as_str)
    }

    /// Distinguishes crashes that have the same exit status by adding their messages. `lines_of` returns the
    /// errors and the last log lines of the node with that name.
    #[must_use]
    pub fn with_crash_messages<'a>(mut self, lines_of: impl Fn(&str) -> Option<&'a [String]>) -> Self {
        if let Self::Failed(failures) = &mut self {
            for failure in failures.iter_mut().filter(|one| one.symptom.reason == Reason::NodeExited) {
                let lines = failure.detail.split(' ').next().and_then(&lines_of);
                failure.quote_cause(lines.unwrap_or_default());
            }
        }
        self.describe_crashes(|node| lines_of(node).and_then(crash::message).into_iter().collect())
    }

    /// Works like [`Self::with_crash_messages`], but for runs of different builds, in which line numbers
    /// differ.
    #[must_use]
    pub fn with_crash_messages_of_any_build<'a>(
        self,
        lines_of: impl Fn(&str) -> Option<&'a [String]>,
    ) -> Self {
        self.describe_crashes(|node| lines_of(node).map(crash::messages_in_any_build).unwrap_or_default())
    }

    /// Replaces each crash with one failure for each of its messages.
    fn describe_crashes(self, messages_of: impl Fn(&str) -> Vec<String>) -> Self {
        let Self::Failed(failures) = self else { return self };
        let describe = |failure: Failure| {
            let is_crash = failure.symptom.reason == Reason::NodeExited;
            let node = failure.detail.split(' ').next().filter(|_| is_crash);
            let messages = node.map(&messages_of).unwrap_or_default();
            if messages.is_empty() {
                return vec![failure];
            }
            let with = |message: String| Failure {
                symptom: Symptom {
                    what: format!("{}, {message}", failure.symptom.what),
                    ..failure.symptom.clone()
                },
                ..failure.clone()
            };
            messages.into_iter().map(with).collect()
        };
        Self::Failed(failures.into_iter().flat_map(describe).collect())
    }

    /// Returns the run's failure with this symptom, if it has one.
    pub(crate) fn shows(&self, symptom: &Symptom) -> Option<&Failure> {
        let Self::Failed(failures) = self else { return None };
        failures.iter().find(|failure| failure.symptom == *symptom)
    }

    pub(crate) fn is_overloaded(&self) -> bool {
        matches!(
            self,
            Self::Invalid(Reason::HostOverloaded | Reason::HostOutOfMemory | Reason::LinkEmulationFailed)
        )
    }

    /// Returns whether the host or the observer was measured to be too slow. Any other problem under a high
    /// load may be the node's fault.
    pub(crate) fn shows_too_much_load(&self) -> bool {
        matches!(self, Self::Invalid(Reason::HostOverloaded | Reason::ObserverBehind))
    }

    /// Returns whether this Invalid run may hide a failure. That is so if a miss was excused, or if the
    /// evidence for a pass is missing, as it is for a node that hangs.
    pub(crate) fn may_hide_failure(&self) -> bool {
        matches!(
            self,
            Self::Invalid(
                Reason::HostOverloaded
                    | Reason::HostOutOfMemory
                    | Reason::HealNotProven
                    | Reason::ListenerLost
                    | Reason::NodeDisturbed
                    | Reason::NodeNotWatched
                    | Reason::ObserverBehind
                    | Reason::LogNotWhole
                    | Reason::StatesNotCompared
                    | Reason::BlocksNotRead
                    | Reason::AnswerUnusable
                    | Reason::BlocksNotCompared
                    | Reason::StatesNotReported
                    | Reason::SeriesMissing
                    | Reason::MisbehaviourNotJudged
                    | Reason::QuorumUnknown
                    | Reason::LossNotBounded
            )
        )
    }

    /// Returns whether the chain did not run even without a fault. A retry that starts successfully does not
    /// explain such a run.
    pub(crate) fn has_not_started(&self) -> bool {
        matches!(
            self,
            Self::Invalid(
                Reason::TestnetNotStarted
                    | Reason::LateForGenesis
                    | Reason::NodeExited
                    | Reason::NodeNotReady
                    | Reason::NoProgressInBaseline
            )
        )
    }

    /// Returns whether a hanging node explains why this run is Invalid. With any other reason, such as a full
    /// disk, the hang may be a consequence.
    pub(crate) fn may_be_due_to_hang(&self) -> bool {
        matches!(
            self,
            Self::Invalid(
                Reason::TestnetNotStarted
                    | Reason::NodeNotReady
                    | Reason::NoProgressInBaseline
                    | Reason::NodeNotWatched
                    | Reason::BlocksNotRead
                    | Reason::BlocksNotCompared
                    | Reason::StatesNotCompared
                    | Reason::LoadNotSent
                    | Reason::HostOverloaded
            )
        )
    }

    /// Returns whether the run says anything about its experiment. A hang ends a run before its faults.
    pub(crate) fn is_judged(&self) -> bool {
        match self {
            Self::Passed => true,
            Self::Failed(failures) => !failures.iter().any(Failure::is_hang),
            Self::Invalid(_) => false,
        }
    }
}

fn failures(verdict: &Verdict) -> Vec<Failure> {
    let reasons = verdict.reason_codes.iter().zip(&verdict.reasons);
    let reasons = reasons.filter(|(reason, _)| UNCONDITIONAL.contains(reason));
    let mut failures: Vec<Failure> = reasons.map(|(reason, text)| unconditional(reason, text)).collect();
    for result in verdict.expectations.iter().filter(|result| result.outcome == Outcome::Failed) {
        let reason = result.reason.clone().unwrap_or(Reason::Unspecified);
        if UNCONDITIONAL.contains(&reason) {
            failures.push(unconditional(&reason, &result.detail));
            continue;
        }
        let late = (reason == Reason::NotRecovered).then(|| late_recovery(verdict, result)).flatten();
        failures.push(Failure {
            is_on_busy_host: reason.is_user_criterion()
                && verdict.reason_codes.contains(&Reason::HostOverloaded),
            symptom: Symptom { reason, what: Wording::of(result).limit.to_owned() },
            detail: late.filter(|_| !result.detail.contains(STANDSTILL)).unwrap_or(result).detail.clone(),
            is_slow_recovery: late.is_some(),
        });
    }
    // Failures that have to be repeated before they count come last, so that they hide no other.
    failures.sort_by_key(|failure| {
        let place = UNCONDITIONAL.iter().position(|reason| *reason == failure.symptom.reason);
        (place.unwrap_or(UNCONDITIONAL.len()), failure.is_on_busy_host, failure.is_slow_recovery)
    });
    failures
}

pub(crate) fn unconditional(reason: &Reason, text: &str) -> Failure {
    let how = text.split_once(": ").filter(|_| *reason == Reason::NodeExited).map(|(_, how)| how);
    // Drop the logged line, because it contains times and heights, and reports of earlier releases do not
    // have it.
    let how = how.and_then(|how| how.split(EXIT_MESSAGE).next());
    // It is a matter of chance whether the process was seen running before it exited.
    let how = how.map(|how| how.trim_end_matches(" at its start"));
    Failure {
        symptom: Symptom { reason: reason.clone(), what: how.unwrap_or_default().to_owned() },
        detail: text.to_owned(),
        is_slow_recovery: false,
        is_on_busy_host: false,
    }
}

/// Returns the reason with which a run gave up on a node that did not answer after a fault. A node that came back
/// within the longer limit of `recover` does not count.
pub(crate) fn silence<'a>(run: &Measured<'a>) -> Option<&'a str> {
    run.faults.iter().find(|fault| fault.is_applied())?;
    let verdict = run.verdict;
    let mut reasons = verdict.reasons.iter().map(String::as_str);
    reasons.find(|text| {
        NO_ANSWER.iter().any(|words| text.contains(words)) && !is_about_shorter_limit(verdict, text)
    })
}

/// Returns whether a run is Invalid only for a limit of `recover`, and has met a longer one.
pub(crate) fn is_only_late(verdict: &Verdict) -> bool {
    let mut reasons = verdict.reason_codes.iter().zip(&verdict.reasons);
    verdict.phase == Phase::Invalid
        && has_recovered(verdict)
        && reasons.all(|(code, text)| *code == Reason::ExitExcused || is_about_shorter_limit(verdict, text))
}

fn is_about_shorter_limit(verdict: &Verdict, reason: &str) -> bool {
    let mut results = verdict.expectations.iter();
    results.any(|result| reason.starts_with(&result.text) && late_recovery(verdict, result).is_some())
}

/// Returns whether any `recover` expectation was met.
pub(crate) fn has_recovered(verdict: &Verdict) -> bool {
    verdict.expectations.iter().any(is_met_recovery)
}

fn is_met_recovery(result: &ExpectationResult) -> bool {
    result.outcome == Outcome::Passed && result.text.starts_with("recover ")
}

/// Returns a `recover` expectation for the same heal as `missed` that was met.
fn late_recovery<'a>(verdict: &'a Verdict, missed: &ExpectationResult) -> Option<&'a ExpectationResult> {
    let mut results = verdict.expectations.iter();
    results.find(|other| is_met_recovery(other) && Wording::of(other).fault == Wording::of(missed).fault)
}

/// The parts of ``recover within 5s of the heal of `split` ``.
struct Wording<'a> {
    limit: &'a str,
    fault: &'a str,
}

impl<'a> Wording<'a> {
    fn of(result: &'a ExpectationResult) -> Self {
        let (limit, fault) = result.text.split_once(" of the heal of ").unwrap_or((&result.text, ""));
        Self { limit, fault }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn recover(within: &str, fault: &str, outcome: Outcome) -> ExpectationResult {
        ExpectationResult {
            text: format!("recover within {within} of the heal of `{fault}`"),
            outcome,
            reason: (outcome == Outcome::Failed).then_some(Reason::NotRecovered),
            detail: format!("{outcome}"),
            measured_ms: None,
        }
    }

    fn titles(expectations: Vec<ExpectationResult>, reasons: &[(Reason, &str)]) -> Vec<String> {
        let verdict = Verdict {
            phase: Phase::Failed,
            expectations,
            reasons: reasons.iter().map(|(_, text)| (*text).to_owned()).collect(),
            reason_codes: reasons.iter().map(|(code, _)| code.clone()).collect(),
            lasted_ms: 0,
        };
        let Trial::Failed(failures) = Trial::of(&verdict) else { panic!("it has failed") };
        failures.iter().map(Failure::title).collect()
    }

    #[test]
    fn a_harmless_reason_does_not_cover_one_that_may_hide_a_failure() {
        let verdict = Verdict {
            phase: Phase::Invalid,
            expectations: Vec::new(),
            reasons: vec!["no load".to_owned(), "no answer".to_owned()],
            reason_codes: vec![Reason::LoadNotSent, Reason::NodeNotWatched],
            lasted_ms: 0,
        };
        assert_eq!(Trial::of(&verdict), Trial::Invalid(Reason::NodeNotWatched));
        assert_eq!(Trial::of(&verdict).why_invalid(&verdict), Some("no answer"));
    }

    #[test]
    fn only_a_check_of_the_user_is_marked_as_failed_on_a_busy_host() {
        let missed = recover("10s", "a", Outcome::Failed);
        let logged = ExpectationResult { reason: Some(Reason::LineLogged), ..missed.clone() };
        let marks = |reason_codes| {
            let expectations = vec![logged.clone(), missed.clone()];
            let verdict = Verdict {
                phase: Phase::Failed,
                expectations,
                reasons: Vec::new(),
                reason_codes,
                lasted_ms: 0,
            };
            failures(&verdict).iter().map(|failure| failure.is_on_busy_host).collect::<Vec<_>>()
        };
        assert_eq!(marks(vec![Reason::LineLogged]), [false, false]);
        assert_eq!(marks(vec![Reason::LineLogged, Reason::HostOverloaded]), [false, true]);
    }

    #[test]
    fn another_panic_is_another_failure_although_its_exit_status_is_the_same() {
        let exit = Trial::Failed(vec![unconditional(&Reason::NodeExited, "n-2 exited, at 3 s: exited (2)")]);
        let with = |line: &str| {
            let lines = [line.to_owned()];
            exit.clone().with_crash_messages(|node| (node == "n-2").then_some(&lines[..]))
        };
        assert_eq!(with("panic: no block 7"), with("panic: no block 12"));
        assert_ne!(with("panic: no block 7"), with("panic: closed channel"));
    }

    #[test]
    fn the_process_and_its_last_line_do_not_change_the_symptom_of_an_exit() {
        let text = "n-2 exited (process `app`), at 3 s: exited (2) at its start; it logged: no block 7";
        assert_eq!(unconditional(&Reason::NodeExited, text).symptom.what, "exited (2)");
    }

    #[test]
    fn a_slow_recovery_is_told_from_none() {
        let missed = || recover("10s", "a", Outcome::Failed);
        let with = |other| titles(vec![other, missed()], &[])[0].clone();
        assert_eq!(with(recover("30s", "a", Outcome::Passed)), "slow recovery (recover within 10s)");
        assert_eq!(with(recover("30s", "a", Outcome::Failed)), "NotRecovered (recover within 30s)");
        assert_eq!(with(recover("30s", "a", Outcome::Invalid)), "NotRecovered (recover within 10s)");
        assert_eq!(with(recover("30s", "b", Outcome::Passed)), "NotRecovered (recover within 10s)");
    }

    #[test]
    fn an_exit_comes_before_the_recovery_that_it_prevents_and_names_no_node() {
        let exit = (Reason::NodeExited, "n-2 exited during the run, at 3.1 s: exited (7) at its start");
        assert_eq!(
            titles(vec![recover("10s", "a", Outcome::Failed)], &[exit]),
            ["NodeExited (exited (7))", "NotRecovered (recover within 10s)"]
        );
    }

    #[test]
    fn a_crash_message_above_a_stack_trace_is_quoted_once() {
        let text = "n-2 exited, at 3 s: killed (6); it logged: main+0x1d";
        let lines = ["FATAL no tip", "main+0x1d"].map(str::to_owned);
        let quote = |trial: Trial| trial.with_crash_messages(|_| Some(&lines[..]));
        let exit = Trial::Failed(vec![unconditional(&Reason::NodeExited, text)]);
        let Trial::Failed(failures) = quote(quote(exit)) else { panic!("it has failed") };
        assert_eq!(failures[0].detail, format!("{text}; and before that: FATAL no tip"));
    }
}

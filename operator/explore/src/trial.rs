//! Reduces a verdict to what a search needs to know.

use netsplit_plan::experiment::{
    ExitMoment, ExpectationKind, ExpectationResult, Expected, Facts, Outcome, Phase, Problem, Reason, Verdict,
};
use netsplit_spec::format_duration;
use serde::{Deserialize, Serialize};

use crate::{crash, policy::Standing};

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

impl Symptom {
    /// Returns the name of an expectation in a symptom, which leaves out the fault of a recovery. Stored findings
    /// are matched by this name, so it must not change.
    pub fn name_of(result: &ExpectationResult) -> String {
        match result.expected.limit().filter(|_| result.expected.is_recovery()) {
            Some(limit) => format!("{} within {}", result.expected.kind, format_duration(limit)),
            None => result.text.clone(),
        }
    }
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
    /// The expectation that was missed. It is empty for a failure that needs none.
    pub expected: Expected,
    pub facts: Box<Facts>,
}

impl Failure {
    /// Returns whether this failure would fail any run, regardless of its faults and expectations.
    pub(crate) fn is_unconditional(&self) -> bool {
        UNCONDITIONAL.contains(&self.symptom.reason) || self.is_hang()
    }

    /// Returns whether a check of the user or of the Chain was missed, which leaves the chain running.
    pub(crate) fn is_of_check(&self) -> bool {
        self.symptom.reason.is_user_criterion()
            || matches!(self.symptom.reason, Reason::QueryFalse | Reason::AnswersDiffer)
    }

    /// Returns whether a node has exited, and has logged why.
    pub(crate) fn has_crash_message(&self) -> bool {
        self.symptom.reason == Reason::NodeExited
            && self.facts.exit.as_ref().is_some_and(|exit| self.symptom.what != exit.status.to_string())
    }

    /// Returns whether a node hung before the run's first fault.
    pub fn is_hang(&self) -> bool {
        self.symptom.reason == Reason::NodeHung && self.symptom.what.is_empty()
    }

    /// Adds the crash message in `lines` if the verdict quotes a later line, such as the end of a stack trace.
    fn quote_cause(&mut self, lines: &[String]) {
        if let Some(quoted) = &mut self.facts.message
            && crash::marked_message(std::slice::from_ref(quoted)).is_none()
            && let Some(cause) = crash::marked_message(lines)
        {
            self.detail = format!("{}; and before that: {cause}", self.detail);
            cause.clone_into(quoted);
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
        let first =
            || verdict.problems.first().cloned().unwrap_or_else(|| Problem::new(Reason::Unspecified, ""));
        match verdict.phase {
            Phase::Passed => Self::Passed,
            Phase::Failed => {
                let mut failures = failures(verdict);
                if failures.is_empty() {
                    failures.push(unconditional(Problem { text: verdict.reasons().join("; "), ..first() }));
                }
                Self::Failed(failures)
            }
            _ => {
                let mut all = verdict.reason_codes().into_iter();
                let doubt = all.find(|reason| Standing::of_reason(reason) == Standing::Doubtful);
                Self::Invalid(doubt.unwrap_or_else(|| first().reason))
            }
        }
    }

    /// Returns the verdict's text for the reason code of an Invalid run.
    pub fn why_invalid<'a>(&self, verdict: &'a Verdict) -> Option<&'a str> {
        let Self::Invalid(reason) = self else { return None };
        verdict.problem(reason).map(|problem| problem.text.as_str())
    }

    /// Distinguishes crashes that have the same exit status by adding their messages. `lines_of` returns the
    /// errors and the last log lines of the node with that name.
    #[must_use]
    pub fn with_crash_messages<'a>(mut self, lines_of: impl Fn(&str) -> Option<&'a [String]>) -> Self {
        if let Self::Failed(failures) = &mut self {
            for failure in failures {
                let lines = failure.facts.exited_node().and_then(&lines_of);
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
        self.describe_crashes(|node| lines_of(node).map_or_default(crash::messages_in_any_build))
    }

    /// Replaces each crash with one failure for each of its messages.
    fn describe_crashes(self, messages_of: impl Fn(&str) -> Vec<String>) -> Self {
        let Self::Failed(failures) = self else { return self };
        let describe = |failure: Failure| {
            let messages = failure.facts.exited_node().map_or_default(&messages_of);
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

    pub(crate) fn has_crash_in_shutdown(&self) -> bool {
        let Self::Failed(failures) = self else { return false };
        failures
            .iter()
            .filter_map(|it| it.facts.exit.as_ref())
            .any(|exit| exit.moment == ExitMoment::InShutdown)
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
                    | Reason::NodeAnsweredLate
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
    let of_problem = |problem: &Problem| {
        let mut failure = unconditional(problem.clone());
        // An exit that has made an expectation Invalid has no status.
        if let Some(result) = source(verdict, problem).filter(|_| problem.reason == Reason::NodeExited) {
            failure.symptom.what.clone_from(&result.detail);
        }
        failure
    };
    let problems = verdict.problems.iter().filter(|problem| UNCONDITIONAL.contains(&problem.reason));
    let mut failures: Vec<Failure> = problems.map(of_problem).collect();
    for result in verdict.expectations.iter().filter(|result| result.outcome == Outcome::Failed) {
        let reason = result.reason.clone().unwrap_or(Reason::Unspecified);
        let facts = result.facts.clone();
        if UNCONDITIONAL.contains(&reason) {
            failures.push(unconditional(Problem { facts, ..Problem::new(reason, result.detail.as_str()) }));
            continue;
        }
        let late = (reason == Reason::NotRecovered).then(|| late_recovery(verdict, result)).flatten();
        // A hang is the same finding for any limit that it has exceeded.
        let what =
            if reason == Reason::NodeHung { "after a fault".to_owned() } else { Symptom::name_of(result) };
        failures.push(Failure {
            is_on_busy_host: reason.is_user_criterion() && verdict.problem(&Reason::HostOverloaded).is_some(),
            symptom: Symptom { reason, what },
            detail: late.filter(|_| !facts.standstill).unwrap_or(result).detail.clone(),
            // A slow recovery can be dismissed, and a silent node would be forgotten with it.
            is_slow_recovery: late.is_some() && silence(verdict).is_none(),
            expected: result.expected.clone(),
            facts,
        });
    }
    // A hang explains the other misses. Failures that have to be repeated before they count come last, so that they
    // hide no other.
    failures.sort_by_key(|failure| {
        let place = UNCONDITIONAL.iter().position(|reason| *reason == failure.symptom.reason);
        (
            place.unwrap_or(UNCONDITIONAL.len()),
            failure.symptom.reason != Reason::NodeHung,
            failure.is_on_busy_host,
            failure.is_slow_recovery,
        )
    });
    failures
}

/// Returns the failure for a problem that needs no expectation. The symptom of an exit is only its status,
/// because the logged line contains times and heights.
pub(crate) fn unconditional(Problem { reason, text, facts, .. }: Problem) -> Failure {
    let what = facts.exit.as_ref().map_or_default(|exit| exit.status.to_string());
    Failure {
        symptom: Symptom { reason, what },
        detail: text,
        is_slow_recovery: false,
        is_on_busy_host: false,
        expected: Expected::default(),
        facts,
    }
}

/// Returns the reason with which a run gave up on a node that did not answer. A node that came back within the longer
/// limit of `recover` does not count.
pub(crate) fn silence(verdict: &Verdict) -> Option<&Problem> {
    verdict.problems.iter().find(|problem| problem.facts.silent && !is_about_shorter_limit(verdict, problem))
}

/// Returns whether a run is Invalid only for a limit of `recover`, and has met a longer one.
pub(crate) fn is_only_late(verdict: &Verdict) -> bool {
    let is_harmless =
        |problem: &Problem| problem.reason == Reason::ExitExcused || is_about_shorter_limit(verdict, problem);
    verdict.phase == Phase::Invalid && has_recovered(verdict) && verdict.problems.iter().all(is_harmless)
}

/// Returns the result of the expectation that this problem comes from.
fn source<'a>(verdict: &'a Verdict, problem: &Problem) -> Option<&'a ExpectationResult> {
    verdict.expectations.get(problem.expectation?)
}

fn is_about_shorter_limit(verdict: &Verdict, problem: &Problem) -> bool {
    source(verdict, problem).is_some_and(|result| late_recovery(verdict, result).is_some())
}

/// Returns whether any `recover` expectation was met.
fn has_recovered(verdict: &Verdict) -> bool {
    verdict.expectations.iter().any(is_met_recovery)
}

fn is_met_recovery(result: &ExpectationResult) -> bool {
    result.outcome == Outcome::Passed && result.expected.kind == ExpectationKind::Recover
}

/// Returns a `recover` expectation for the same heal as `missed` that was met.
fn late_recovery<'a>(verdict: &'a Verdict, missed: &ExpectationResult) -> Option<&'a ExpectationResult> {
    let mut results = verdict.expectations.iter().filter(|_| missed.expected.is_recovery());
    results.find(|other| is_met_recovery(other) && other.expected.after == missed.expected.after)
}

#[cfg(test)]
mod tests;

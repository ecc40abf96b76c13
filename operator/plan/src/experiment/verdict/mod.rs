//! The phases, the verdict and the timeline of a run.

pub(crate) mod exit_status;
pub(crate) mod facts;
pub(crate) mod reason;

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{Expected, Facts, Problem, Reason};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The run waits until every node is running and its block stream is connected.
    #[default]
    Pending,
    /// The run observes the chain without faults.
    Baseline,
    /// The run applies and heals the faults.
    Running,
    /// The last fault is healed.
    Recovering,
    /// Every expectation was met.
    Passed,
    /// An expectation was not met.
    Failed,
    /// The run proves nothing, and says why.
    Invalid,
    /// The run was stopped from outside, or by the experiment's `abort`.
    Aborted,
}

impl Phase {
    /// Returns whether the baseline is over, and the run has not ended.
    pub fn is_after_baseline(self) -> bool {
        matches!(self, Self::Running | Self::Recovering)
    }

    pub fn is_final(self) -> bool {
        matches!(self, Self::Passed | Self::Failed | Self::Invalid | Self::Aborted)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pending => "Pending",
            Self::Baseline => "Baseline",
            Self::Running => "Running",
            Self::Recovering => "Recovering",
            Self::Passed => "Passed",
            Self::Failed => "Failed",
            Self::Invalid => "Invalid",
            Self::Aborted => "Aborted",
        }
    }
}

impl fmt::Display for Phase {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// The exit code of `netsplit run`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitCode {
    Passed = 0,
    Failed = 1,
    Usage = 2,
    /// The run was Invalid or Aborted.
    Invalid = 3,
}

/// The result of a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "VerdictJson", into = "VerdictJson")]
pub struct Verdict {
    /// One of the four final phases.
    pub phase: Phase,
    /// The result of each expectation, in the order of the spec.
    pub expectations: Vec<ExpectationResult>,
    /// The reasons why the run did not pass, and anything else that a reader must know, such as a heal that
    /// was not confirmed.
    pub problems: Vec<Problem>,
    /// The time from the start of the baseline to this verdict, or from the start of the run if it had no
    /// baseline.
    pub lasted_ms: u64,
}

/// The JSON of a verdict. It repeats the sentences and the codes of `problems` in two lists, which are documented
/// and easier to use in scripts.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct VerdictJson {
    phase: Phase,
    expectations: Vec<ExpectationResult>,
    reasons: Vec<String>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    reason_codes: Vec<Reason>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    problems: Vec<Problem>,
    lasted_ms: u64,
}

impl From<Verdict> for VerdictJson {
    fn from(Verdict { phase, expectations, problems, lasted_ms }: Verdict) -> Self {
        let (reasons, reason_codes) =
            problems.iter().map(|problem| (problem.text.clone(), problem.reason.clone())).unzip();
        Self { phase, expectations, reasons, reason_codes, problems, lasted_ms }
    }
}

impl TryFrom<VerdictJson> for Verdict {
    type Error = &'static str;

    /// Refuses the JSON of an earlier release that was not migrated, whose reasons would be lost.
    fn try_from(json: VerdictJson) -> Result<Self, Self::Error> {
        let VerdictJson { phase, expectations, reasons, problems, lasted_ms, .. } = json;
        if reasons.len() != problems.len() {
            return Err("the verdict does not have one of its `problems` for each of its `reasons`");
        }
        Ok(Self { phase, expectations, problems, lasted_ms })
    }
}

impl Verdict {
    /// Returns the verdict of a run that ended before its expectations could be judged.
    pub fn unjudged(phase: Phase, why: Problem, lasted_ms: u64) -> Self {
        Self { phase, expectations: Vec::new(), problems: vec![why], lasted_ms }
    }

    /// Returns the sentence of each problem.
    pub fn reasons(&self) -> Vec<&str> {
        self.problems.iter().map(|problem| problem.text.as_str()).collect()
    }

    pub fn reason_codes(&self) -> Vec<Reason> {
        self.problems.iter().map(|problem| problem.reason.clone()).collect()
    }

    /// Returns the first problem with this code.
    pub fn problem(&self, reason: &Reason) -> Option<&Problem> {
        self.problems.iter().find(|problem| problem.reason == *reason)
    }

    pub fn exit_code(&self) -> ExitCode {
        match self.phase {
            Phase::Passed => ExitCode::Passed,
            Phase::Failed => ExitCode::Failed,
            _ => ExitCode::Invalid,
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ExpectationResult {
    /// The expectation in words, such as `stall within 5s`.
    pub text: String,
    pub outcome: Outcome,
    /// The reason why the expectation was not met, or `None` if it was met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Reason>,
    /// What was observed, as one sentence.
    pub detail: String,
    /// The time that was measured against `within`, if the expectation has that limit.
    pub measured_ms: Option<u64>,
    #[serde(flatten)]
    pub expected: Expected,
    /// What the result is about. Its fault is that of `expected`, unless another one has decided the result, such
    /// as an earlier turn.
    #[serde(flatten)]
    pub facts: Box<Facts>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Passed,
    Failed,
    /// The expectation was missed or could not be decided, for a reason other than the chain.
    Invalid,
    /// The run ended before the expectation could be judged.
    NotJudged,
}

impl fmt::Display for Outcome {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Invalid => "invalid",
            Self::NotJudged => "not judged",
        })
    }
}

/// One line of the timeline.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct TimelineEvent {
    pub at_ms: u64,
    pub kind: TimelineKind,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum TimelineKind {
    Phase,
    FaultApplied,
    FaultProven,
    FaultHealed,
    FaultViolated,
    Reconnect,
    NodeDown,
    NodeUp,
    FinalityStopped,
    FinalityResumed,
    Fork,
    HostOverloaded,
    Expectation,
    Verdict,
    Note,
}

//! The phases, the verdict and the timeline of a run.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::reason::Reason;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Phase {
    /// The run waits until every node is running and its block stream is connected.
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
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    /// One of the four final phases.
    pub phase: Phase,
    /// The result of each expectation, in the order of the spec.
    pub expectations: Vec<ExpectationResult>,
    /// The reasons why the run did not pass, and anything else that a reader must know, such as a heal that
    /// was not confirmed.
    pub reasons: Vec<String>,
    /// The code of each of `reasons`, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub reason_codes: Vec<Reason>,
    /// The time from the start of the baseline to this verdict, or from the start of the run if it had no
    /// baseline.
    pub lasted_ms: u64,
}

impl Verdict {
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

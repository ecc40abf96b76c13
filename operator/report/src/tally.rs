//! Counts the results of the runs of one experiment, or of a whole suite.

use std::{collections::BTreeMap, fmt};

use netsplit_plan::experiment::{ExitCode, Phase};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::figures::{self, Figure, Spread};

/// The result of one run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Ending {
    Passed,
    Failed,
    Aborted,
    /// The run has no verdict, because the suite ended before it or its testnet was refused.
    NotRun,
    /// The run was Invalid, or has a result from another release that is unknown here.
    #[serde(other)]
    Invalid,
}

impl From<Phase> for Ending {
    fn from(phase: Phase) -> Self {
        match phase {
            Phase::Passed => Self::Passed,
            Phase::Failed => Self::Failed,
            Phase::Aborted => Self::Aborted,
            _ => Self::Invalid,
        }
    }
}

impl Ending {
    /// Returns whether the run says anything about the chain.
    pub fn is_judged(self) -> bool {
        matches!(self, Self::Passed | Self::Failed)
    }

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Passed => "passed",
            Self::Failed => "failed",
            Self::Invalid => "invalid",
            Self::Aborted => "aborted",
            Self::NotRun => "not run",
        }
    }
}

/// The combined verdict of several runs. The JSON keys are stable: add new ones, but never rename one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Tally {
    /// The phase is Failed if any run failed, Passed if there is at least one run and all passed, and
    /// otherwise Invalid.
    pub phase: Phase,
    pub runs: usize,
    pub passed: usize,
    pub failed: usize,
    pub invalid: usize,
    pub aborted: usize,
    pub not_run: usize,
}

impl FromIterator<Ending> for Tally {
    fn from_iter<I: IntoIterator<Item = Ending>>(endings: I) -> Self {
        let endings: Vec<Ending> = endings.into_iter().collect();
        let count = |wanted| endings.iter().filter(|ending| **ending == wanted).count();
        let passed = count(Ending::Passed);
        let failed = count(Ending::Failed);
        let phase = if failed > 0 {
            Phase::Failed
        } else if passed > 0 && passed == endings.len() {
            Phase::Passed
        } else {
            Phase::Invalid
        };
        Self {
            phase,
            runs: endings.len(),
            passed,
            failed,
            invalid: count(Ending::Invalid),
            aborted: count(Ending::Aborted),
            not_run: count(Ending::NotRun),
        }
    }
}

impl Tally {
    pub fn exit_code(&self) -> ExitCode {
        match self.phase {
            Phase::Passed => ExitCode::Passed,
            Phase::Failed => ExitCode::Failed,
            _ => ExitCode::Invalid,
        }
    }

    /// Returns the number of runs that say anything about the chain, which are those that passed or failed.
    pub fn judged(&self) -> usize {
        self.passed + self.failed
    }

    /// Returns one result for all runs. If they all have the same result, it is that one.
    pub fn ending(&self) -> Ending {
        match self.phase {
            Phase::Invalid if self.not_run == self.runs => Ending::NotRun,
            Phase::Invalid if self.aborted == self.runs => Ending::Aborted,
            phase => phase.into(),
        }
    }
}

/// Formats the tally like `3 of 5 passed, 1 failed, 1 not run`.
impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} of {} passed", self.passed, self.runs)?;
        let others = [
            (self.failed, Ending::Failed),
            (self.invalid, Ending::Invalid),
            (self.aborted, Ending::Aborted),
            (self.not_run, Ending::NotRun),
        ];
        let mut others = others.into_iter().filter(|(count, _)| *count > 0);
        others.try_for_each(|(count, ending)| write!(f, ", {count} {}", ending.as_str()))
    }
}

/// The parts of a run that are compared with other runs.
#[derive(Clone, Debug)]
pub struct Measured {
    pub ending: Ending,
    figures: BTreeMap<Figure, f64>,
}

impl Measured {
    /// Extracts the figures of a run. A run that proves nothing has no figures, because a busy machine may
    /// have distorted them.
    pub fn of(ending: Ending, outcome: &Value) -> Self {
        Self { ending, figures: if ending.is_judged() { figures::of(outcome) } else { BTreeMap::new() } }
    }
}

/// Returns the spread of each figure that any of the runs has.
pub fn spreads<'a>(runs: impl IntoIterator<Item = &'a Measured>) -> BTreeMap<Figure, Spread> {
    let mut values: BTreeMap<Figure, Vec<f64>> = BTreeMap::new();
    for (figure, value) in runs.into_iter().flat_map(|run| &run.figures) {
        values.entry(figure.clone()).or_default().push(*value);
    }
    values.into_iter().filter_map(|(figure, values)| Some((figure, Spread::of(values)?))).collect()
}

#[cfg(test)]
mod tests {
    use super::{Ending::*, *};

    #[test]
    fn only_runs_that_have_all_passed_pass_and_a_failure_comes_first() {
        let cases: [(&[Ending], ExitCode); 7] = [
            (&[Passed, Passed], ExitCode::Passed),
            (&[], ExitCode::Invalid),
            (&[Passed, NotRun], ExitCode::Invalid),
            (&[Passed, Aborted], ExitCode::Invalid),
            (&[Invalid, Passed], ExitCode::Invalid),
            (&[Failed, Passed], ExitCode::Failed),
            (&[Invalid, Failed, Aborted, NotRun], ExitCode::Failed),
        ];
        for (endings, code) in cases {
            assert_eq!(endings.iter().copied().collect::<Tally>().exit_code(), code, "{endings:?}");
        }
    }
}

//! Reads an `Experiment`'s spec, and records for the checks which of its parts could be read.

use std::time::Duration;

use super::Fields;
use crate::crash_point::CrashPoint;
use crate::expectation::{Expectation, ForkLimits, LatencyLimits};
use crate::experiment::{Experiment, Fault, FaultKind, Ramp};
use crate::report::Report;
use crate::tree::Node;
use crate::trigger::Milestone;
use crate::units::Share;

/// An experiment in which unreadable values are replaced by placeholders. The other fields repeat parts of it
/// with `None` instead of a placeholder, so that checks do not confuse one with a real value.
pub(crate) struct Draft {
    pub experiment: Experiment,
    pub testnet: Option<String>,
    pub faults: Vec<FaultDraft>,
    pub expect: Vec<ExpectDraft>,
    /// Whether every field could be read, so that rules about several fields can be checked.
    pub whole: bool,
}

pub(crate) struct FaultDraft {
    pub name: Option<String>,
    pub at: Option<Duration>,
    pub has_trigger: bool,
    pub before: Option<CrashPoint>,
    pub awaits: Option<Milestone>,
    pub lasts: Option<Duration>,
    pub every: Option<Duration>,
    pub repeat: Option<u32>,
    pub ramp: Option<Ramp>,
    pub kill_after: Option<Duration>,
    pub kind: Option<FaultKind>,
}

#[derive(Default)]
pub(crate) struct ExpectDraft {
    /// The kind of expectation, which is empty if it could not be read.
    pub word: &'static str,
    pub within: Option<Duration>,
    pub after: Option<String>,
    pub latency: LatencyLimits,
    pub at_least: Option<u32>,
    pub of: Option<Vec<String>>,
    pub share: Option<Share>,
    pub forks: ForkLimits,
    pub download: Option<crate::Download>,
    /// The expectation as it was read, if it is a user-defined check.
    pub check: Option<Expectation>,
}

/// Reads an experiment. `spec` is `None` if it is missing, which has already been reported.
pub(crate) fn read(report: &mut Report, spec: Option<&Node>, name: String) -> Draft {
    let before = report.problems.len();
    let experiment = Experiment { name, ..super::spec(report, spec) };
    Draft { whole: spec.is_some() && report.problems.len() == before, ..Draft::of(report, experiment) }
}

pub(crate) fn abort_has_limit(report: &mut Report, abort: &Fields<'_>) {
    if abort.get("silent").is_none() {
        report.problem(&abort.path, "has no limit: write for example `silent: 60s`");
    }
}

impl Draft {
    /// Creates the draft of an experiment. `report` is either the report from reading it, or a new one.
    pub fn of(report: &Report, experiment: Experiment) -> Self {
        let fault = |(n, fault)| FaultDraft::of(report, &format!("spec.faults[{n}]"), fault);
        let expected = |(n, expectation)| ExpectDraft::of(report, &format!("spec.expect[{n}]"), expectation);
        Self {
            testnet: report.was_read("spec.testnet").then(|| experiment.testnet.clone()),
            faults: experiment.faults.iter().enumerate().map(fault).collect(),
            expect: experiment.expect.iter().enumerate().map(expected).collect(),
            whole: true,
            experiment,
        }
    }
}

impl FaultDraft {
    fn of(report: &Report, path: &str, fault: &Fault) -> Self {
        let was_read = |field| report.was_read(&format!("{path}.{field}"));
        Self {
            name: fault.name.clone(),
            at: was_read("at").then_some(fault.at),
            has_trigger: fault.has_trigger(),
            before: fault.before.clone(),
            awaits: fault.awaits,
            lasts: was_read("for").then_some(fault.lasts),
            every: fault.every,
            repeat: fault.repeat,
            ramp: fault.ramp,
            kill_after: fault.kill_after,
            kind: was_read("kind").then(|| fault.kind.clone()),
        }
    }
}

impl ExpectDraft {
    fn new(word: &'static str) -> Self {
        Self { word, ..Self::default() }
    }

    fn of(report: &Report, path: &str, expectation: &Expectation) -> Self {
        if !report.was_read(path) {
            return Self::default();
        }
        let all = Self::from(expectation);
        let was_read = |field| report.was_read(&format!("{path}.{}.{field}", all.word));
        Self {
            within: all.within.filter(|_| was_read("within")),
            at_least: all.at_least.filter(|_| was_read("atLeast")),
            of: all.of.filter(|_| was_read("of")),
            ..all
        }
    }
}

impl From<&Expectation> for ExpectDraft {
    fn from(expectation: &Expectation) -> Self {
        let check = |word, within| Self { within, check: Some(expectation.clone()), ..Self::new(word) };
        match expectation {
            Expectation::Log(log) => Self { after: log.after.clone(), ..check("log", log.within) },
            Expectation::Metric(_) => check("metric", None),
            Expectation::Query(query) => check("query", query.within),
            Expectation::Script(script) => check("script", script.within),
            Expectation::Check(named) => check("check", named.within),
            Expectation::Durability {} => check("durability", None),
            Expectation::Stall { within, after } => {
                Self { within: Some(*within), after: after.clone(), ..Self::new("stall") }
            }
            Expectation::Recover { within, after } => {
                Self { within: Some(*within), after: after.clone(), ..Self::new("recover") }
            }
            Expectation::Progress { within } => Self { within: Some(*within), ..Self::new("progress") },
            Expectation::HonestPeer { of, within } => {
                Self { of: Some(of.clone()), within: Some(*within), ..Self::new("honestPeer") }
            }
            Expectation::Anonymity { guessed_at_most } => {
                Self { share: Some(*guessed_at_most), ..Self::new("anonymity") }
            }
            Expectation::Converge { within, after } => {
                Self { within: Some(*within), after: after.clone(), ..Self::new("converge") }
            }
            Expectation::Forks(forks) => Self { forks: *forks, ..Self::new("forks") },
            Expectation::Download(download) => {
                Self { download: Some(*download), within: Some(download.within), ..Self::new("download") }
            }
            Expectation::Agreement {} => Self::new("agreement"),
            Expectation::Validity {} => Self::new("validity"),
            Expectation::Latency(limits) => Self { latency: *limits, ..Self::new("latency") },
            Expectation::Throughput { at_least } => {
                Self { at_least: Some(*at_least), ..Self::new("throughput") }
            }
        }
    }
}

//! Compares two sets of runs by experiment, showing their verdicts and each figure with its spread.

mod failures;
mod gate;
mod read;
mod show;
mod statistic;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use netsplit_plan::experiment::ExitCode;
use serde::Serialize;

use self::{
    failures::{Failures, Unmatched},
    gate::{Finding, Gate},
    statistic::{Change, LEAST_RUNS},
};
pub use self::{gate::Threshold, read::Runs};
use crate::{
    figures::{Figure, Kind, Spread},
    tally::{self, Measured, Tally},
};

/// The output of `netsplit compare --json`. The JSON keys are stable: add new ones, but never rename one.
#[derive(Debug, Serialize)]
pub struct Comparison {
    experiments: Vec<Experiment>,
    /// The gate's decision, which is null unless a gate was requested.
    gate: Option<Decision>,
}

#[derive(Debug, Serialize)]
struct Experiment {
    name: String,
    old: Option<Tally>,
    new: Option<Tally>,
    /// The finding for the experiment's verdicts.
    finding: Finding,
    /// The reasons for which the experiment fails in NEW and never failed in OLD.
    #[serde(rename = "newFailures", skip_serializing_if = "Vec::is_empty")]
    new_failures: Vec<String>,
    /// The reasons for which the experiment fails in NEW, if the reports do not show whether OLD had them
    /// too.
    #[serde(rename = "uncertainFailures", skip_serializing_if = "Vec::is_empty")]
    uncertain_failures: Vec<String>,
    figures: Vec<Compared>,
}

#[derive(Debug, Serialize)]
struct Compared {
    #[serde(flatten)]
    figure: Figure,
    old: Option<Spread>,
    new: Option<Spread>,
    change: Option<Change>,
    /// The threshold as a fraction. It is null if the gate does not apply to this figure.
    threshold: Option<f64>,
    finding: Finding,
}

#[derive(Debug, Serialize)]
struct Decision {
    result: Answer,
    /// A description of each regression, and of each item that could not be decided.
    reasons: Vec<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum Answer {
    NoRegression,
    Regression,
    CannotTell,
}

impl Comparison {
    /// Compares two sets of runs. If any threshold is given, the comparison gates on the verdicts and on the
    /// figures that have a threshold.
    pub fn of(old: &Runs, new: &Runs, thresholds: &[Threshold]) -> Self {
        let gate = Gate(thresholds);
        let names: BTreeSet<&String> = old.all.keys().chain(new.all.keys()).collect();
        let none = Failures::default();
        let experiment = |name: &String| {
            let [old_failures, new_failures] =
                [old, new].map(|side| side.failures.get(name).unwrap_or(&none));
            let [old, new] = [old, new].map(|side| side.all.get(name).map_or(&[][..], Vec::as_slice));
            Experiment::of(name, old, new, new_failures.unmatched_in(old_failures), gate)
        };
        let experiments: Vec<Experiment> = names.into_iter().map(experiment).collect();
        let decision = gate.is_enabled().then(|| Decision::of(&experiments, gate, old.share_a_run(new)));
        Self { gate: decision, experiments }
    }

    /// Returns the exit code. A comparison without a gate always succeeds.
    pub fn exit_code(&self) -> ExitCode {
        match self.gate.as_ref().map(|decision| decision.result) {
            None | Some(Answer::NoRegression) => ExitCode::Passed,
            Some(Answer::Regression) => ExitCode::Failed,
            Some(Answer::CannotTell) => ExitCode::Invalid,
        }
    }
}

impl Experiment {
    fn of(
        name: &str,
        old_runs: &[Measured],
        new_runs: &[Measured],
        unmatched: Unmatched,
        gate: Gate<'_>,
    ) -> Self {
        let tally =
            |runs: &[Measured]| (!runs.is_empty()).then(|| runs.iter().map(|run| run.ending).collect());
        let old: Option<Tally> = tally(old_runs);
        let new: Option<Tally> = tally(new_runs);
        let finding = match (&old, &new) {
            (Some(old), Some(new)) => Finding::of_verdicts(old, new, &unmatched),
            (Some(_), None) => Finding::MissingInNew,
            (None, _) => Finding::OnlyInNew,
        };
        let before = tally::spreads(old_runs);
        let after = tally::spreads(new_runs);
        let judged = new.map_or(0, |new| new.judged());
        let compared = |figure: &Figure| {
            let threshold = gate.threshold(figure.kind);
            Compared::of(figure, before.get(figure), after.get(figure), judged, threshold)
        };
        let figures: BTreeSet<&Figure> = before.keys().chain(after.keys()).collect();
        Self {
            name: name.to_owned(),
            old,
            new,
            finding,
            new_failures: unmatched.new,
            uncertain_failures: unmatched.uncertain,
            figures: figures.into_iter().map(compared).collect(),
        }
    }

    fn has_enough_runs(&self) -> bool {
        [self.old, self.new].iter().all(|side| side.is_some_and(|tally| tally.judged() >= LEAST_RUNS))
    }
}

impl Compared {
    /// Compares one figure. `judged` is the number of new runs that could have measured it.
    fn of(
        figure: &Figure,
        old: Option<&Spread>,
        new: Option<&Spread>,
        judged: usize,
        threshold: Option<f64>,
    ) -> Self {
        let change = old.zip(new).map(|(old, new)| statistic::change(&old.values, &new.values));
        let finding = match change.map(|change| Finding::of_figure(figure.kind, change.interval, threshold)) {
            None if old.is_none() => Finding::OnlyInNew,
            Some(bad @ (Finding::Regression | Finding::Worse)) => bad,
            // A run in which the figure is missing may be the worst one, for example because it never
            // recovered.
            Some(finding) if new.is_some_and(|new| new.values.len() == judged) => finding,
            _ => Finding::MissingInNew,
        };
        Self { figure: figure.clone(), old: old.cloned(), new: new.cloned(), change, threshold, finding }
    }
}

impl Decision {
    fn of(experiments: &[Experiment], gate: Gate<'_>, share_a_run: bool) -> Self {
        let mut regressions = Vec::new();
        let mut open = Vec::new();
        for experiment in experiments {
            let name = &experiment.name;
            let verdicts = (experiment.finding, format!("{name}: {}", experiment.why()));
            if let Some(new) = experiment.new.filter(|new| experiment.old.is_none() && new.failed > 0) {
                open.push(format!("{name}: it fails in NEW ({new}), and OLD has no run of it"));
            }
            // If there are too few runs to compare the verdicts, each figure would only repeat that.
            let is_relevant =
                |one: &&Compared| one.finding == Finding::Regression || experiment.has_enough_runs();
            let gated = experiment.figures.iter().filter(|one| one.threshold.is_some()).filter(is_relevant);
            let figures = gated.map(|one| (one.finding, format!("{name}: {}", one.why())));
            for (finding, why) in std::iter::once(verdicts).chain(figures) {
                if finding == Finding::Regression {
                    regressions.push(why);
                } else if finding.is_undecided() {
                    open.push(why);
                }
            }
        }
        let all = || experiments.iter().flat_map(|experiment| &experiment.figures);
        let is_unknown = |kind: &Kind| !all().any(|one| one.figure.kind == *kind && one.old.is_some());
        let unmeasured = Kind::ALL.into_iter().filter(|kind| gate.names(*kind)).filter(is_unknown);
        open.extend(
            unmeasured.map(|kind| format!("the gate names {kind}, which no run of OLD has measured")),
        );
        if share_a_run && regressions.is_empty() && open.is_empty() {
            open.push("OLD and NEW contain the same run".to_owned());
        }
        let result = if !regressions.is_empty() {
            Answer::Regression
        } else if open.is_empty() {
            Answer::NoRegression
        } else {
            Answer::CannotTell
        };
        Self { result, reasons: [regressions, open].concat() }
    }
}

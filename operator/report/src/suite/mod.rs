//! The report of several runs. It has one summary, one JUnit file, and an index page that links to the report
//! of each run.
//!
//! A suite lists all its runs from the start, each marked as not run. The report can therefore be written at
//! any time, and the report of an interrupted suite never looks complete.

mod folder;
mod index;
mod names;
mod summary;

use std::{collections::BTreeMap, path::PathBuf};

use anyhow::{Context as _, Result};
use netsplit_outcome::RunOutcome;
use quick_junit::TestSuite;
use serde_json::{Value, json};

pub use self::folder::{INDEX, JSON, check, prepare};
pub(crate) use self::folder::{MARKDOWN, RUNS, is_ours};
pub use crate::tally::Tally;
use crate::{
    About, about,
    figures::{Figure, Spread},
    junit,
    tally::{self, Ending, Measured},
};

/// An experiment of a suite.
#[derive(Clone, Debug)]
pub struct Member {
    pub experiment: String,
    pub testnet: String,
    /// The name of the experiment's file, as it appears in messages.
    pub file: String,
}

/// One run of a suite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Turn {
    /// The index of the experiment among the members.
    pub member: usize,
    /// The number of the repeat, starting at 0.
    pub repeat: usize,
}

/// The runs of several experiments, or several runs of one, and how they have ended so far.
#[derive(Debug)]
pub struct Suite {
    started_ms: u64,
    repeats: usize,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    member: Member,
    /// The experiment's name, made unique within the suite.
    name: String,
    /// The name of the experiment's folder within [`RUNS`].
    folder: String,
    runs: Vec<Run>,
}

#[derive(Debug)]
struct Run {
    measured: Measured,
    /// The reason why the run did not pass.
    reason: Option<String>,
    warnings: Vec<String>,
    lasted_ms: Option<u64>,
    /// The folder of the run's report, relative to the suite's folder.
    report: Option<String>,
    /// The output of `netsplit run --json` for this run, or null if it was not run.
    outcome: Value,
    junit: TestSuite,
}

impl Run {
    fn missing(name: &str, why: &str) -> Self {
        Self {
            measured: Measured::of(Ending::NotRun, &Value::Null),
            reason: Some(why.to_owned()),
            warnings: Vec::new(),
            lasted_ms: None,
            report: None,
            outcome: Value::Null,
            junit: junit::not_run(name, why),
        }
    }
}

impl Entry {
    fn tally(&self) -> Tally {
        self.runs.iter().map(|run| run.measured.ending).collect()
    }

    fn spreads(&self) -> BTreeMap<Figure, Spread> {
        tally::spreads(self.runs.iter().map(|run| &run.measured))
    }

    /// Returns the reason of the first failed run, or else of the first run that did not pass.
    fn reason(&self) -> Option<&str> {
        let failed = self.runs.iter().filter(|run| run.measured.ending == Ending::Failed);
        failed.chain(&self.runs).find_map(|run| run.reason.as_deref())
    }

    fn lasted_ms(&self) -> Option<u64> {
        self.runs.iter().filter_map(|run| run.lasted_ms).reduce(u64::saturating_add)
    }
}

impl Suite {
    /// Creates a suite in which each member runs `repeats` times.
    pub fn new(members: Vec<Member>, repeats: usize, started_ms: u64) -> Self {
        let names = names::unique(&members);
        let folders = names::folders(&names);
        let entry = |((member, name), folder): ((Member, String), String)| {
            let run =
                |repeat| Run::missing(&names::of_run(&name, repeat, repeats), "the suite did not reach it");
            Entry { runs: (0..repeats).map(run).collect(), member, name, folder }
        };
        Self {
            started_ms,
            repeats,
            entries: members.into_iter().zip(names).zip(folders).map(entry).collect(),
        }
    }

    /// Returns the runs in order. Every member runs once before any runs again, so that changes in the
    /// machine's speed affect all members equally.
    pub fn turns(&self) -> Vec<Turn> {
        let round = |repeat| (0..self.entries.len()).map(move |member| Turn { member, repeat });
        (0..self.repeats).flat_map(round).collect()
    }

    /// Returns the name of a run, which is unique within the suite.
    pub fn name(&self, turn: Turn) -> String {
        names::of_run(&self.entries[turn.member].name, turn.repeat, self.repeats)
    }

    /// Returns the folder for the report of a run, relative to the suite's folder.
    pub fn folder(&self, turn: Turn) -> PathBuf {
        format!("{}/{}/{}", RUNS, self.entries[turn.member].folder, turn.repeat + 1).into()
    }

    /// Records the verdict of a run. `has_report` is whether its report was written to its
    /// [folder](Self::folder).
    pub fn record(
        &mut self,
        turn: Turn,
        outcome: &RunOutcome,
        about: &About,
        has_report: bool,
    ) -> Result<()> {
        let json = serde_json::to_value(outcome.brief()).context("cannot write the outcome as JSON")?;
        let ending = Ending::from(outcome.verdict.phase);
        let name = self.name(turn);
        let report = has_report.then(|| self.folder(turn).display().to_string());
        let names = junit::Names { suite: &name, class: &name, folder: report.as_deref() };
        self.entries[turn.member].runs[turn.repeat] = Run {
            measured: Measured::of(ending, &json),
            reason: outcome
                .verdict
                .problems
                .first()
                .filter(|_| ending != Ending::Passed)
                .map(|problem| problem.text.clone()),
            warnings: outcome.warnings.clone(),
            lasted_ms: Some(outcome.verdict.lasted_ms),
            junit: junit::run_suite(outcome, about, &names),
            report,
            outcome: json,
        };
        Ok(())
    }

    /// Records why a run has no verdict.
    pub fn skip(&mut self, turn: Turn, why: &str) {
        self.entries[turn.member].runs[turn.repeat] = Run::missing(&self.name(turn), why);
    }

    /// Returns the combined verdict of all runs.
    pub fn tally(&self) -> Tally {
        self.entries.iter().flat_map(|entry| &entry.runs).map(|run| run.measured.ending).collect()
    }

    /// Returns the content of `suite.json`, which `--json` also prints. The keys are stable: add new ones,
    /// but never rename one.
    pub fn json(&self) -> Value {
        let run = |run: &Run| {
            json!({
                "phase": run.measured.ending, "reason": run.reason, "report": run.report, "outcome": run.outcome,
            })
        };
        let entry = |entry: &Entry| {
            json!({
                "name": entry.name,
                "experiment": entry.member.experiment,
                "testnet": entry.member.testnet,
                "file": entry.member.file,
                "verdict": entry.tally(),
                "runs": entry.runs.iter().map(run).collect::<Vec<_>>(),
            })
        };
        json!({
            "version": version(),
            "startedAt": about::instant(self.started_ms),
            "repeats": self.repeats,
            "verdict": self.tally(),
            "experiments": self.entries.iter().map(entry).collect::<Vec<_>>(),
        })
    }

    fn junit(&self) -> Result<String> {
        let runs = self.entries.iter().flat_map(|entry| &entry.runs);
        junit::document(runs.map(|run| run.junit.clone()))
    }
}

fn version() -> String {
    format!("netsplit {}", netsplit_version::TEXT)
}

fn seconds(ms: Option<u64>) -> String {
    ms.map_or_else(|| "-".to_owned(), |ms| format!("{:.1} s", ms as f64 / 1_000.0))
}

#[cfg(test)]
pub(crate) mod tests {
    use netsplit_outcome::sample;
    use netsplit_plan::experiment::ExitCode;

    use super::*;
    use crate::about::tests::about;

    pub fn member(experiment: &str, file: &str) -> Member {
        Member { experiment: experiment.to_owned(), testnet: "net".to_owned(), file: file.to_owned() }
    }

    /// Returns a suite of two experiments with the same name and two runs each. The last run is missing.
    pub fn interrupted(second: &RunOutcome) -> Suite {
        let mut suite = Suite::new(vec![member("split", "ci/a.yaml"), member("split", "ci/b.yaml")], 2, 1);
        let outcomes = [&sample::passed(), second, &sample::passed()];
        for (turn, outcome) in suite.turns().into_iter().zip(outcomes) {
            suite.record(turn, outcome, &about(), true).unwrap();
        }
        suite
    }

    #[test]
    fn a_run_that_is_missing_is_an_error_in_every_form() {
        let suite = interrupted(&sample::passed());
        assert_eq!(suite.tally().exit_code(), ExitCode::Invalid);
        let json = suite.json();
        assert_eq!(json["verdict"]["phase"], "Invalid");
        assert_eq!(json["experiments"][1]["runs"][1]["phase"], "NotRun");
        let junit = suite.junit().unwrap();
        assert!(
            junit.contains("<testsuites tests=\"10\" failures=\"0\" errors=\"1\" time=\"90.000\">"),
            "{junit}"
        );
        let (_, case) = junit.split_once("name=\"verdict\" classname=\"split@b.yaml, run 2\">").unwrap();
        assert!(case.trim_start().starts_with("<error "), "{junit}");
        for text in [suite.summary(), suite.markdown(), index::render(&suite)] {
            assert!(text.contains("INVALID") && text.contains("3 of 4 passed, 1 not run"), "{text}");
        }
    }

    #[test]
    fn the_summary_says_how_often_each_has_passed_and_why_not() {
        let suite = interrupted(&sample::failed());
        let expected = "\
EXPERIMENT    VERDICT  PASSED    TIME  WHY
split@a.yaml  PASSED   2 of 2  60.0 s
split@b.yaml  FAILED   0 of 2  30.0 s  recover within 10s: no new final block within 10 s

FAILED  2 of 4 passed, 1 failed, 1 not run
";
        assert_eq!(suite.summary(), expected);
        assert!(suite.markdown().contains("| split@a.yaml | recovery | 412 ms (412 to 412) |"));
        assert!(index::render(&suite).contains("href=\"runs/split@b.yaml/1/report.html\""));
    }
}

//! Writes the report of a run. A report has one HTML file for people, JSON and JUnit files for programs, and
//! the spec that repeats the run. If the run did not pass, it also has the nodes' logs.
//!
//! A [`suite`] summarizes several runs, and [`compare`] compares two reports. A [`search`] and a [`sweep`]
//! each have a page that links to the reports of their runs.
//!
//! # Where to change what
//!
//! * `terminal.rs` has the summary of a run for the terminal, and `html.rs` its page.
//! * `folder/` decides which files of a report folder netsplit removes or replaces.
//! * `suite/` has the report of a suite, and `tally.rs` has its verdict.
//! * `search/` has the report of a search.
//! * `figures.rs` defines which figures are compared.
//! * `compare/statistic.rs` and `compare/gate.rs` define what a regression is.
//! * `compare/failures.rs` decides whether two runs failed for the same reason.

mod about;
mod chart;
pub mod compare;
mod crashes;
mod figures;
mod folder;
mod forks;
mod graph;
pub mod histogram;
mod html;
mod junit;
mod links;
pub mod logs;
mod markdown;
mod power_losses;
mod recoveries;
mod rows;
pub mod search;
pub mod suite;
pub mod sweep;
pub mod table;
mod tally;
mod terminal;

use std::{
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use netsplit_outcome::RunOutcome;
use serde::Serialize;

pub use self::{
    about::{About, yaml_of},
    folder::{prepare, withdraw},
    rows::mebibytes,
    terminal::summary,
};
use self::{folder::RunFolder, logs::Log};

const HTML: &str = "report.html";
/// A separate copy of the page's styles, because Jenkins does not allow inline styles.
const STYLES: &str = "report.css";
/// The name of the file with the data of one run.
pub const JSON: &str = "report.json";
const JUNIT: &str = "junit.xml";

/// The content of `report.json`.
#[derive(Serialize)]
struct Data<'a> {
    about: &'a About,
    #[serde(flatten)]
    outcome: &'a RunOutcome,
}

/// Writes the report into a new temporary folder, and returns that folder. This is the fallback if the
/// report's own folder cannot be written.
pub fn write_elsewhere(outcome: &RunOutcome, about: &About, logs: &[Log]) -> Result<PathBuf> {
    let name = format!("netsplit-report-{}-{}", outcome.experiment, std::process::id());
    let other = std::env::temp_dir().join(name);
    // The folder must be new, so that no other user can have placed a symbolic link in it.
    let made = fs::DirBuilder::new().mode(0o700).create(&other);
    made.with_context(|| format!("cannot make {}", other.display()))?;
    write(&other, outcome, about, logs)?;
    Ok(other)
}

/// Writes the report into a folder that was [prepared](prepare).
pub fn write(dir: &Path, outcome: &RunOutcome, about: &About, logs: &[Log]) -> Result<()> {
    write_with(dir, outcome, about, logs, Some(junit::render(outcome, about)?))
}

/// Writes the report like [`write()`], but without a JUnit file. A pipeline that collects all JUnit files
/// would otherwise count the run twice.
pub fn write_in_suite(dir: &Path, outcome: &RunOutcome, about: &About, logs: &[Log]) -> Result<()> {
    write_with(dir, outcome, about, logs, None)
}

fn write_with(
    dir: &Path,
    outcome: &RunOutcome,
    about: &About,
    logs: &[Log],
    junit: Option<String>,
) -> Result<()> {
    let json = serde_json::to_string(&Data { about, outcome }).context("cannot write the outcome as JSON")?;
    let mut files =
        vec![(JSON, json), (HTML, html::render(outcome, about)), (STYLES, html::STYLE.to_owned())];
    files.extend(junit.map(|junit| (JUNIT, junit)));
    let mut spec = vec![(about::SPEC, about.spec.as_bytes())];
    spec.extend(about.table.as_ref().map(|table| (about::TABLE, table.as_bytes())));
    let log_names: Vec<String> = logs.iter().map(|log| logs::file_name(&log.node)).collect();
    let logs: Vec<(&str, &[u8])> =
        log_names.iter().zip(logs).map(|(name, log)| (name.as_str(), log.bytes.as_slice())).collect();

    let run = RunFolder::read(dir)?;
    // These checks come before the JSON is written, which would claim the files that it names.
    run.spec.ensure_replaceable(spec.iter().map(|(name, _)| name))?;
    run.logs.ensure_replaceable(&log_names)?;
    folder::replace_all(dir, &files)?;
    run.spec.replace(&spec)?;
    run.logs.replace(&logs)
}

#[cfg(test)]
mod tests {
    use netsplit_host::Usage;
    use netsplit_outcome::sample;

    use super::{about::tests::about, *};

    fn log() -> Vec<Log> {
        vec![Log { node: "a".to_owned(), state: "running".to_owned(), bytes: b"a line\n".to_vec() }]
    }

    #[test]
    fn all_files_are_written_and_those_of_an_earlier_run_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let to = dir.path().join("a/b");
        prepare(&to, &[]).unwrap();
        write(&to, &sample::passed(), &about(), &log()).unwrap();
        let json = fs::read_to_string(to.join("report.json")).unwrap();
        let read: RunOutcome = serde_json::from_str(&json).unwrap();
        assert_eq!(read.series.points.len(), sample::passed().series.points.len());
        assert!(fs::read_to_string(to.join("report.html")).unwrap().starts_with("<!DOCTYPE html>"));
        assert!(
            json.contains("\"startedAt\":\"2027-01-15T08:00:00.000Z\",\"seed\":\"18446744073709551615\"")
        );
        assert_eq!(fs::read_to_string(to.join("report.css")).unwrap(), html::STYLE);
        assert!(fs::read_to_string(to.join("junit.xml")).unwrap().starts_with("<?xml"));
        assert_eq!(fs::read_to_string(to.join("node-logs/a.log")).unwrap(), "a line\n");
        fs::write(to.join("notes.txt"), "another file").unwrap();
        fs::write(to.join("node-logs/notes.txt"), "and one more").unwrap();
        suite::prepare(&to).unwrap();
        fs::remove_file(to.join("node-logs/notes.txt")).unwrap();
        let mut left: Vec<_> = fs::read_dir(&to).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["node-logs", "notes.txt"]);
        assert_eq!(fs::read_dir(to.join("node-logs")).unwrap().count(), 0);
    }

    #[test]
    fn a_folder_that_cannot_be_made_is_a_usage_error_before_the_run_and_replaced_after_it() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        let to = dir.path().join("file/out");
        let Usage(error) = prepare(&to, &[]).unwrap_err();
        assert!(
            error.starts_with("no report could be written to /") && error.contains("file/out"),
            "{error}"
        );
        assert!(write(&to, &sample::failed(), &about(), &log()).is_err());
        let other = write_elsewhere(&sample::failed(), &about(), &log()).unwrap();
        assert!(other.join("junit.xml").exists() && other.join("node-logs/a.log").exists());
        fs::remove_dir_all(other).unwrap();
    }
}

//! A run's report: one HTML file for people, JSON and JUnit for programs, the spec that repeats the run, and
//! the nodes' logs of a run that did not pass. A [`suite`] sums up several runs, and [`compare`] sets two reports
//! side by side. A [`search`] and a [`sweep`] have a page each, above the reports of their runs.

mod about;
mod chart;
pub mod compare;
mod figures;
mod forks;
mod graph;
mod html;
mod junit;
mod links;
pub mod logs;
mod markdown;
pub mod search;
pub mod suite;
pub mod sweep;
mod tally;

use std::{
    fs, io,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow};
use netsplit_engine::outcome::RunOutcome;
use netsplit_host::{Usage, disk};
use serde::Serialize;

pub use self::about::{About, yaml_of};
use self::logs::Log;

const HTML: &str = "report.html";
/// The page's styles once more: Jenkins allows none within a page.
const STYLES: &str = "report.css";
/// The data of one run.
pub const JSON: &str = "report.json";
const JUNIT: &str = "junit.xml";

/// `report.json`.
#[derive(Serialize)]
struct Data<'a> {
    about: &'a About,
    #[serde(flatten)]
    outcome: &'a RunOutcome,
}

/// Prepares the folder before the run, so that an error costs no run, and removes the report of an earlier
/// run or suite.
pub fn prepare(dir: &Path) -> Result<(), Usage> {
    let ready = disk::writable(dir).and_then(|()| clear(dir)).and_then(|()| suite::clear(dir));
    ready.map_err(|error| Usage(format!("no report could be written to {}: {error:#}", dir.display())))
}

fn clear(dir: &Path) -> Result<()> {
    let mut old: Vec<PathBuf> = [HTML, STYLES, JSON, JUNIT].map(|name| dir.join(name)).to_vec();
    old.extend([about::SPEC, about::TABLE].map(|name| dir.join(about::FOLDER).join(name)));
    match fs::read_dir(dir.join(logs::FOLDER)) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {}
        entries => {
            for entry in entries.with_context(|| format!("cannot list {}", logs::FOLDER))? {
                let file = entry.with_context(|| format!("cannot list {}", logs::FOLDER))?.path();
                if file.extension().is_some_and(|extension| extension == "log") {
                    old.push(file);
                }
            }
        }
    }
    remove(old)
}

/// Those that are not there are no error.
fn remove(files: impl IntoIterator<Item = PathBuf>) -> Result<()> {
    for file in files {
        match fs::remove_file(&file) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(error).with_context(|| format!("cannot replace {}", file.display()));
            }
            _ => {}
        }
    }
    Ok(())
}

/// Writes each of these into the folder. A reader finds each file whole, also if the process is killed.
fn replace_all(dir: &Path, files: impl IntoIterator<Item = (&'static str, String)>) -> Result<()> {
    for (name, text) in files {
        let path = dir.join(name);
        disk::replace(&path, text.as_bytes()).map_err(|error| anyhow!(disk::cannot_write(&path, &error)))?;
    }
    Ok(())
}

/// Refuses a folder in which one of these names is taken. They are common ones, and may be a user's.
fn ensure_free(dir: &Path, names: &[&str]) -> Result<(), Usage> {
    match names.iter().map(|name| dir.join(name)).find(|file| file.exists()) {
        None => Ok(()),
        Some(file) => Err(Usage(format!(
            "the report would replace {}, which is not part of an earlier one: remove it, or name another folder",
            file.display()
        ))),
    }
}

/// Removes a folder of netsplit's own with all that it holds. One that is not there is no error.
fn remove_folder(dir: &Path) -> Result<()> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", dir.display()))
        }
        _ => Ok(()),
    }
}

/// Writes the report into a new temporary folder, for when its own takes none; returns that folder.
pub fn write_elsewhere(outcome: &RunOutcome, about: &About, logs: &[Log]) -> Result<PathBuf> {
    let name = format!("netsplit-report-{}-{}", outcome.experiment, std::process::id());
    let other = std::env::temp_dir().join(name);
    // A new folder, so that no other user can have put a link there.
    let made = fs::DirBuilder::new().mode(0o700).create(&other);
    made.with_context(|| format!("cannot make {}", other.display()))?;
    write(&other, outcome, about, logs)?;
    Ok(other)
}

/// Writes the report into a folder that was [prepared](prepare).
pub fn write(dir: &Path, outcome: &RunOutcome, about: &About, logs: &[Log]) -> Result<()> {
    let junit = dir.join(JUNIT);
    fs::write(&junit, junit::render(outcome, about))
        .map_err(|error| anyhow!(disk::cannot_write(&junit, &error)))?;
    write_in_suite(dir, outcome, about, logs)
}

/// The same without JUnit: a pipeline that collects all such files would count the run twice.
pub fn write_in_suite(dir: &Path, outcome: &RunOutcome, about: &About, logs: &[Log]) -> Result<()> {
    let json = serde_json::to_string(&Data { about, outcome }).context("cannot write the outcome as JSON")?;
    let repeat = dir.join(about::FOLDER);
    let files = [
        (dir.join(HTML), html::render(outcome, about)),
        (dir.join(STYLES), html::STYLE.to_owned()),
        (dir.join(JSON), json),
        (repeat.join(about::SPEC), about.spec.clone()),
    ];
    let table = about.table.clone().map(|table| (repeat.join(about::TABLE), table));
    fs::create_dir_all(&repeat).with_context(|| format!("cannot make {}", repeat.display()))?;
    for (path, text) in files.into_iter().chain(table) {
        fs::write(&path, text).map_err(|error| anyhow!(disk::cannot_write(&path, &error)))?;
    }
    logs::write(dir, logs).map_err(anyhow::Error::msg)
}

#[cfg(test)]
mod tests {
    use netsplit_engine::outcome::sample;

    use super::{about::tests::about, *};

    fn log() -> Vec<Log> {
        vec![Log { node: "a".to_owned(), state: "running".to_owned(), bytes: b"a line\n".to_vec() }]
    }

    #[test]
    fn all_files_are_written_and_those_of_an_earlier_run_are_removed() {
        let dir = tempfile::tempdir().unwrap();
        let to = dir.path().join("a/b");
        prepare(&to).unwrap();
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
        prepare(&to).unwrap();
        fs::remove_file(to.join("node-logs/notes.txt")).unwrap();
        let mut left: Vec<_> = fs::read_dir(&to).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        left.sort();
        assert_eq!(left, ["node-logs", "notes.txt", "repeat"]);
        assert_eq!(fs::read_dir(to.join("repeat")).unwrap().count(), 0);
        assert_eq!(fs::read_dir(to.join("node-logs")).unwrap().count(), 0);
    }

    #[test]
    fn a_folder_that_cannot_be_made_is_a_usage_error_before_the_run_and_replaced_after_it() {
        let dir = tempfile::tempdir().unwrap();
        fs::write(dir.path().join("file"), "").unwrap();
        let to = dir.path().join("file/out");
        let Usage(error) = prepare(&to).unwrap_err();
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

//! Recognizes the files of a report by their content. Their names are common ones, so a name alone does not
//! show which program wrote a file. Each test here must also accept what earlier releases wrote.

use std::{
    fs::File,
    io::{BufReader, Read as _},
    path::Path,
};

use netsplit_plan::experiment::Phase;
use serde::{
    Deserialize,
    de::{DeserializeOwned, IgnoredAny},
};
use serde_json::Value;

use crate::{HTML, JSON, JUNIT, STYLES, about, logs, search, suite, sweep};

/// The number of bytes at the start of a text file that are examined.
const HEAD_BYTES: u64 = 8 << 10;
const STYLE_START: &str = ":root { color-scheme: light dark; --text: #1c2430;";
/// The possible starts of a JUnit file, without its attribute values. Other tools order or indent these
/// differently. The second form is that of earlier releases.
const JUNIT_STARTS: [&str; 2] = [
    "<?xml version= encoding=?>\n<testsuites tests= failures= errors= time=>\n    \
     <testsuite name= tests= skipped= errors= failures= time=",
    "<?xml version= encoding=?>\n<testsuites tests= failures= errors= time=>\
     <testsuite name= tests= failures= errors= skipped= time=",
];
const SUMMARY_HEADER: &str = "\n| experiment | verdict | passed | time | why |\n";

/// Returns whether netsplit wrote this file as part of a report. A file that cannot be read is not
/// recognized.
pub(super) fn is_ours(file: &Path) -> bool {
    let head_matches = |test: fn(&str) -> bool| head(file).is_some_and(|head| test(&head));
    match file.file_name().and_then(|name| name.to_str()) {
        Some(JSON) => RunData::read(file).is_some(),
        Some(suite::JSON | sweep::JSON | search::JSON) => Summary::read(file).is_some(),
        Some(search::STATE) => json::<Value>(file)
            .is_some_and(|state| ["format", "subject", "search"].iter().all(|key| state.get(key).is_some())),
        Some(HTML | suite::INDEX) => head_matches(|head| {
            let style = head.split_once("</title><style>");
            head.starts_with("<!DOCTYPE html>")
                && style.is_some_and(|(_, style)| style.starts_with(STYLE_START))
        }),
        Some(search::known::FILE) => head_matches(|head| head.starts_with(search::known::FIRST_LINE)),
        Some(STYLES) => head_matches(|head| head.starts_with(STYLE_START)),
        Some(JUNIT) => head_matches(|head| {
            let markup: String = head.split('"').step_by(2).collect();
            JUNIT_STARTS.into_iter().any(|start| markup.starts_with(start))
        }),
        Some(suite::MARKDOWN) => {
            head_matches(|head| head.starts_with("### ") && head.contains(SUMMARY_HEADER))
        }
        _ => false,
    }
}

/// The parts of a run's `report.json` that identify it and name the files in its subfolders.
#[derive(Deserialize)]
pub(super) struct RunData {
    #[serde(rename = "experiment")]
    _experiment: String,
    #[serde(rename = "testnet")]
    _testnet: String,
    #[serde(rename = "verdict")]
    _verdict: IgnoredAny,
    about: Option<About>,
    #[serde(default)]
    logs: Vec<Log>,
}

#[derive(Deserialize)]
struct About {
    table: Option<IgnoredAny>,
}

#[derive(Deserialize)]
struct Log {
    file: Option<String>,
}

impl RunData {
    pub fn read(file: &Path) -> Option<Self> {
        json(file)
    }

    /// Returns the names of the files in the folder of the logs.
    pub fn log_names(&self) -> Vec<&str> {
        let files = self.logs.iter().filter_map(|log| log.file.as_deref());
        files.filter_map(|file| file.strip_prefix(logs::FOLDER)?.strip_prefix('/')).collect()
    }

    /// Returns the names of the files in the folder of the spec.
    pub fn spec_names(&self) -> Vec<&str> {
        match &self.about {
            None => Vec::new(),
            Some(About { table: None }) => vec![about::SPEC],
            Some(About { table: Some(_) }) => vec![about::SPEC, about::TABLE],
        }
    }
}

/// The JSON file of a suite, a sweep or a search.
#[derive(Deserialize)]
pub(super) struct Summary {
    version: String,
    /// Only a search has this key.
    phase: Option<String>,
}

impl Summary {
    pub fn read(file: &Path) -> Option<Self> {
        json(file).filter(|summary: &Self| summary.version.starts_with("netsplit "))
    }

    pub fn has_passed(&self) -> bool {
        self.phase.as_deref() == Some(Phase::Passed.as_str())
    }
}

fn json<T: DeserializeOwned>(file: &Path) -> Option<T> {
    serde_json::from_reader(BufReader::new(open(file)?)).ok()
}

fn head(file: &Path) -> Option<String> {
    let mut bytes = Vec::new();
    open(file)?.take(HEAD_BYTES).read_to_end(&mut bytes).ok()?;
    Some(String::from_utf8_lossy(&bytes).into_owned())
}

/// Opens regular files only, since opening a named pipe would block.
fn open(file: &Path) -> Option<File> {
    file.is_file().then(|| File::open(file).ok()).flatten()
}

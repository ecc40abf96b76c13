//! Finds the runs in a report folder.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, bail, ensure};
use netsplit_outcome::migration;
use serde::Deserialize as _;
use serde_json::Value;

use super::failures::Failures;
use crate::{
    suite,
    tally::{Ending, Measured},
};

/// The maximum depth at which reports are searched for below a folder that has none. This also ends a cycle
/// of symbolic links.
const MAX_DEPTH: usize = 4;

/// One side of a comparison.
#[derive(Debug, Default)]
pub struct Runs {
    /// The runs of each experiment, by its name.
    pub(super) all: BTreeMap<String, Vec<Measured>>,
    /// The failures of each experiment, by its name. An experiment without a failed run has no entry.
    pub(super) failures: BTreeMap<String, Failures>,
    /// The name and the start time of each run, so that a copy of a report does not count as another run.
    seen: BTreeSet<(String, u64)>,
}

impl Runs {
    /// Reads the report of one run or of a suite, all reports below a folder, or a file with the output of
    /// `--json`. Runs with the same experiment name count as repeats.
    pub fn read(path: &Path) -> Result<Self> {
        let files = if path.is_dir() { reports(path, MAX_DEPTH)? } else { vec![path.to_owned()] };
        let mut runs = Self::default();
        for file in files {
            runs.add_file(&file).with_context(|| format!("cannot read {}", file.display()))?;
        }
        ensure!(
            !runs.all.is_empty(),
            "{} contains no report: `netsplit run FILE --repeat 5 --report {0}` writes one",
            path.display()
        );
        Ok(runs)
    }

    fn add_file(&mut self, file: &Path) -> Result<()> {
        let json = serde_json::from_reader(io::BufReader::new(fs::File::open(file)?));
        self.add_json(&json.context("it is not the JSON of a report")?)
    }

    pub(super) fn add_json(&mut self, json: &Value) -> Result<()> {
        if !suite::is_ours(json) {
            return self.add(&json["experiment"], &json["verdict"]["phase"], json);
        }
        for experiment in json["experiments"].as_array().into_iter().flatten() {
            for run in experiment["runs"].as_array().context("an experiment in it has no `runs`")? {
                self.add(&experiment["name"], &run["phase"], &run["outcome"])?;
            }
        }
        Ok(())
    }

    /// Returns whether any run is on both sides, which would make them look more alike than they are.
    pub(super) fn share_a_run(&self, other: &Self) -> bool {
        !self.seen.is_disjoint(&other.seen)
    }

    fn add(&mut self, name: &Value, phase: &Value, outcome: &Value) -> Result<()> {
        let (Some(name), Ok(ending)) = (name.as_str(), Ending::deserialize(phase)) else {
            bail!("it is not a report of netsplit: it names no experiment with a verdict");
        };
        let mut outcome = outcome.clone();
        migration::outcome(&mut outcome);
        let started_ms = outcome["startedMs"].as_u64();
        if started_ms.is_none_or(|started_ms| self.seen.insert((name.to_owned(), started_ms))) {
            self.all.entry(name.to_owned()).or_default().push(Measured::of(ending, &outcome));
            if ending == Ending::Failed {
                self.failures.entry(name.to_owned()).or_default().add(&outcome);
            }
        }
        Ok(())
    }
}

fn reports(dir: &Path, depth: usize) -> Result<Vec<PathBuf>> {
    let own: Vec<PathBuf> =
        [suite::JSON, crate::JSON].iter().map(|name| dir.join(name)).filter(|file| file.exists()).collect();
    // Earlier releases do not remove a suite's report when they write a single run's report into its folder.
    ensure!(
        own.len() < 2,
        "{} contains reports of both a suite and a single run: name the JSON file of the one to compare",
        dir.display()
    );
    if !own.is_empty() || depth == 0 {
        return Ok(own);
    }
    let entries = fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let entries = entries.with_context(|| format!("cannot list {}", dir.display()))?;
    let mut found = Vec::new();
    for folder in entries.iter().map(fs::DirEntry::path).filter(|path| path.is_dir()) {
        found.extend(reports(&folder, depth - 1)?);
    }
    found.sort();
    Ok(found)
}

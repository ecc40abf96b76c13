//! The files of a search. They are bounded: beside the findings it keeps one report for each reason of an
//! Invalid run, and one for each run that is under way.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use netsplit_explore::Search;
use netsplit_host::{Usage, disk};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{View, page};
use crate::{JUNIT, STYLES, about, html, remove_folder, suite::INDEX};

const JSON: &str = "explore.json";
/// What a search goes on from. It also shows that the files beside it are netsplit's.
const STATE: &str = "state.json";
const FORMAT: u32 = 1;
const FINDINGS: &str = "findings";
const INVALID: &str = "invalid";
const RUNNING: &str = "running";
/// In the folder of a finding: the report of its smallest case, and that of its first one.
pub(super) const REPORT: &str = "report";
pub(super) const ORIGINAL: &str = "original";
const EXPERIMENT: &str = "experiment.yaml";

#[derive(Serialize, Deserialize)]
struct State<S> {
    format: u32,
    /// All that the experiments follow from.
    subject: Value,
    search: S,
}

/// The search that a folder holds.
#[derive(Debug)]
pub enum Earlier {
    None,
    Same(Box<Search>),
    /// Of another testnet, or with other settings.
    Other,
}

/// The folder of one search, locked against a second one.
#[derive(Debug)]
pub struct Folder {
    dir: PathBuf,
    subject: Value,
    _lock: File,
}

impl Folder {
    /// `subject` is all that the search's experiments follow from.
    pub fn open(dir: &Path, subject: Value) -> Result<Self, Usage> {
        let refusal = |error: anyhow::Error| {
            Usage(format!("no report could be written to {}: {error:#}", dir.display()))
        };
        disk::writable(dir).map_err(refusal)?;
        let lock = File::open(dir).map_err(|error| refusal(error.into()))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Usage(format!(
                "another search writes to {}: name another folder with --report",
                dir.display()
            )),
            TryLockError::Error(error) => refusal(error.into()),
        })?;
        if !dir.join(STATE).exists() {
            crate::ensure_free(dir, &[JSON, INDEX, JUNIT, FINDINGS, INVALID, RUNNING])?;
        }
        Ok(Self { dir: dir.to_owned(), subject, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        &self.dir
    }

    pub fn page(&self) -> PathBuf {
        self.dir.join(INDEX)
    }

    pub fn earlier(&self) -> Result<Earlier, Usage> {
        let file = self.dir.join(STATE);
        let refusal = |why: String| {
            Usage(format!("cannot go on from {}: {why}; name another folder with --report", file.display()))
        };
        let bytes = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Earlier::None),
            read => read.map_err(|error| refusal(error.to_string()))?,
        };
        let state: State<Value> =
            serde_json::from_slice(&bytes).map_err(|error| refusal(error.to_string()))?;
        if state.format != FORMAT {
            return Err(refusal(format!("it has format {}, and this netsplit reads {FORMAT}", state.format)));
        }
        if state.subject != self.subject {
            return Ok(Earlier::Other);
        }
        serde_json::from_value(state.search).map(Earlier::Same).map_err(|error| refusal(error.to_string()))
    }

    /// The folder for the report of a run that is under way. No two of those have the same slot.
    pub fn running(&self, slot: usize) -> PathBuf {
        self.dir.join(RUNNING).join(slot.to_string())
    }

    /// For when no run is under way.
    pub fn remove_running(&self) -> Result<()> {
        remove_folder(&self.dir.join(RUNNING))
    }

    /// Makes the report in `slot` that of a new finding.
    pub fn add_finding(&self, number: u32, slot: usize) -> Result<()> {
        self.remove_finding(number)?;
        self.take(slot, &self.dir.join(of_finding(number)))
    }

    /// Makes the report in `slot` that of a finding's smallest case. The first one stays beside it.
    pub fn shrink_finding(&self, number: u32, slot: usize) -> Result<()> {
        let own = self.dir.join(of_finding(number));
        if !own.join(ORIGINAL).exists() && own.join(REPORT).exists() {
            replace_folder(&own.join(REPORT), &own.join(ORIGINAL))?;
        }
        self.take(slot, &own)
    }

    pub fn remove_finding(&self, number: u32) -> Result<()> {
        remove_folder(&self.dir.join(of_finding(number)))
    }

    /// Keeps the report in `slot` in place of the last one with this reason code.
    pub fn keep_invalid(&self, reason: &str, slot: usize) -> Result<()> {
        replace_folder(&self.running(slot), &self.dir.join(invalid_of(reason)))
    }

    /// Writes the state, and then what is read by others.
    pub fn write(&self, view: &View<'_>) -> Result<()> {
        let state = State { format: FORMAT, subject: self.subject.clone(), search: view.search };
        let files = [
            (STATE, serde_json::to_string(&state).context("cannot write the search as JSON")?),
            (JSON, view.json().to_string()),
            (JUNIT, view.junit()),
            (STYLES, html::STYLE.to_owned()),
            (INDEX, page::render(view)),
        ];
        crate::replace_all(&self.dir, files)
    }

    fn take(&self, slot: usize, finding: &Path) -> Result<()> {
        replace_folder(&self.running(slot), &finding.join(REPORT))?;
        let repeat = finding.join(REPORT).join(about::FOLDER);
        let read = |name| {
            let file = repeat.join(name);
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
        };
        let mut files = vec![(EXPERIMENT, about::renamed(&read(about::SPEC)?, EXPERIMENT))];
        if repeat.join(about::TABLE).exists() {
            files.push((about::TABLE, read(about::TABLE)?));
        }
        crate::replace_all(finding, files)
    }
}

fn replace_folder(from: &Path, to: &Path) -> Result<()> {
    remove_folder(to)?;
    let moved = to.parent().map_or(Ok(()), fs::create_dir_all).and_then(|()| fs::rename(from, to));
    moved.with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}

pub(super) fn of_finding(number: u32) -> String {
    format!("{FINDINGS}/{number}")
}

pub(super) fn experiment_of(number: u32) -> String {
    format!("{}/{EXPERIMENT}", of_finding(number))
}

/// A cluster's operator may be of another release, and its codes any text.
pub(super) fn invalid_of(reason: &str) -> String {
    format!("{INVALID}/{}", reason.replace(|c: char| !c.is_ascii_alphanumeric(), "-"))
}

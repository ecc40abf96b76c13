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
use crate::{
    JUNIT, STYLES, about,
    folder::{self, Manifest, RunFolder},
    html,
    suite::INDEX,
};

pub(crate) const JSON: &str = "explore.json";
/// What a search goes on from.
pub(crate) const STATE: &str = "state.json";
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
        let refusal = |error: anyhow::Error| folder::unusable(dir, &error);
        disk::writable(dir).map_err(refusal)?;
        let lock = File::open(dir).map_err(|error| refusal(error.into()))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Usage(format!(
                "another search writes to {}: name another folder with --report",
                dir.display()
            )),
            TryLockError::Error(error) => refusal(error.into()),
        })?;
        folder::withdraw(dir)?;
        if !dir.join(STATE).exists() {
            folder::ensure_vacant(dir, &[JSON, INDEX, JUNIT, FINDINGS, INVALID, RUNNING])?;
        }
        folder::ensure_replaceable(dir, &[JSON, INDEX, JUNIT, STYLES])?;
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
        let running = self.dir.join(RUNNING);
        folder::subfolders(&running)?.iter().try_for_each(|slot| RunFolder::read(slot)?.remove())?;
        folder::remove_if_empty(&running)
    }

    /// Makes the report in `slot` that of a new finding.
    pub fn add_finding(&self, number: u32, slot: usize) -> Result<()> {
        self.remove_finding(number)?;
        let own = self.dir.join(of_finding(number));
        self.take(slot, &own, experiment_files(&own)?)
    }

    /// Makes the report in `slot` that of a finding's smallest case. The first one stays beside it.
    pub fn shrink_finding(&self, number: u32, slot: usize) -> Result<()> {
        let own = self.dir.join(of_finding(number));
        let experiment = experiment_files(&own)?;
        let report = RunFolder::read(&own.join(REPORT))?;
        if report.has_report() && !RunFolder::read(&own.join(ORIGINAL))?.has_report() {
            report.move_to(&own.join(ORIGINAL))?;
        }
        self.take(slot, &own, experiment)
    }

    pub fn remove_finding(&self, number: u32) -> Result<()> {
        let own = self.dir.join(of_finding(number));
        experiment_files(&own)?.remove()?;
        [REPORT, ORIGINAL].iter().try_for_each(|name| RunFolder::read(&own.join(name))?.remove())?;
        folder::remove_if_empty(&own)
    }

    /// Keeps the report in `slot` in place of the last one with this reason code.
    pub fn keep_invalid(&self, reason: &str, slot: usize) -> Result<()> {
        RunFolder::read(&self.running(slot))?.move_to(&self.dir.join(invalid_of(reason)))
    }

    /// Writes the state, and then what is read by others.
    pub fn write(&self, view: &View<'_>) -> Result<()> {
        let state = State { format: FORMAT, subject: self.subject.clone(), search: view.search };
        let files = [
            (STATE, serde_json::to_string(&state).context("cannot write the search as JSON")?),
            (JSON, view.json().to_string()),
            (JUNIT, view.junit()?),
            (STYLES, html::STYLE.to_owned()),
            (INDEX, page::render(view)),
        ];
        folder::replace_all(&self.dir, &files)
    }

    fn take(&self, slot: usize, finding: &Path, experiment: Manifest) -> Result<()> {
        RunFolder::read(&self.running(slot))?.move_to(&finding.join(REPORT))?;
        let repeat = finding.join(REPORT).join(about::FOLDER);
        let read = |name| {
            let file = repeat.join(name);
            fs::read_to_string(&file).with_context(|| format!("cannot read {}", file.display()))
        };
        let spec = about::renamed(&read(about::SPEC)?, EXPERIMENT);
        let table = repeat.join(about::TABLE).exists().then(|| read(about::TABLE)).transpose()?;
        let mut files = vec![(EXPERIMENT, spec.as_bytes())];
        files.extend(table.as_ref().map(|table| (about::TABLE, table.as_bytes())));
        experiment.replace(&files)
    }
}

/// Returns the files at the top of a finding's folder. They are copies of the spec in its report, which identifies
/// them in a folder that has no manifest.
fn experiment_files(finding: &Path) -> Result<Manifest> {
    let repeat = finding.join(REPORT).join(about::FOLDER);
    let copies = [(about::SPEC, EXPERIMENT), (about::TABLE, about::TABLE)];
    let known: Vec<&str> =
        copies.into_iter().filter(|(source, _)| repeat.join(source).exists()).map(|(_, copy)| copy).collect();
    Manifest::read(finding, &known)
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

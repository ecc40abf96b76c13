//! Manages the files of a search. Their number is bounded: besides the findings, the folder keeps one report
//! for each reason code of an Invalid run, and one for each run in progress.

use std::{
    fs::{self, File, TryLockError},
    io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use netsplit_explore::{Finding, Search};
use netsplit_host::{Usage, disk};
use netsplit_spec::secrets::Secrets;
use serde::{Deserialize, Serialize, de::IgnoredAny};
use serde_json::Value;

use super::{Masks, Setup, View, bug_report, known, migration, page};
use crate::{
    JUNIT, STYLES, about,
    folder::{self, Manifest, RunFolder},
    html,
    suite::INDEX,
};

pub(crate) const JSON: &str = "explore.json";
/// The name of the file from which a search resumes.
pub(crate) const STATE: &str = "state.json";
const FORMAT: u32 = 1;
const FINDINGS: &str = "findings";
const INVALID: &str = "invalid";
const RUNNING: &str = "running";
/// The subfolder of a finding with the report of its smallest case.
pub(super) const REPORT: &str = "report";
/// The subfolder of a finding with the report of its first case.
pub(super) const ORIGINAL: &str = "original";
pub(super) const EXPERIMENT: &str = "experiment.yaml";
/// The subfolder of a finding with the folder of the node that failed.
const DATA: &str = "data";
/// The launcher's records in a node's folder, which have all of the node's variables and files.
const RECORDS: &str = ".netsplit";
const BUG_REPORT: &str = "report.md";

#[derive(Serialize, Deserialize)]
struct State<S> {
    format: u32,
    /// All inputs that determine the search's experiments, except for the values of secrets.
    subject: Value,
    search: S,
}

/// The earlier search that a folder contains, if any.
#[derive(Debug)]
pub enum Earlier {
    None,
    Same(Box<Search>),
    /// The earlier search is of another testnet, or has other settings.
    Other,
}

/// The folder of one search. It is locked, so that a second search cannot use it at the same time.
#[derive(Debug)]
pub struct Folder {
    dir: PathBuf,
    subject: Value,
    masks: Masks,
    _lock: File,
}

impl Folder {
    /// Opens and locks the folder. `subject` contains all inputs that determine the search's experiments.
    pub fn open(dir: &Path, mut subject: Value, masks: Masks) -> Result<Self, Usage> {
        let refusal = |error: anyhow::Error| folder::unusable(dir, &error);
        disk::writable(dir).map_err(refusal)?;
        let lock = File::open(dir).map_err(|error| refusal(error.into()))?;
        lock.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Usage(format!(
                "another search is writing to {}: name another folder with --report",
                dir.display()
            )),
            TryLockError::Error(error) => refusal(error.into()),
        })?;
        folder::withdraw(dir)?;
        if !dir.join(STATE).exists() {
            folder::ensure_vacant(dir, &[JSON, INDEX, JUNIT, FINDINGS, INVALID, RUNNING])?;
        }
        folder::ensure_replaceable(dir, &[JSON, INDEX, JUNIT, STYLES])?;
        masks.secrets.mask(&mut subject);
        Ok(Self { dir: dir.to_owned(), subject, masks, _lock: lock })
    }

    /// Returns the subject of the search in a folder, if it can be read. [`Self::earlier`] reports why it cannot.
    pub fn subject_in(dir: &Path) -> Option<Value> {
        let state: State<IgnoredAny> = serde_json::from_slice(&fs::read(dir.join(STATE)).ok()?).ok()?;
        Some(state.subject)
    }

    pub fn path(&self) -> &Path {
        &self.dir
    }

    pub fn secrets(&self) -> &Secrets {
        &self.masks.secrets
    }

    pub fn page(&self) -> PathBuf {
        self.dir.join(INDEX)
    }

    pub fn earlier(&self) -> Result<Earlier, Usage> {
        let file = self.dir.join(STATE);
        let refusal = |why: String| {
            Usage(format!("cannot resume from {}: {why}; name another folder with --report", file.display()))
        };
        let bytes = match fs::read(&file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Earlier::None),
            read => read.map_err(|error| refusal(error.to_string()))?,
        };
        let mut state: State<Value> =
            serde_json::from_slice(&bytes).map_err(|error| refusal(error.to_string()))?;
        if state.format != FORMAT {
            return Err(refusal(format!("it has format {}, and this netsplit reads {FORMAT}", state.format)));
        }
        migration::subject(&mut state.subject, self.secrets());
        if state.subject != self.subject {
            return Ok(Earlier::Other);
        }
        self.masks.restore(&mut state.search).map_err(refusal)?;
        let search =
            migration::search(state.search, &self.dir).map_err(|error| refusal(format!("{error:#}")))?;
        Ok(Earlier::Same(Box::new(search)))
    }

    /// Returns the folder for the report of a run in progress. No two concurrent runs have the same slot.
    pub fn running(&self, slot: usize) -> PathBuf {
        self.dir.join(RUNNING).join(slot.to_string())
    }

    /// Removes the folders of the runs in progress. Call this only when no run is in progress.
    pub fn remove_running(&self) -> Result<()> {
        let running = self.dir.join(RUNNING);
        folder::subfolders(&running)?.iter().try_for_each(|slot| RunFolder::read(slot)?.remove())?;
        folder::remove_if_empty(&running)
    }

    /// Moves the report in `slot` into the folder of a new finding.
    pub fn add_finding(&self, number: u32, slot: usize) -> Result<()> {
        self.remove_finding(number)?;
        let own = self.dir.join(of_finding(number));
        self.take(slot, &own, experiment_files(&own)?)
    }

    /// Makes the report in `slot` the report of a finding's smallest case. The finding's first report is kept
    /// next to it.
    pub fn shrink_finding(&self, number: u32, slot: usize) -> Result<()> {
        let own = self.dir.join(of_finding(number));
        let experiment = experiment_files(&own)?;
        let report = RunFolder::read(&own.join(REPORT))?;
        if report.has_report() && !RunFolder::read(&own.join(ORIGINAL))?.has_report() {
            report.move_to(&own.join(ORIGINAL))?;
        }
        self.take(slot, &own, experiment)
    }

    pub fn has_bug_report(&self, number: u32) -> bool {
        self.dir.join(bug_report_of(number)).exists()
    }

    /// Writes a finding's Markdown report, unless the user has removed the report of its run.
    pub fn write_bug_report(&self, finding: &Finding, setup: &Setup) -> Result<()> {
        let own = self.dir.join(of_finding(finding.number));
        if !RunFolder::read(&own.join(REPORT))?.has_report() {
            return Ok(());
        }
        let text = bug_report::render(finding, setup, &own.join(REPORT))?;
        experiment_files(&own)?.write(BUG_REPORT, text.as_bytes())
    }

    /// Copies the folder of a stopped node into that of a finding, without the files that have secrets.
    pub fn keep_data(&self, number: u32, node: &str, from: &Path) -> Result<()> {
        let to = self.dir.join(of_finding(number)).join(DATA).join(node);
        let has_secret = |file: &Path| {
            let path = file.strip_prefix(from).unwrap_or(file);
            path == RECORDS || self.secrets().is_in_file(&path.to_string_lossy())
        };
        copy_folder(from, &to, &has_secret)
            .with_context(|| format!("cannot copy {} to {}", from.display(), to.display()))
    }

    /// Returns the folder into which [`Self::keep_data`] has copied, if it exists.
    pub fn data_of(&self, number: u32) -> Option<PathBuf> {
        Some(self.dir.join(of_finding(number)).join(DATA)).filter(|data| data.is_dir())
    }

    pub fn remove_data(&self, number: u32) -> Result<()> {
        let Some(data) = self.data_of(number) else { return Ok(()) };
        fs::remove_dir_all(&data).with_context(|| format!("cannot remove {}", data.display()))
    }

    pub fn remove_finding(&self, number: u32) -> Result<()> {
        self.remove_data(number)?;
        let own = self.dir.join(of_finding(number));
        experiment_files(&own)?.remove()?;
        [REPORT, ORIGINAL].iter().try_for_each(|name| RunFolder::read(&own.join(name))?.remove())?;
        folder::remove_if_empty(&own)
    }

    /// Keeps the report in `slot` in place of the last one with this reason code.
    pub fn keep_invalid(&self, reason: &str, slot: usize) -> Result<()> {
        RunFolder::read(&self.running(slot))?.move_to(&self.dir.join(invalid_of(reason)))
    }

    /// Writes the state of the search, and then the files for people and other programs.
    pub fn write(&self, view: &View<'_>) -> Result<()> {
        let mut search = serde_json::to_value(view.search).context("cannot write the search as JSON")?;
        self.masks.hide(&mut search);
        let state = State { format: FORMAT, subject: self.subject.clone(), search };
        let files = [
            (STATE, serde_json::to_string(&state).context("cannot write the search as JSON")?),
            (JSON, view.json().to_string()),
            (JUNIT, view.junit()?),
            (STYLES, html::STYLE.to_owned()),
            (INDEX, page::render(view, &self.masks.command)),
        ];
        folder::replace_all(&self.dir, &files)?;
        let findings = self.dir.join(FINDINGS);
        if !findings.is_dir() {
            return Ok(());
        }
        folder::replace_all(&findings, &[(known::FILE, known::render(view.search)?)])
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

/// Returns the files at the top of a finding's folder. In a folder that has no manifest, the spec in the run's
/// report identifies its copies, and the Markdown report is identified by its first line.
fn experiment_files(finding: &Path) -> Result<Manifest> {
    let repeat = finding.join(REPORT).join(about::FOLDER);
    let copies = [(about::SPEC, EXPERIMENT), (about::TABLE, about::TABLE)];
    let mut known: Vec<&str> =
        copies.into_iter().filter(|(source, _)| repeat.join(source).exists()).map(|(_, copy)| copy).collect();
    if fs::read_to_string(finding.join(BUG_REPORT)).is_ok_and(|text| text.starts_with(bug_report::FIRST_LINE))
    {
        known.push(BUG_REPORT);
    }
    Manifest::read(finding, &known)
}

/// Copies folders, regular files and symbolic links, and leaves out sockets and pipes.
fn copy_folder(from: &Path, to: &Path, is_left_out: &dyn Fn(&Path) -> bool) -> io::Result<()> {
    fs::create_dir_all(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, source, target) = (entry.file_type()?, entry.path(), to.join(entry.file_name()));
        if is_left_out(&source) {
            continue;
        }
        if kind.is_dir() {
            copy_folder(&source, &target, is_left_out)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(source)?, target)?;
        } else if kind.is_file() {
            fs::copy(source, target)?;
        }
    }
    Ok(())
}

pub(super) fn known_file() -> String {
    format!("{FINDINGS}/{}", known::FILE)
}

pub(super) fn of_finding(number: u32) -> String {
    format!("{FINDINGS}/{number}")
}

pub(super) fn bug_report_of(number: u32) -> String {
    format!("{}/{BUG_REPORT}", of_finding(number))
}

pub(super) fn experiment_of(number: u32) -> String {
    format!("{}/{EXPERIMENT}", of_finding(number))
}

/// Returns the folder for an Invalid run with this reason code. The code is sanitized, because a cluster's
/// operator may be from another release and send any text.
pub(super) fn invalid_of(reason: &str) -> String {
    format!("{INVALID}/{}", reason.replace(|c: char| !c.is_ascii_alphanumeric(), "-"))
}

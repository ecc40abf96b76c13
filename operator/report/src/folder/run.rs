//! The files of one run's report.

use std::path::{Path, PathBuf};

use anyhow::Result;
use netsplit_host::Usage;

use super::{
    Manifest, ensure_replaceable, files,
    recognize::{RunData, is_ours},
    remove_ours,
};
use crate::{HTML, JSON, JUNIT, STYLES, about, logs};

/// The files at the top of the folder. The JSON comes last, since it names the files in the subfolders.
const FILES: [&str; 4] = [JUNIT, HTML, STYLES, JSON];

/// A folder that contains or will contain the report of one run.
pub(crate) struct RunFolder {
    dir: PathBuf,
    has_report: bool,
    pub logs: Manifest,
    pub spec: Manifest,
}

impl RunFolder {
    pub fn read(dir: &Path) -> Result<Self> {
        let data = RunData::read(&dir.join(JSON));
        let log_names = data.as_ref().map_or_default(RunData::log_names);
        let spec_names = data.as_ref().map_or_default(RunData::spec_names);
        Ok(Self {
            dir: dir.to_owned(),
            has_report: data.is_some(),
            logs: Manifest::read(&dir.join(logs::FOLDER), &log_names)?,
            spec: Manifest::read(&dir.join(about::FOLDER), &spec_names)?,
        })
    }

    pub fn has_report(&self) -> bool {
        self.has_report
    }

    /// Returns whether nothing of a report is left, not even its spec.
    pub fn is_empty(&self) -> bool {
        !self.has_report && self.logs.is_empty() && self.spec.is_empty() && !is_ours(&self.dir.join(HTML))
    }

    /// Fails if the report of a run with these nodes would replace someone else's file.
    pub fn ensure_replaceable(&self, nodes: &[String]) -> Result<(), Usage> {
        ensure_replaceable(&self.dir, &FILES)?;
        self.spec.ensure_replaceable([about::SPEC])?;
        self.logs.ensure_replaceable(nodes.iter().map(|node| logs::file_name(node)))
    }

    /// Removes everything but the spec.
    pub fn withdraw(self) -> Result<()> {
        let subfolders = self.logs.remove().and_then(|()| self.spec.keep());
        // The verdict must go even if that failed, as it does on a full disk.
        remove_ours(&self.dir, &FILES).and(subfolders)
    }

    /// Removes the whole report, and then the folder if nothing else is in it.
    pub fn remove(self) -> Result<()> {
        self.logs.remove()?;
        self.spec.remove()?;
        remove_ours(&self.dir, &FILES)?;
        files::remove_if_empty(&self.dir)
    }

    /// Moves the report into another folder, where it replaces an earlier one. Other files stay where they
    /// are.
    pub fn move_to(self, dir: &Path) -> Result<()> {
        Self::read(dir)?.remove()?;
        let target = Self::read(dir)?;
        let names: Vec<&str> = FILES.into_iter().filter(|name| is_ours(&self.dir.join(name))).collect();
        ensure_replaceable(dir, &names)?;
        self.logs.move_to(target.logs)?;
        self.spec.move_to(target.spec)?;
        names.iter().try_for_each(|name| files::rename(&self.dir.join(name), &dir.join(name)))?;
        files::remove_if_empty(&self.dir)
    }
}

//! Keeps the reports of runs that did not pass and had no `--report`, in the state directory.
//!
//! Each command has a folder there, with a report for each such run. A command locks its folder until it exits, so
//! that it loses no report to the clean-up of another command.

use std::{
    fs::{self, File},
    io::ErrorKind,
    os::unix::fs::MetadataExt as _,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use jiff::Timestamp;
use netsplit_host::{lock, paths};
use nix::unistd::geteuid;
use parking_lot::Mutex;

/// The number of commands whose reports are kept.
const KEPT: usize = 10;
/// The file that a command keeps locked. Only folders that have it are ever removed.
const LOCK: &str = "command.lock";

static OWN: Mutex<Option<Folder>> = Mutex::new(None);

/// Creates an empty folder for the report of a run.
pub fn create(experiment: &str) -> Result<PathBuf> {
    let mut own = OWN.lock();
    let folder = if let Some(folder) = own.take() {
        folder
    } else {
        let reports = paths::make_reports()?;
        let folder = Folder::create(&reports, Timestamp::now())?;
        if let Err(error) = remove_old(&reports) {
            eprintln!("warning: cannot remove old reports from {}: {error:#}", reports.display());
        }
        folder
    };
    own.insert(folder).add(experiment)
}

/// The folder of one command.
struct Folder {
    path: PathBuf,
    runs: usize,
    _lock: File,
}

impl Folder {
    /// The names begin with the time, so that they sort by age.
    fn create(reports: &Path, now: Timestamp) -> Result<Self> {
        let prefix = now.strftime("%Y%m%dT%H%M%S%.3fZ-").to_string();
        let made = tempfile::Builder::new().prefix(&prefix).tempdir_in(reports);
        let path = made.map_err(|error| paths::not_ours(reports, error))?.keep();
        Ok(Self { _lock: lock::mark(&path.join(LOCK), "run")?, path, runs: 0 })
    }

    fn add(&mut self, experiment: &str) -> Result<PathBuf> {
        self.runs += 1;
        let path = self.path.join(format!("{}-{experiment}", self.runs));
        fs::create_dir_all(&path).with_context(|| format!("cannot create {}", path.display()))?;
        Ok(path)
    }
}

/// Removes this user's folders except for the newest ones, and for those of commands that still run.
fn remove_old(reports: &Path) -> Result<()> {
    let mut folders = crate::documents::entries(reports)?;
    folders.retain(|folder| folder.join(LOCK).metadata().is_ok_and(|lock| lock.uid() == geteuid().as_raw()));
    for folder in folders.iter().rev().skip(KEPT) {
        // Another command may be removing the same folder.
        if lock::is_free(&folder.join(LOCK))?
            && let Err(error) = fs::remove_dir_all(folder)
            && error.kind() != ErrorKind::NotFound
        {
            return Err(paths::not_ours(folder, error));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_old_folders_of_commands_that_have_exited_are_removed() {
        let reports = tempfile::tempdir().unwrap();
        let command =
            |second| Folder::create(reports.path(), Timestamp::from_second(second).unwrap()).unwrap();
        let foreign = reports.path().join("0-notes");
        fs::create_dir(&foreign).unwrap();
        let mut running = command(0);
        let of_suite: Vec<PathBuf> = (0..=KEPT).map(|_| running.add("same").unwrap()).collect();
        let ended: Vec<PathBuf> = (1..=KEPT as i64 + 2).map(|second| command(second).path).collect();
        // A process that another test is starting may hold a copy of a lock for a moment.
        netsplit_testkit::until("the oldest two are gone", std::time::Duration::from_mins(1), || {
            remove_old(reports.path()).unwrap();
            !ended[..2].iter().any(|folder| folder.exists())
        });
        assert!(ended[2..].iter().chain(&of_suite).chain([&foreign]).all(|folder| folder.exists()));
    }
}

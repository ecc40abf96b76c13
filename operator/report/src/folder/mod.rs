//! A report folder, which netsplit may share with other programs.
//!
//! netsplit removes or replaces only files that it wrote. It [recognizes](recognize) pages, JSON, JUnit and
//! Markdown by their content, and keeps a [`Manifest`] of logs and specs. If another file is in the way, the
//! folder is refused.

mod files;
mod manifest;
mod recognize;
mod run;
#[cfg(test)]
mod tests;

use std::path::{Path, PathBuf};

use anyhow::Result;
use netsplit_host::{Usage, disk};

use self::recognize::{Summary, is_ours};
pub(crate) use self::{
    files::{remove_if_empty, subfolders},
    manifest::Manifest,
    run::RunFolder,
};
use crate::{JUNIT, search, suite, sweep};

/// Removes the results of an earlier run, suite, sweep or search, so that no pipeline publishes them as those
/// of this command. It creates no folder, and may be called before anything else is checked.
///
/// Two things are kept, and neither of them reports a pass:
/// - The specs that repeat the runs, since the command may be about to read one of them.
/// - A search that did not pass, since its findings may have taken hours. A search that passed keeps only its
///   state.
pub fn withdraw(dir: &Path) -> Result<(), Usage> {
    withdraw_all(dir)
        .map_err(|error| Usage(format!("cannot remove the earlier report from {}: {error:#}", dir.display())))
}

fn withdraw_all(dir: &Path) -> Result<()> {
    let own = RunFolder::read(dir)?;
    if Summary::read(&dir.join(search::JSON)).is_some_and(|search| !search.has_passed()) {
        return if own.has_report() { own.withdraw() } else { Ok(()) };
    }
    remove_ours(dir, &[suite::INDEX, suite::MARKDOWN, suite::JSON, sweep::JSON, search::JSON])?;
    own.withdraw()?;
    nested_runs(dir)?.iter().try_for_each(|run| RunFolder::read(run)?.withdraw())
}

/// Prepares the folder before a run with these nodes, so that an unusable folder does not waste a run.
pub fn prepare(dir: &Path, nodes: &[String]) -> Result<(), Usage> {
    open(dir)?;
    RunFolder::read(dir).map_err(|error| unusable(dir, &error))?.ensure_replaceable(nodes)?;
    remove_nested_runs(dir).map_err(|error| unusable(dir, &error))
}

/// Withdraws an earlier report, and makes sure that the folder exists and can be written.
pub(crate) fn open(dir: &Path) -> Result<(), Usage> {
    withdraw(dir)?;
    disk::writable(dir).map_err(|error| unusable(dir, &error))
}

/// Removes the specs that [`withdraw`] has left. Call it when the command has read all its files.
pub(crate) fn remove_specs(dir: &Path) -> Result<(), Usage> {
    let removed = RunFolder::read(dir).and_then(|own| own.spec.remove());
    removed.and_then(|()| remove_nested_runs(dir)).map_err(|error| unusable(dir, &error))
}

pub(crate) fn unusable(dir: &Path, error: &anyhow::Error) -> Usage {
    Usage(format!("no report could be written to {}: {error:#}", dir.display()))
}

/// Fails if any file has one of these names.
pub(crate) fn ensure_vacant(dir: &Path, names: &[&str]) -> Result<(), Usage> {
    names.iter().try_for_each(|name| files::ensure_vacant(&dir.join(name)))
}

/// Fails if someone else's file has one of these names.
pub(crate) fn ensure_replaceable(dir: &Path, names: &[&str]) -> Result<(), Usage> {
    let mut others = names.iter().map(|name| dir.join(name)).filter(|file| !is_ours(file));
    others.try_for_each(|file| files::ensure_vacant(&file))
}

/// Writes files that can be [recognized](recognize). It writes none of them if someone else has taken one of
/// the names since the folder was prepared.
pub(crate) fn replace_all(dir: &Path, contents: &[(&str, String)]) -> Result<()> {
    ensure_replaceable(dir, &contents.iter().map(|(name, _)| *name).collect::<Vec<_>>())?;
    contents.iter().try_for_each(|(name, text)| files::write(&dir.join(name), text.as_bytes()))
}

fn remove_ours(dir: &Path, names: &[&str]) -> Result<()> {
    let mut ours = names.iter().map(|name| dir.join(name)).filter(|file| is_ours(file));
    ours.try_for_each(|file| files::remove(&file))
}

/// Lists the folders of the runs of a suite or a sweep. A report with its own JUnit file is not among them:
/// another command has written it there.
fn nested_runs(dir: &Path) -> Result<Vec<PathBuf>> {
    let mut candidates = subfolders(&dir.join(sweep::RUNS))?;
    for experiment in subfolders(&dir.join(suite::RUNS))? {
        candidates.extend(subfolders(&experiment)?);
    }
    let mut runs = Vec::new();
    for candidate in candidates {
        if !is_ours(&candidate.join(JUNIT)) && !RunFolder::read(&candidate)?.is_empty() {
            runs.push(candidate);
        }
    }
    Ok(runs)
}

fn remove_nested_runs(dir: &Path) -> Result<()> {
    for run in nested_runs(dir)? {
        RunFolder::read(&run)?.remove()?;
        run.ancestors().skip(1).take_while(|above| *above != dir).try_for_each(remove_if_empty)?;
    }
    Ok(())
}

//! File operations with error messages. The callers are responsible for checking whose file it is.

use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result, anyhow};
use netsplit_host::{Usage, disk};

pub(super) fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

/// Fails if the path is in use. An empty file does not count: a shell creates one for a redirection.
pub(super) fn ensure_vacant(path: &Path) -> Result<(), Usage> {
    if path.symlink_metadata().is_ok_and(|found| !found.is_file() || found.len() > 0) {
        return Err(Usage(format!(
            "the report would replace {}, which is not part of an earlier one: remove it, or name another folder",
            path.display()
        )));
    }
    Ok(())
}

/// Writes atomically, so that a killed process leaves no partial file, which might not be recognized later.
pub(super) fn write(file: &Path, bytes: &[u8]) -> Result<()> {
    let written = create_parent(file).and_then(|()| disk::replace(file, bytes));
    written.map_err(|error| anyhow!(disk::cannot_write(file, &error)))
}

pub(super) fn rename(from: &Path, to: &Path) -> Result<()> {
    let moved = create_parent(to).and_then(|()| fs::rename(from, to));
    moved.with_context(|| format!("cannot move {} to {}", from.display(), to.display()))
}

fn create_parent(file: &Path) -> io::Result<()> {
    file.parent().map_or(Ok(()), fs::create_dir_all)
}

/// Removes a file if it exists.
pub(super) fn remove(file: &Path) -> Result<()> {
    match fs::remove_file(file) {
        Err(error) if is_absent(&error) => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", file.display())),
    }
}

pub(crate) fn remove_if_empty(dir: &Path) -> Result<()> {
    match fs::remove_dir(dir) {
        Err(error) if is_absent(&error) || error.kind() == ErrorKind::DirectoryNotEmpty => Ok(()),
        removed => removed.with_context(|| format!("cannot remove {}", dir.display())),
    }
}

/// Lists the folders in `dir` without following links. A folder that may not be read belongs to someone else,
/// and counts as empty.
pub(crate) fn subfolders(dir: &Path) -> Result<Vec<PathBuf>> {
    if !dir.symlink_metadata().is_ok_and(|found| found.is_dir()) {
        return Ok(Vec::new());
    }
    let entries = match fs::read_dir(dir).and_then(Iterator::collect::<io::Result<Vec<_>>>) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => Vec::new(),
        entries => entries.with_context(|| format!("cannot list {}", dir.display()))?,
    };
    let folders = entries.iter().filter(|entry| entry.file_type().is_ok_and(|kind| kind.is_dir()));
    Ok(folders.map(fs::DirEntry::path).collect())
}

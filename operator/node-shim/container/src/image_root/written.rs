//! Finds the data that a container's processes have written into its layer, and that would be lost with it.

use std::{
    collections::BTreeSet,
    fs::{self, File},
    io::{self, ErrorKind},
    path::{Path, PathBuf},
};

use netsplit_interposer::outside_paths::may_hold_data;

use super::{below, layer::HOSTS, path_of};
use crate::home::USERS;

#[derive(Debug)]
pub(super) struct Written {
    /// The upper folder of the overlay. It has no path on the host if it is on a tmpfs.
    upper: File,
    /// The files that netsplit has put there.
    given: BTreeSet<PathBuf>,
}

impl Written {
    /// `copies` are the paths of the host's files in the container.
    pub fn new(upper: File, copies: Vec<PathBuf>) -> Self {
        Self { upper, given: copies.into_iter().chain([HOSTS, USERS].map(PathBuf::from)).collect() }
    }

    /// Returns a path that leads to the upper folder.
    pub fn upper(&self) -> PathBuf {
        path_of(&self.upper)
    }

    /// Returns a file that may hold data, by the same rule as for a power loss.
    pub fn data(&self) -> io::Result<Option<PathBuf>> {
        Ok(files_in(&self.upper())?.difference(&self.given).find(|path| may_hold_data(path)).cloned())
    }
}

/// Returns the regular files that are not empty, by their paths in the container. It follows no link.
pub(super) fn files_in(upper: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let mut files = BTreeSet::new();
    let mut pending = vec![PathBuf::from("/")];
    while let Some(folder) = pending.pop() {
        let Some(entries) = unless_removed(fs::read_dir(below(upper, &folder)))? else { continue };
        for entry in entries {
            let entry = entry?;
            let path = folder.join(entry.file_name());
            let Some(found) = unless_removed(entry.metadata())? else { continue };
            if found.is_dir() {
                pending.push(path);
            } else if found.is_file() && found.len() > 0 {
                files.insert(path);
            }
        }
    }
    Ok(files)
}

/// A script may still run in the container, and remove its files.
fn unless_removed<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

//! Tracks the files whose content does not show which program wrote them: logs and specs.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
};

use anyhow::{Context as _, Result};
use netsplit_host::Usage;

use super::files;

/// Lists one file name per line. It is kept in the folder that it describes, so that it is deleted with it.
const FILE: &str = ".netsplit-files";

/// The files that netsplit has written into one folder.
pub(crate) struct Manifest {
    folder: PathBuf,
    /// The names of the listed files that exist and are directly in the folder.
    names: BTreeSet<String>,
}

impl Manifest {
    /// Reads the list of a folder, and adds the `known` names, which come from a `report.json`. They are
    /// needed because earlier releases wrote no list, and because artifact stores often drop hidden files.
    pub fn read(folder: &Path, known: &[&str]) -> Result<Self> {
        let file = folder.join(FILE);
        let listed = match fs::read_to_string(&file) {
            Err(error) if files::is_absent(&error) || error.kind() == io::ErrorKind::PermissionDenied => {
                String::new()
            }
            read => read.with_context(|| format!("cannot read {}", file.display()))?,
        };
        let names = listed.lines().chain(known.iter().copied());
        let names = names.filter(|name| !name.contains('/') && folder.join(name).is_file());
        Ok(Self { folder: folder.to_owned(), names: names.map(str::to_owned).collect() })
    }

    pub fn is_empty(&self) -> bool {
        self.names.is_empty()
    }

    /// Fails if someone else's file has one of these names.
    pub fn ensure_replaceable(&self, names: impl IntoIterator<Item = impl AsRef<str>>) -> Result<(), Usage> {
        let mut unlisted = names.into_iter().filter(|name| !self.names.contains(name.as_ref()));
        unlisted.try_for_each(|name| files::ensure_vacant(&self.folder.join(name.as_ref())))
    }

    /// Writes the list unless the folder already has one.
    pub fn keep(&self) -> Result<()> {
        if self.is_empty() || self.folder.join(FILE).exists() { Ok(()) } else { self.save() }
    }

    /// Replaces the listed files with these.
    pub fn replace(self, contents: &[(&str, &[u8])]) -> Result<()> {
        let folder = self.reserve(contents.iter().map(|(name, _)| (*name).to_owned()).collect())?;
        contents.iter().try_for_each(|(name, bytes)| files::write(&folder.join(name), bytes))
    }

    /// Writes one file, and keeps the others.
    pub fn write(self, name: &str, bytes: &[u8]) -> Result<()> {
        let names = self.names.iter().cloned().chain([name.to_owned()]).collect();
        files::write(&self.reserve(names)?.join(name), bytes)
    }

    /// Moves the listed files into another folder, where they replace the files that are listed there.
    pub fn move_to(self, target: Self) -> Result<()> {
        let folder = target.reserve(self.names.clone())?;
        for name in &self.names {
            files::rename(&self.folder.join(name), &folder.join(name))?;
        }
        self.remove()
    }

    /// Removes the listed files and the list, and then the folder if nothing else is in it.
    pub fn remove(self) -> Result<()> {
        let list = self.folder.join(FILE);
        if self.is_empty() && !list.exists() {
            return Ok(());
        }
        self.names.iter().try_for_each(|name| files::remove(&self.folder.join(name)))?;
        files::remove(&list)?;
        files::remove_if_empty(&self.folder)
    }

    /// Lists `names` in place of the current files, and returns the folder. The list is written before the
    /// files, so that a killed process leaves no file that it does not name.
    fn reserve(self, names: BTreeSet<String>) -> Result<PathBuf> {
        self.ensure_replaceable(&names)?;
        let next = Self { folder: self.folder.clone(), names };
        if next.is_empty() {
            self.remove()?;
        } else {
            self.names.difference(&next.names).try_for_each(|name| files::remove(&self.folder.join(name)))?;
            next.save()?;
        }
        Ok(next.folder)
    }

    fn save(&self) -> Result<()> {
        let lines: String = self.names.iter().flat_map(|name| [name.as_str(), "\n"]).collect();
        files::write(&self.folder.join(FILE), lines.as_bytes())
    }
}

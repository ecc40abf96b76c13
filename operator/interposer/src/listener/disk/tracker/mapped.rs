//! The files that are mapped for writing. Stores into them are invisible, so their data is copied after each sync.

use std::{
    fs::{self, File},
    io,
    path::PathBuf,
};

use super::Tracker;
use crate::{
    CauseKind,
    fd_path::{link_to, open_path},
    listener::disk::{
        files::{Target, id_of},
        space,
    },
    model::FileId,
};

/// The most data that a mapped file may hold. Its holes cost nothing.
const MAX_DATA: u64 = 64 << 20;
const MAX_FILES: usize = 256;

pub(super) struct Mapped {
    pub file: File,
    /// The space that the file had when it was first mapped, or when the disk last became full.
    allocated: Option<u64>,
}

impl Mapped {
    fn measure<T>(&self, read: impl FnOnce(&File) -> io::Result<T>) -> Option<T> {
        File::open(link_to(&self.file)).and_then(|file| read(&file)).ok()
    }

    fn note_space(&mut self) {
        self.allocated = self.measure(space::allocated);
    }

    fn path(&self) -> PathBuf {
        let link = link_to(&self.file);
        fs::read_link(&link).unwrap_or(link)
    }
}

impl Tracker {
    /// Call this when the disk becomes full.
    pub fn note_mapped_space(&mut self) {
        self.mapped.values_mut().for_each(Mapped::note_space);
    }

    /// Returns a mapped file that has got new blocks since the disk became full.
    pub fn grown_mapping(&self) -> Option<PathBuf> {
        let has_grown = |mapped: &&Mapped| mapped.measure(space::allocated) > mapped.allocated;
        self.mapped.values().find(has_grown).map(|mapped| self.folder.relative(&mapped.path()))
    }

    pub(super) fn map(&mut self, file: &Target) -> io::Result<()> {
        let id = id_of(&file.metadata);
        if !self.mapped.contains_key(&id) {
            if self.mapped.len() >= MAX_FILES {
                self.model.keep(id);
                self.note_gap(CauseKind::UntrackedFile, &file.path, "too many files are mapped");
                return Ok(());
            }
            let file = self.open_on_own_mount(id, &file.link).map_or_else(|| open_path(&file.link), Ok)?;
            let mut mapped = Mapped { file, allocated: None };
            mapped.note_space();
            self.mapped.insert(id, mapped);
        }
        self.copy_mapped(id);
        Ok(())
    }

    pub(super) fn copy_all_mapped(&mut self) {
        for id in self.mapped.keys().copied().collect::<Vec<_>>() {
            self.copy_mapped(id);
        }
    }

    pub(super) fn copy_mapped(&mut self, id: FileId) {
        let Some(mapped) = self.mapped.get(&id) else { return };
        if mapped.measure(space::data).is_some_and(|data| space::length(&data) > MAX_DATA) {
            let path = mapped.path();
            self.model.keep(id);
            let why = format!("it is mapped for writing, and holds more than {} MiB of data", MAX_DATA >> 20);
            self.note_gap(CauseKind::UntrackedFile, &path, why);
        } else {
            self.announce(id, &link_to(&mapped.file), |model| model.copy(id));
        }
    }
}

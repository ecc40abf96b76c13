//! Saves and restores a layer that is on a tmpfs, because the file system of its folder cannot be an upper layer.
//!
//! Such a file system cannot hold the marks of deleted files either, so those files are listed instead.

use std::{
    fs::{self, File},
    io::{self, ErrorKind},
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use super::{
    Layout, below, kept,
    layer::{UPPER, remove_layers},
    path_of,
};

/// The file of a saved layer that lists what was deleted from the image.
const DELETED: &str = "deleted";
/// The folder that replaces the saved files once it is complete.
const DRAFT: &str = "draft";

#[derive(Debug)]
pub(super) struct InMemory {
    /// The layer's folder, in the host's mount namespace.
    layer: PathBuf,
    image: PathBuf,
    /// The root of the container.
    root: File,
}

impl InMemory {
    pub fn new(layout: &Layout, root: &Path) -> io::Result<Self> {
        Ok(Self { layer: layout.layer.clone(), image: layout.image.clone(), root: File::open(root)? })
    }

    /// Copies the upper folder to the disk.
    pub fn save(&self, upper: &Path) -> io::Result<()> {
        let (draft, saved) = (self.layer.join(DRAFT), self.layer.join(UPPER));
        remove_layers(&draft)?;
        copy_tree(upper, &draft)?;
        kept::write_paths(&self.layer.join(DELETED), &self.deleted(upper)?)?;
        remove_layers(&saved)?;
        fs::rename(draft, saved)
    }

    /// Returns the image's files that the container no longer has. Only a folder of the layer can lack one.
    fn deleted(&self, upper: &Path) -> io::Result<Vec<PathBuf>> {
        let mut deleted = Vec::new();
        let mut pending = vec![PathBuf::from("/")];
        while let Some(folder) = pending.pop() {
            for entry in fs::read_dir(below(&self.image, &folder))? {
                let entry = entry?;
                let path = folder.join(entry.file_name());
                let changed = below(upper, &path).symlink_metadata();
                if entry.file_type()?.is_dir() && changed.is_ok_and(|changed| changed.is_dir()) {
                    pending.push(path);
                } else if below(&path_of(&self.root), &path)
                    .symlink_metadata()
                    .is_err_and(|error| error.kind() == ErrorKind::NotFound)
                {
                    deleted.push(path);
                }
            }
        }
        Ok(deleted)
    }
}

/// Deletes from a newly mounted `root` what the layer that was saved in `layer` had deleted.
pub(super) fn delete_again(layer: &Path, root: &Path) -> io::Result<()> {
    kept::read_paths(&layer.join(DELETED))?.iter().try_for_each(|path| remove_layers(&below(root, path)))
}

/// Forgets that list, once the layer on disk has its own marks.
pub(super) fn forget_deleted(layer: &Path) -> io::Result<()> {
    remove_layers(&layer.join(DELETED))
}

/// Copies the folders, regular files and links of a tree. It follows no link.
pub(super) fn copy_tree(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let (kind, source, target) = (entry.file_type()?, entry.path(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy_tree(&source, &target)?;
        } else if kind.is_symlink() {
            symlink(fs::read_link(source)?, target)?;
        } else if kind.is_file() {
            fs::copy(source, &target)?;
            File::open(target)?.set_modified(entry.metadata()?.modified()?)?;
        }
    }
    fs::set_permissions(to, fs::metadata(from)?.permissions())
}

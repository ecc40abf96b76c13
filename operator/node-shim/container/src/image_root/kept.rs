//! Prepares the layer of an earlier container for a new one.
//!
//! The layer is changed from the host's side, where a link that a process has left in it would lead to the host's
//! files. Nothing here follows one.

use std::{
    ffi::OsStr,
    fs,
    io::{self, ErrorKind},
    os::unix::{ffi::OsStrExt as _, fs::PermissionsExt as _},
    path::{Path, PathBuf},
};

use super::{
    Layout, below,
    layer::{UPPER, remove_layers},
    written::files_in,
};

/// The file of a layer that names its image.
const IMAGE: &str = "image";
/// The file of a layer that lists the copies of [`Layout::files`], by their paths without links.
const COPIES: &str = "copies";

/// Notes what [`prepare`] has to know about a layer.
pub(super) fn record(layer: &Path, image: &Path, copies: &[PathBuf]) -> io::Result<()> {
    write_paths(&layer.join(IMAGE), &[image.to_owned()])?;
    write_paths(&layer.join(COPIES), copies)
}

/// Removes the copies of the host's files, which the new container may not have. Fails if the layer would hide a
/// program of another image.
pub(super) fn prepare(layout: &Layout) -> io::Result<()> {
    let upper = layout.layer.join(UPPER);
    for copy in read_paths(&layout.layer.join(COPIES))? {
        let file = below(&upper, &copy);
        if file.canonicalize().is_ok_and(|real| real == file) && file.is_file() {
            remove_layers(&file)?;
        }
    }
    if read_paths(&layout.layer.join(IMAGE))?.iter().all(|image| *image == layout.image) {
        return Ok(());
    }
    let is_program = |path: &PathBuf| {
        let file = below(&layout.image, path);
        file.parent().is_some_and(|folder| folder.canonicalize().is_ok_and(|real| real == folder))
            && file
                .symlink_metadata()
                .is_ok_and(|found| !found.is_dir() && found.permissions().mode() & 0o111 != 0)
    };
    // netsplit writes some files of `/etc` itself.
    let mut written = files_in(&upper)?.into_iter().filter(|path| !path.starts_with("/etc"));
    written.find(is_program).map_or(Ok(()), |path| {
        Err(io::Error::other(format!(
            "the node has changed {} in its earlier image, and would not run that of the new one: go back to the \
             earlier image, or delete {}",
            path.display(),
            below(&upper, &path).display()
        )))
    })
}

pub(super) fn write_paths(file: &Path, paths: &[PathBuf]) -> io::Result<()> {
    let all: Vec<&[u8]> = paths.iter().map(|path| path.as_os_str().as_bytes()).collect();
    fs::write(file, all.join(&0))
}

/// A missing file lists no path.
pub(super) fn read_paths(file: &Path) -> io::Result<Vec<PathBuf>> {
    let bytes = match fs::read(file) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        bytes => bytes?,
    };
    let paths = bytes.split(|byte| *byte == 0).filter(|path| !path.is_empty());
    Ok(paths.map(|path| OsStr::from_bytes(path).into()).collect())
}

//! Writes a node's files, and distinguishes programs and scripts from other files.

use std::{
    fs,
    io::{self, Read as _},
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::{Component, Path},
};

use netsplit_backend::{BackendError, NodeArtifacts};
pub use netsplit_container::spawn::is_program;
use serde::{Deserialize, Serialize};

use super::client::io_error;

/// The first bytes of a script that names its interpreter.
pub(super) const SHEBANG: &[u8] = b"#!";
/// The first bytes of a binary.
pub(super) const ELF: &[u8] = b"\x7fELF";

/// A file's identity, size and change time, which together change whenever its contents do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct Stamp {
    device: u64,
    inode: u64,
    bytes: u64,
    changed: (i64, i64),
}

impl Stamp {
    pub(super) fn of(about: &fs::Metadata) -> Self {
        Self {
            device: about.dev(),
            inode: about.ino(),
            bytes: about.len(),
            changed: (about.ctime(), about.ctime_nsec()),
        }
    }
}

/// Checks whether a file begins with these bytes. Returns `false` if the file cannot be read.
pub(super) fn begins_with(file: &Path, bytes: &[u8]) -> bool {
    let mut start = vec![0; bytes.len()];
    fs::File::open(file).and_then(|mut opened| opened.read_exact(&mut start)).is_ok() && start == bytes
}

pub(super) fn is_file_name(name: &str) -> bool {
    !name.is_empty() && Path::new(name).components().eq([Component::Normal(name.as_ref())])
}

/// Writes a node's files, which must have plain relative paths. Returns `true` if any file has changed.
pub(super) fn write_files(directory: &Path, artifacts: &NodeArtifacts) -> Result<bool, BackendError> {
    let mut is_changed = false;
    fs::create_dir_all(directory).map_err(io_error(format!("create {}", directory.display())))?;
    for file in &artifacts.files {
        let plain = file.path.components().all(|part| matches!(part, Component::Normal(_)));
        if !plain || file.path.as_os_str().is_empty() {
            return Err(BackendError::Invalid(format!(
                "{} is not a path below the directory of {}",
                file.path.display(),
                artifacts.node
            )));
        }
        let target = directory.join(&file.path);
        // A private file is a key, or the record of what the node has signed. An existing one is never
        // replaced.
        let is_private = file.mode.trailing_zeros() >= 6;
        if is_private && fs::metadata(&target).is_ok_and(|there| there.len() > 0) {
            continue;
        }
        is_changed |= !fs::read(&target).is_ok_and(|there| there == file.contents);
        if let Some(parent) = target.parent() {
            fs::create_dir_all(parent).map_err(io_error(format!("create {}", parent.display())))?;
        }
        let write = || -> io::Result<()> {
            // The mode applies only to a new file, so the old one is removed. A key is then never readable by
            // others.
            match fs::remove_file(&target) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
            let mut opened =
                fs::File::options().write(true).create_new(true).mode(file.mode & 0o777).open(&target)?;
            io::Write::write_all(&mut opened, &file.contents)
        };
        write().map_err(io_error(format!("write {}", target.display())))?;
    }
    Ok(is_changed)
}

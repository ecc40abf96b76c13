//! Identifies where a process's output goes.

use std::{
    fs,
    os::unix::fs::{FileTypeExt as _, MetadataExt as _},
    path::Path,
};

/// A pipe or a regular file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Channel {
    device: u64,
    inode: u64,
    pub is_file: bool,
}

impl Channel {
    /// Identifies the file at a path, which is usually a descriptor under `/proc`. Returns `None` if it is
    /// neither a pipe nor a regular file, or if the process has exited.
    pub fn of(descriptor: impl AsRef<Path>) -> Option<Self> {
        Self::from_metadata(&fs::metadata(descriptor).ok()?)
    }

    pub fn from_metadata(file: &fs::Metadata) -> Option<Self> {
        let is_file = file.is_file();
        (is_file || file.file_type().is_fifo()).then(|| Self {
            device: file.dev(),
            inode: file.ino(),
            is_file,
        })
    }
}

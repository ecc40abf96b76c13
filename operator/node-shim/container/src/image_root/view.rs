//! Resolves the paths of a process that may run in a container, for a launcher that does not.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use nix::{
    fcntl::{OFlag, OpenHow, ResolveFlag, openat2},
    libc::O_PATH,
};

use super::published_folder;
use crate::channel::Channel;

/// The files as one process sees them. It stays valid after that process has exited.
#[derive(Debug)]
pub struct View {
    /// The process's root folder, or `None` if the node does not run in images.
    root: Option<File>,
}

impl View {
    /// `process` is the folder of a process in `/proc`.
    pub fn of(process: &Path) -> io::Result<Self> {
        let open = |_| File::options().read(true).custom_flags(O_PATH).open(process.join("root"));
        Ok(Self { root: published_folder().map(open).transpose()? })
    }

    /// Returns the current folder of the same process, as a path for the methods below.
    pub fn current_folder(&self, process: &Path) -> io::Result<PathBuf> {
        let link = process.join("cwd");
        if self.root.is_some() { fs::read_link(link) } else { Ok(link) }
    }

    /// Works like [`Channel::of`] for an absolute path of the other process.
    pub fn channel(&self, path: &Path) -> Option<Channel> {
        Channel::from_metadata(&self.with(path, |path| fs::metadata(path)).ok()?)
    }

    /// Calls `action` with a path that means to this process what the absolute `path` means to the other one.
    pub fn with<T>(&self, path: &Path, action: impl FnOnce(&Path) -> io::Result<T>) -> io::Result<T> {
        let Some(root) = &self.root else { return action(path) };
        let how =
            OpenHow::new().flags(OFlag::O_PATH | OFlag::O_CLOEXEC).resolve(ResolveFlag::RESOLVE_IN_ROOT);
        let file = openat2(root, path, how)?;
        action(Path::new(&format!("/proc/self/fd/{}", file.as_raw_fd())))
    }
}

//! Paths that lead through a descriptor of this process.

use std::{
    fs::File,
    io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use nix::libc;

pub fn open_path(path: &Path) -> io::Result<File> {
    File::options().read(true).custom_flags(libc::O_PATH).open(path)
}

pub fn link_to(file: &File) -> PathBuf {
    format!("/proc/self/fd/{}", file.as_raw_fd()).into()
}

/// Calls `action` with a path of the socket that fits into the 107 bytes of an address.
pub fn shortened<T>(socket: &Path, action: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let socket = std::path::absolute(socket)?;
    let Some((folder, name)) = socket.parent().zip(socket.file_name()) else { return action(socket) };
    let folder = open_path(folder)?;
    action(link_to(&folder).join(name))
}

//! Reaches a Unix socket whose path is longer than the 107 bytes that fit into an address.

use std::{
    fs::File,
    io,
    os::{fd::AsRawFd as _, unix::fs::OpenOptionsExt as _},
    path::{Path, PathBuf},
};

use nix::libc;

/// Calls `action` with a path that leads through a descriptor of the socket's folder.
pub fn shortened<T>(socket: &Path, action: impl FnOnce(PathBuf) -> io::Result<T>) -> io::Result<T> {
    let socket = std::path::absolute(socket)?;
    let Some((folder, name)) = socket.parent().zip(socket.file_name()) else { return action(socket) };
    let folder = File::options().read(true).custom_flags(libc::O_PATH).open(folder)?;
    action(Path::new(&format!("/proc/self/fd/{}", folder.as_raw_fd())).join(name))
}

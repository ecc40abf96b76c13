//! The sockets over which the containers of a pod reach each other.

use std::{
    fs, io,
    os::unix::{fs::PermissionsExt as _, net::UnixListener},
    path::Path,
};

/// The mode of a socket. A pod's containers have different users, and none has the capability to ignore
/// permission bits. Only those containers can reach the socket's folder.
const ALL_USERS: u32 = 0o666;

/// Listens for the other containers of a pod, and replaces the socket file of an earlier process.
pub fn listen(path: &Path) -> io::Result<UnixListener> {
    crate::files::remove(path)?;
    let listener = UnixListener::bind(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(ALL_USERS))?;
    Ok(listener)
}

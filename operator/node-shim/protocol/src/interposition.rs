//! Connects a node to its seccomp listeners, of which it has one on one machine, and one for each container
//! in a pod. Their sockets are in the folder with the launcher's reports.
//!
//! The launcher itself is not attached, so it can relay output and record exits without a listener.

mod evidence;

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

pub use netsplit_interposer::SOCKET_VARIABLE;
use netsplit_interposer::{
    Client, Config,
    model::NameRules,
    points::{self, Orders},
    protocol::Features,
};
use serde::{Deserialize, Serialize};

pub use self::evidence::{EVIDENCE_FILE, Evidence, read_evidence};

/// The flag that makes the shim's program run a listener. The listener's arguments follow it.
pub const FLAG: &str = "--listener";
/// The environment variable with the container's memory limit in bytes. The undo log uses at most a quarter.
pub const MEMORY_VARIABLE: &str = "NETSPLIT_MEMORY_LIMIT";
/// The listeners' state folder, relative to the node's folder.
pub const STATE: &str = ".netsplit/undo";
/// The time without an answer after which a listener counts as stopped.
pub const TIMEOUT: Duration = Duration::from_secs(10);
const SOCKET_EXTENSION: &str = "listener";
/// The extension of the file next to a socket that says why its container runs without a filter.
pub const UNSUPPORTED_EXTENSION: &str = "unsupported";

/// What a node's listeners do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Interposition {
    pub features: Features,
    pub names: NameRules,
    /// See [`Config::first_start`].
    pub first_start: bool,
}

impl Interposition {
    /// Returns the settings of the listener for the process `name`.
    pub fn config(self, records: &Path, name: &str, data: &Path, state: PathBuf) -> Config {
        Config {
            name: name.to_owned(),
            data: self.features.disk.then(|| data.to_owned()),
            clock: self.features.clock,
            names: self.names,
            first_start: self.first_start,
            ..Config::new(socket(records, name), state)
        }
    }
}

pub fn socket(records: &Path, name: &str) -> PathBuf {
    records.join(format!("{name}.{SOCKET_EXTENSION}"))
}

pub fn sockets(records: &Path) -> io::Result<Vec<PathBuf>> {
    files_with(records, SOCKET_EXTENSION)
}

/// Gives all listeners of a node their orders, with a lease that starts now.
pub fn write_orders(records: &Path, orders: &Orders, lease: Duration) -> io::Result<()> {
    crate::files::replace(records, points::FILE, &orders.leased(lease)?)
}

pub fn client(socket: PathBuf) -> Client {
    Client { socket, timeout: TIMEOUT }
}

/// Returns the files with this extension, in the order of their names.
pub fn files_with(folder: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    Ok(paths)
}

/// Returns the listener to which this process attaches its children.
pub fn own_listener() -> Option<Client> {
    let socket = PathBuf::from(std::env::var_os(SOCKET_VARIABLE)?);
    (!socket.with_extension(UNSUPPORTED_EXTENSION).exists()).then(|| client(socket))
}

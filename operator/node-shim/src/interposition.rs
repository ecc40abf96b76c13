//! Connects a node to its seccomp listeners, of which it has one on one machine, and one for each container
//! in a pod. Their sockets are in the folder with the launcher's reports.
//!
//! The launcher itself is not attached, so it can relay output and record exits without a listener.

mod container;
mod evidence;
mod listeners;

use std::{
    fs,
    io::{self, ErrorKind},
    path::{Path, PathBuf},
    time::Duration,
};

pub use netsplit_interposer::SOCKET_VARIABLE;
use netsplit_interposer::{
    Client, Config,
    model::NameRules,
    points::{self, Orders},
    protocol::{Features, Request},
};
use serde::{Deserialize, Serialize};

pub use self::{
    container::{FLAG, MEMORY_VARIABLE, TRIAL_FLAG, probe, serve, trial},
    evidence::{Evidence, read_evidence},
    listeners::Listeners,
};

/// The listeners' state folder, relative to the node's folder.
pub const STATE: &str = ".netsplit/undo";
/// The time without an answer after which a listener counts as stopped.
pub const TIMEOUT: Duration = Duration::from_secs(10);
const SOCKET_EXTENSION: &str = "listener";
/// The extension of the file next to a socket that says why its container runs without a filter.
const UNSUPPORTED_EXTENSION: &str = "unsupported";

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
    crate::processes::replace(records, points::FILE, &orders.leased(lease)?)
}

pub fn client(socket: PathBuf) -> Client {
    Client { socket, timeout: TIMEOUT }
}

fn files_with(folder: &Path, extension: &str) -> io::Result<Vec<PathBuf>> {
    let mut paths = fs::read_dir(folder)?.map(|entry| Ok(entry?.path())).collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|found| found == extension));
    paths.sort();
    Ok(paths)
}

/// Returns the listener to which this process attaches its children.
pub(crate) fn own_listener() -> Option<Client> {
    let socket = PathBuf::from(std::env::var_os(SOCKET_VARIABLE)?);
    (!socket.with_extension(UNSUPPORTED_EXTENSION).exists()).then(|| client(socket))
}

/// Makes all listeners count the node's folder as synced. The launcher calls this whenever it changes the
/// folder, and at no other time: a power loss must still take back what was written before a kill.
pub(crate) fn settle() -> io::Result<()> {
    tell_all(Request::Settle)
}

/// Tells the listeners of a node that has had crash points that SIGTERM comes next.
pub(crate) fn announce_shutdown() {
    if own_listener().is_some_and(|own| own.socket.with_file_name(points::FILE).exists())
        && let Err(error) = tell_all(Request::Shutdown)
    {
        crate::member::say(&format!("cannot announce the shutdown to the seccomp listener: {error}"));
    }
}

fn tell_all(request: Request) -> io::Result<()> {
    let own = own_listener();
    let Some(records) = own.as_ref().and_then(|own| own.socket.parent()) else { return Ok(()) };
    sockets(records)?.into_iter().try_for_each(|socket| match client(socket).request(request) {
        // The undo log has ended with its listener.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::ConnectionRefused) => Ok(()),
        answer => answer.map(drop),
    })
}

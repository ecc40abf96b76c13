//! The orphan killer kills whatever is left in the nodes' networks when the sandbox is gone.
//!
//! The parent-death signal does not reach grandchildren, such as a node that a start script has started. The
//! orphan killer therefore outlives the sandbox: it waits until its socket is closed, and then kills every
//! process in the namespaces that it was sent. It keeps those namespaces open, so that no other namespace can
//! reuse their inode numbers.

use std::{
    fs, io,
    os::{
        fd::{AsFd, BorrowedFd, OwnedFd},
        unix::{fs::MetadataExt as _, process::CommandExt as _},
    },
    process::Stdio,
    time::{Duration, Instant},
};

use netsplit_links::frame;
use nix::{
    sys::{
        signal::{Signal, kill},
        stat::fstat,
    },
    unistd::Pid,
};
use tokio::process::{Child, Command};

use super::{LocalError, ORPHAN_KILLER_COMMAND, control_socket};

/// The maximum time for which killing is repeated. It is repeated because a process may start another one
/// while it is being killed.
const KILL_LIMIT: Duration = Duration::from_secs(5);
const AGAIN: Duration = Duration::from_millis(5);

/// The sandbox's handle of the orphan killer.
#[derive(Debug)]
pub(super) struct OrphanKiller {
    socket: OwnedFd,
    child: Child,
}

impl OrphanKiller {
    pub(super) fn start() -> io::Result<Self> {
        let (ours, theirs) = frame::pair()?;
        let mut command = std::process::Command::new("/proc/self/exe");
        // It gets its own process group, so that Ctrl-C does not kill it before it has done its work.
        command.arg0("netsplit").arg(ORPHAN_KILLER_COMMAND).stdin(Stdio::from(theirs)).process_group(0);
        Ok(Self { socket: ours, child: Command::from(command).spawn()? })
    }

    /// Sends a namespace to the orphan killer. This must be called before a process starts in the namespace.
    pub(super) fn add(&self, namespace: BorrowedFd<'_>) -> io::Result<()> {
        frame::send(self.socket.as_fd(), b"namespace", &[namespace])
    }

    /// Makes the orphan killer kill the remaining processes now, and waits until it has exited.
    pub(super) async fn finish(self) -> io::Result<()> {
        let Self { socket, mut child } = self;
        drop(socket);
        // If the orphan killer hangs, it does its work when it runs again.
        tokio::time::timeout(KILL_LIMIT, child.wait()).await?.map(drop)
    }
}

/// Runs the orphan killer on standard input until the sandbox is gone, and then kills the orphans.
pub fn run_orphan_killer() -> Result<(), LocalError> {
    let control = control_socket()?;
    let mut held = Vec::new();
    // An error also means that the sandbox is gone.
    while let Ok(Some(frame)) = frame::receive(&control) {
        held.extend(frame.fds);
    }
    kill_all_in(&held).map_err(LocalError::system("kill the processes in the nodes' namespaces"))
}

/// Kills every process in these network namespaces, and blocks until they have exited or [`KILL_LIMIT`] is over.
pub(super) fn kill_all_in(namespaces: &[impl AsFd]) -> io::Result<()> {
    let numbers = namespaces.iter().map(|namespace| Ok(fstat(namespace)?.st_ino));
    let numbers: Vec<u64> = numbers.collect::<io::Result<_>>()?;
    let until = Instant::now() + KILL_LIMIT;
    while kill_orphans(&numbers)? > 0 && Instant::now() < until {
        std::thread::sleep(AGAIN);
    }
    Ok(())
}

/// Kills the processes in these namespaces, and returns how many there were. A process that has exited has no
/// namespace, so it is not counted.
fn kill_orphans(namespaces: &[u64]) -> io::Result<usize> {
    let pids =
        fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    let is_inside = |pid: &i32| {
        fs::metadata(format!("/proc/{pid}/ns/net")).is_ok_and(|found| namespaces.contains(&found.ino()))
    };
    // In a PID namespace without its own /proc, the ids there belong to another namespace and must not be
    // signalled.
    let is_ours = fs::read_link("/proc/self")
        .is_ok_and(|own| own.as_os_str() == std::process::id().to_string().as_str());
    Ok(pids
        .filter(|pid| is_ours && is_inside(pid) && kill(Pid::from_raw(*pid), Signal::SIGKILL).is_ok())
        .count())
}

//! How the parent of a launcher stops and kills its node. That parent is the sandbox on one machine, and the
//! shim in a pod. The launcher leads a process group, which all processes of the node share.

use std::{path::Path, time::Duration};

use nix::{
    sys::signal::{self, Signal, killpg},
    unistd::Pid,
};

pub use crate::member::send;
use crate::processes;

/// The time that a launcher gets to act on [`kill`]. After that, the parent sends SIGKILL to the whole group.
pub const KILL_TIME: Duration = Duration::from_secs(1);
/// The signal that asks a launcher to kill the node's processes.
pub(crate) const KILL_REQUEST: Signal = Signal::SIGUSR1;

/// Begins a graceful shutdown. Only the launcher gets SIGTERM, and passes it on to each process exactly once,
/// in the shutdown order.
pub fn stop(launcher: Pid) -> nix::Result<()> {
    signal::kill(launcher, Signal::SIGTERM)?;
    // A paused process handles SIGTERM only once it is resumed.
    killpg(launcher, Signal::SIGCONT)
}

/// Kills the node. Its processes are stopped at once and never run again. The launcher survives them for a
/// moment, so that it can pass on their last output and record their exits.
pub fn kill(launcher: Pid, folder: &Path) -> nix::Result<()> {
    // A launcher that has not reported its processes yet may not handle the request.
    if states(launcher, folder).is_empty() {
        return killpg(launcher, Signal::SIGKILL);
    }
    killpg(launcher, Signal::SIGSTOP)?;
    signal::kill(launcher, KILL_REQUEST)?;
    signal::kill(launcher, Signal::SIGCONT)
}

/// Returns the process that represents the node. That is the node's own process if it has no sidecars, and
/// otherwise the launcher.
pub fn node_pid(launcher: Pid, folder: &Path) -> Pid {
    match states(launcher, folder).as_slice() {
        [only] => only.pid.map_or(launcher, |pid| Pid::from_raw(pid.cast_signed())),
        _ => launcher,
    }
}

/// Returns the states of the node's processes. The list is empty if this launcher has not written them yet,
/// or if they cannot be read.
fn states(launcher: Pid, folder: &Path) -> Vec<processes::Process> {
    let text = processes::read_states(folder).unwrap_or_default();
    processes::decode_states(&text, Some(launcher.as_raw().cast_unsigned()))
}

//! How the parent of a launcher stops and kills its node. That parent is the sandbox on one machine, and the
//! shim in a pod. The launcher leads a process group, which all processes of the node share.

use std::{
    io,
    path::Path,
    time::{Duration, SystemTime},
};

pub use netsplit_container::kernel::send;
use netsplit_shim_protocol::{exits, files, processes};
use nix::{
    sys::signal::{self, Signal, killpg},
    unistd::Pid,
};

/// The time that a launcher gets to act on [`kill`]. After that, the parent sends SIGKILL to the whole group.
pub const KILL_TIME: Duration = Duration::from_secs(1);
/// The signal that asks a launcher to kill the node's processes.
pub(crate) const KILL_REQUEST: Signal = Signal::SIGUSR1;
/// The file of [`limit_shutdown`], which has the launcher's process id and the limit in milliseconds.
const SHUTDOWN_LIMIT_FILE: &str = "kill-after";

/// Makes the next [`stop`] kill the node if it still runs `after_ms` after its SIGTERM. The launcher measures
/// that time itself, because a [`kill`] by its parent could overtake the SIGTERM.
pub fn limit_shutdown(launcher: Pid, folder: &Path, after_ms: u64) -> io::Result<()> {
    std::fs::create_dir_all(folder)?;
    files::replace(folder, SHUTDOWN_LIMIT_FILE, &format!("{launcher} {after_ms}"))
}

/// Removes the limit of [`limit_shutdown`], and returns it if it was meant for this process.
pub(crate) fn take_shutdown_limit(folder: &Path) -> io::Result<Option<Duration>> {
    let text = files::read(folder, SHUTDOWN_LIMIT_FILE)?;
    files::replace(folder, SHUTDOWN_LIMIT_FILE, "")?;
    let own = text.strip_prefix(&format!("{} ", Pid::this()));
    own.map(|after_ms| after_ms.parse().map(Duration::from_millis).map_err(io::Error::other)).transpose()
}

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

/// Records the exits that a launcher did not get to within [`KILL_TIME`] of `asked_at`, as can happen on a busy
/// machine. Call this once the launcher has exited.
pub fn account_for_late_kill(launcher: Pid, folder: &Path, asked_at: SystemTime) -> io::Result<()> {
    let running = states(launcher, folder).into_iter().filter(|process| process.runs);
    exits::add_missing_kills(folder, &running.map(|process| process.name).collect::<Vec<_>>(), asked_at)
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

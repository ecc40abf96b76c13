//! How the parent of a launcher stops and kills its node. That parent is the sandbox on one machine, and the
//! shim in a pod. The node's processes are the launcher's descendants, which may be in any process group.

use std::{
    io,
    path::Path,
    time::{Duration, SystemTime},
};

use netsplit_container::kernel::family_of;
pub use netsplit_container::kernel::send;
use netsplit_shim_protocol::{exits, files, processes};
use nix::{
    errno::Errno,
    sys::signal::{self, Signal, killpg},
    unistd::{Pid, getpgid},
};

/// The time that a launcher gets to act on [`kill`]. After that, the parent sends SIGKILL with [`signal_all`].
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
    // A paused launcher handles SIGTERM only once it is resumed, and then resumes the others.
    killpg(launcher, Signal::SIGCONT)
}

/// Sends SIGSTOP, SIGCONT or SIGKILL to a launcher and all its descendants.
pub fn signal_all(launcher: Pid, signal: Signal) -> nix::Result<()> {
    if signal == Signal::SIGCONT {
        send(&family_of(launcher)[1..], signal);
        return killpg(launcher, signal);
    }
    // A stopped process cannot start another one, so the search ends.
    killpg(launcher, Signal::SIGSTOP)?;
    let mut stopped = Vec::new();
    loop {
        let mut others = family_of(launcher);
        others.retain(|pid| !stopped.contains(pid) && getpgid(Some(*pid)) != Ok(launcher));
        if others.is_empty() {
            break;
        }
        send(&others, Signal::SIGSTOP);
        stopped.append(&mut others);
    }
    if signal == Signal::SIGSTOP {
        return Ok(());
    }
    send(&stopped, signal);
    killpg(launcher, signal)
}

/// Kills what a launcher has left behind, which is nothing unless it was killed itself. Call this as soon as it has
/// exited, before the ids of its process groups can be reused.
pub fn kill_remains(launcher: Pid, folder: &Path) -> nix::Result<()> {
    signal_groups(launcher, &states(launcher, folder), Signal::SIGKILL)
}

/// Signals the process groups of a launcher and of the processes that it has started. This is much quicker than
/// [`signal_all`], but misses a descendant that has left its group.
fn signal_groups(launcher: Pid, states: &[processes::Process], signal: Signal) -> nix::Result<()> {
    let running = states.iter().filter(|process| process.runs).filter_map(|process| process.pid);
    let groups = [launcher].into_iter().chain(running.map(|pid| Pid::from_raw(pid.cast_signed())));
    groups.map(|group| killpg(group, signal)).filter(|sent| *sent != Err(Errno::ESRCH)).collect()
}

/// Kills the node. Its processes are stopped at once and never run again. The launcher survives them for a
/// moment, so that it can pass on their last output and record their exits.
pub fn kill(launcher: Pid, folder: &Path) -> nix::Result<()> {
    // A launcher that has not reported its processes yet may not handle the request.
    let states = states(launcher, folder);
    if states.is_empty() {
        return signal_all(launcher, Signal::SIGKILL);
    }
    signal_groups(launcher, &states, Signal::SIGSTOP)?;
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

//! Sidecars that run in containers of their own.
//!
//! The containers of such a pod share their process namespace, user and group. The launcher therefore signals
//! and inspects a sidecar like any other process, and reads its output from the usual pipe. The shim in the
//! sidecar's container does only what needs a parent: it starts, traces and reaps processes on request.
//!
//! A process group cannot span containers, so each of these shims leads its own. The functions here let the
//! node's shim extend a fault to those groups. They do nothing in any other pod.

mod client;
mod message;
mod server;

use std::{fs, path::PathBuf};

use netsplit_shim_protocol::{
    launch::{CONTAINERS_VARIABLE, SIDECAR_FLAG},
    node_log::say,
};
use nix::{
    errno::Errno,
    sys::signal::{Signal, killpg},
    unistd::Pid,
};

pub use self::client::Container;
pub use self::server::serve;
use crate::kernel::{self, ProcessTable, send};

const PID_EXTENSION: &str = "pid";

fn folder() -> Option<PathBuf> {
    std::env::var_os(CONTAINERS_VARIABLE).map(PathBuf::from)
}

fn shims() -> Vec<Pid> {
    let entries = folder().into_iter().flat_map(fs::read_dir).flatten().flatten();
    let shim = |path: PathBuf| {
        path.extension().filter(|extension| *extension == PID_EXTENSION)?;
        let pid = Pid::from_raw(fs::read_to_string(path).ok()?.parse().ok()?);
        // The file outlives its shim, whose id may be reused.
        let arguments = kernel::read_lossy(format!("/proc/{pid}/cmdline"))?;
        (arguments.split('\0').nth(1) == Some(SIDECAR_FLAG)).then_some(pid)
    };
    entries.filter_map(|entry| shim(entry.path())).collect()
}

/// Returns the processes in the sidecars' containers, without the shims.
pub fn processes() -> Vec<Pid> {
    let shims = shims();
    if shims.is_empty() {
        return shims;
    }
    ProcessTable::read().families(shims.iter().copied()).split_off(shims.len())
}

/// Sends a signal to all processes of the sidecars. SIGSTOP also stops the shims, so that they start nothing
/// during a pause. SIGKILL spares them.
pub fn signal(signal: Signal) {
    let is_kill = signal == Signal::SIGKILL;
    let shims = shims();
    for shim in &shims {
        match killpg(*shim, if is_kill { Signal::SIGSTOP } else { signal }) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(errno) => say(&format!("cannot signal the container of a sidecar: {errno}")),
        }
    }
    // A process may have left its group.
    send(&processes(), signal);
    if is_kill {
        send(&shims, Signal::SIGCONT);
    }
}

/// Stops the sidecars before the launcher kills them. Their shims keep running, to report the exits.
pub fn freeze() {
    signal(Signal::SIGSTOP);
    send(&shims(), Signal::SIGCONT);
}

/// Returns whether the kernel confirms that a pause has reached all processes of the sidecars.
pub fn are_paused() -> bool {
    !processes().into_iter().any(kernel::is_responsive)
}

/// Returns whether all processes of the sidecars have exited.
pub fn are_empty() -> bool {
    processes().into_iter().all(|pid| kernel::name_of_running(pid).is_none())
}

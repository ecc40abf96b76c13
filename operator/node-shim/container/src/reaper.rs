//! Collects the exit statuses of the launcher's children, and of the descendants that it traces.
//!
//! The kernel reports an exit status only to a process's parent and to its tracer. A start script may discard
//! the status of its child, so during a shutdown the launcher attaches to the children with `ptrace`. It
//! passes every signal on unchanged, and inspects nothing.

use std::{os::unix::process::ExitStatusExt as _, process::ExitStatus, ptr};

use nix::{
    errno::Errno,
    libc,
    sys::{
        signal::{Signal, kill},
        wait::wait,
    },
    unistd::Pid,
};

use crate::kernel;

/// What [`reap`] has found.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Reaped {
    pub exits: Vec<(Pid, ExitStatus)>,
    /// Whether no child is left. The launcher adopts orphans, so it then has no descendant either.
    pub has_no_children: bool,
}

#[derive(Clone, Copy)]
enum Request {
    Attach,
    /// Resumes the process, and delivers this signal unless it is 0.
    Resume(i32),
    /// Leaves the process stopped until it gets SIGCONT.
    StayStopped,
}

/// Attaches to a descendant in order to receive its exit status. This fails if the system forbids tracing, or
/// if a debugger is attached. The status is then seen only if the process outlives its parent.
pub fn trace(pid: Pid) -> Result<(), Errno> {
    ptrace(Request::Attach, pid)
}

/// Reaps every process that has exited, and resumes traced ones that wait for the launcher. Never blocks.
#[allow(unsafe_code, reason = "the safe wrapper loses the status of a process that got a real-time signal")]
pub fn reap() -> Result<Reaped, Errno> {
    let mut reaped = Reaped::default();
    loop {
        let mut raw = 0;
        // SAFETY: the call writes only to `raw`, which outlives it.
        let result = unsafe { libc::waitpid(-1, &raw mut raw, libc::WNOHANG | libc::__WALL) };
        let pid = match Errno::result(result) {
            Ok(0) => return Ok(reaped),
            Ok(pid) => Pid::from_raw(pid),
            Err(Errno::ECHILD) => return Ok(Reaped { has_no_children: true, ..reaped }),
            Err(errno) => return Err(errno),
        };
        let status = ExitStatus::from_raw(raw);
        let request = match status.stopped_signal() {
            None => {
                reaped.exits.push((pid, status));
                continue;
            }
            Some(signal) if raw >> 16 != libc::PTRACE_EVENT_STOP => Request::Resume(signal),
            // The process has received SIGCONT.
            Some(libc::SIGTRAP) => Request::Resume(0),
            Some(_) => Request::StayStopped,
        };
        match ptrace(request, pid) {
            // It may have been killed meanwhile.
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(errno) => return Err(errno),
        }
    }
}

#[allow(unsafe_code, reason = "these requests have no safe wrapper")]
fn ptrace(request: Request, pid: Pid) -> Result<(), Errno> {
    let (request, signal) = match request {
        Request::Attach => (libc::PTRACE_SEIZE, 0),
        Request::Resume(signal) => (libc::PTRACE_CONT, signal),
        Request::StayStopped => (libc::PTRACE_LISTEN, 0),
    };
    // SAFETY: none of these requests reads or writes memory: the last argument is a number.
    let result = unsafe {
        libc::ptrace(request, pid.as_raw(), ptr::null_mut::<libc::c_void>(), libc::c_long::from(signal))
    };
    Errno::result(result).map(drop)
}

/// Kills all descendants of this process. A process that starts meanwhile is killed in the next round.
pub fn kill_descendants() -> nix::Result<()> {
    loop {
        reap()?;
        let descendants = kernel::family_of(Pid::this()).split_off(1);
        if descendants.is_empty() {
            return Ok(());
        }
        // Kill as many as possible, even if one belongs to another user.
        let errors: Vec<Errno> =
            descendants.iter().filter_map(|pid| kill(*pid, Signal::SIGKILL).err()).collect();
        if let Some(errno) = errors.into_iter().find(|errno| *errno != Errno::ESRCH) {
            return Err(errno);
        }
        if wait() == Err(Errno::ECHILD) {
            return Ok(());
        }
    }
}

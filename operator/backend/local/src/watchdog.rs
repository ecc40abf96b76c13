//! Resumes paused nodes when the sandbox hangs.
//!
//! The watchdog is a separate process, which is started before a node is first paused. As a child of the
//! sandbox, it is in the same user namespace, so it may signal the nodes. It is sent the processes before
//! they are paused, and again with each renewal of their lease. It cannot start nodes, so a node that a fault
//! keeps down has to wait for the sandbox. When the sandbox dies, its nodes and the watchdog die with it.

use std::{
    io::{self, Write as _},
    os::{
        fd::{AsFd, OwnedFd},
        unix::process::CommandExt,
    },
    process::Stdio,
    time::{Duration, Instant},
};

use netsplit_container::kernel::{parent_of, poll_until};
use netsplit_launcher::control;
use netsplit_links::frame;
use netsplit_shim_protocol::Lease;
use nix::{
    fcntl::{FcntlArg, OFlag, fcntl},
    poll::{PollFd, PollFlags},
    sys::signal::Signal,
    unistd::{Pid, getppid},
};
use serde::{Deserialize, Serialize};
use tokio::process::{Child, Command};

use super::{LocalError, WATCHDOG_COMMAND, control_socket};

/// The processes to resume, unless the next message arrives within the lease.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Watched {
    /// The ids of the paused processes, which are also the ids of their process groups.
    pub(super) paused: Vec<u32>,
    pub(super) lease: Duration,
}

/// The sandbox's handle of the watchdog.
#[derive(Debug)]
pub(super) struct Watchdog {
    socket: OwnedFd,
    /// The watchdog's process, which is killed when this is dropped.
    _child: Child,
}

impl Watchdog {
    pub(super) fn start() -> io::Result<Self> {
        let (ours, theirs) = frame::pair()?;
        // A watchdog that hangs must not block the sandbox.
        let flags = OFlag::from_bits_retain(fcntl(&ours, FcntlArg::F_GETFL)?);
        fcntl(&ours, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        let mut command = std::process::Command::new("/proc/self/exe");
        command.arg0("netsplit").arg(WATCHDOG_COMMAND).stdin(Stdio::from(theirs));
        let child = Command::from(command).kill_on_drop(true).spawn()?;
        Ok(Self { socket: ours, _child: child })
    }

    /// Sends the paused processes to the watchdog. Fails if the watchdog is gone, or has hung for so long
    /// that its socket is full.
    pub(super) fn watch(&self, watched: &Watched) -> io::Result<()> {
        frame::send(self.socket.as_fd(), &frame::encode(watched)?, &[])
    }
}

/// Runs the watchdog on standard input until the sandbox is gone.
pub fn run_watchdog() -> Result<(), LocalError> {
    let control = control_socket()?;
    nix::sys::prctl::set_pdeathsig(Signal::SIGKILL)
        .map_err(|errno| LocalError::system("request the parent-death signal")(errno.into()))?;
    let mut watched: Option<(Watched, Lease)> = None;
    loop {
        let deadline = watched.as_ref().map(|(_, lease)| lease.expires_at());
        if !is_readable(&control, deadline).map_err(LocalError::system("wait for the sandbox"))? {
            if let Some((watched, _)) = watched.take_if(|(_, lease)| lease.is_expired(Instant::now())) {
                resume(&watched.paused);
            }
            continue;
        }
        let frame = frame::receive(&control).map_err(LocalError::system("read the control socket"))?;
        let Some(frame) = frame else { return Ok(()) };
        let next: Watched = frame::decode(&frame.bytes).map_err(LocalError::Message)?;
        let lease = Lease::new(next.lease, Instant::now());
        watched = (!next.paused.is_empty()).then_some((next, lease));
    }
}

/// Waits for a message, at most until the deadline if there is one.
fn is_readable(control: &OwnedFd, deadline: Option<Instant>) -> io::Result<bool> {
    Ok(poll_until(&mut [PollFd::new(control.as_fd(), PollFlags::POLLIN)], deadline)?)
}

fn resume(paused: &[u32]) {
    let parent = getppid();
    let pids = paused.iter().map(|pid| Pid::from_raw(pid.cast_signed()));
    // A process id may have been reused, but not by a child of the sandbox, which starts nothing while it
    // hangs.
    for pid in pids.filter(|pid| parent_of(*pid) == Some(parent)) {
        let news = match control::signal_all(pid, Signal::SIGCONT) {
            Ok(()) => format!("lease expired, resumed process {pid}"),
            Err(errno) => format!("cannot resume process {pid}: {errno}"),
        };
        // A failed write to the log, such as on a full disk, must not leave the other nodes paused.
        writeln!(io::stderr(), "watchdog: {news}").ok();
    }
}

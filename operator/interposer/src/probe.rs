//! Finds out whether this machine allows the mechanism, by trying it.

use std::{
    fmt, fs, io,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use crate::{
    Client, Config, Listener, listener,
    protocol::{Request, Role},
};

const TIMEOUT: Duration = Duration::from_secs(30);

#[derive(Debug)]
pub enum Unsupported {
    Architecture,
    OldKernel,
    AnotherListener,
    Seccomp(io::Error),
    /// The kernel accepts the filter, but the listener could not work on a process.
    Trial(io::Error),
}

impl fmt::Display for Unsupported {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("power loss, disk faults and clock faults ")?;
        match self {
            Self::Architecture => f.write_str("need an x86-64 machine"),
            Self::OldKernel => f.write_str("need Linux 5.19 or newer, with seccomp filters"),
            Self::AnotherListener => f.write_str(
                "need a seccomp listener, but this process already has one; run netsplit outside of the \
                 sandbox that installed it",
            ),
            Self::Seccomp(error) => write!(f, "need a seccomp filter, which the kernel refused: {error}"),
            Self::Trial(error) => write!(
                f,
                "failed in a trial: {error}; check that kernel.yama.ptrace_scope and the container's \
                 security profile allow ptrace"
            ),
        }
    }
}

impl std::error::Error for Unsupported {}

/// Runs `trial`, which is any program that exits at once with code 0, under a listener in the empty folder
/// `scratch`. The result applies to owners with the caller's user, capabilities and namespaces.
pub fn probe(listener: Command, trial: Command, scratch: &Path) -> Result<(), Unsupported> {
    listener::check_kernel()?;
    let listener = start(listener, scratch).map_err(Unsupported::Trial)?;
    run_trial(&listener.client, trial).map_err(Unsupported::Trial)
}

/// Does the same as [`probe`] with a running listener that has no node yet. This is for an owner that is the
/// listener's child. Unless the clock is enabled, `trial` has to open a file with `O_CREAT`, which makes the
/// listener read its memory.
pub fn probe_running(listener: &Client, trial: Command) -> Result<(), Unsupported> {
    listener::check_kernel()?;
    run_trial(listener, trial).map_err(Unsupported::Trial)
}

fn start(listener: Command, scratch: &Path) -> io::Result<Listener> {
    let data = scratch.join("data");
    fs::create_dir(&data)?;
    let config = Config {
        data: Some(data),
        clock: true,
        ..Config::new(scratch.join("socket"), scratch.join("state"))
    };
    Listener::start(listener, &config, TIMEOUT)
}

fn run_trial(listener: &Client, mut trial: Command) -> io::Result<()> {
    listener.attach_with(&mut trial, Role::Node, "", Some(TIMEOUT))?;
    let exit = trial.stdin(Stdio::null()).stdout(Stdio::null()).status()?;
    let mut status = listener.request(Request::Status)?;
    if status.features.clock {
        // A program whose clock cannot be shifted is reported only once a shift is requested. A fault that
        // has begun already goes on.
        let offset_ms = if status.offset_ms == 0 { 1 } else { status.offset_ms };
        status = listener.request(Request::Clock { offset_ms, lease: status.clock_lease })?;
    }
    match status.causes.pop() {
        Some(cause) => Err(io::Error::other(cause)),
        None if exit.success() => Ok(()),
        None => Err(io::Error::other(format!("the program ended with {exit}"))),
    }
}

//! Checks whether this machine can run a testnet, before any part of it starts.

use std::{
    io,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::process::CommandExt as _,
    },
    process::{Command, Stdio},
    time::Duration,
};

use netsplit_backend::Refusal;
use netsplit_links::{Family, frame};
use nix::sys::{
    socket::{setsockopt, sockopt},
    time::{TimeVal, TimeValLike as _},
};
use serde::{Deserialize, Serialize, de::DeserializeOwned};

use super::{
    SANDBOX_COMMAND,
    limits::Limits,
    wire::{Hello, Opening},
};

/// The timeout of the trial, which takes about 50 ms.
const TRIAL_TIMEOUT: Duration = Duration::from_secs(20);

/// What a testnet needs of the machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Demand {
    pub nodes: usize,
    /// The IP family of the nodes' addresses.
    pub family: Family,
    /// Whether links have latency, loss or a rate.
    pub links: bool,
    /// Whether the nodes run under seccomp listeners.
    pub listeners: bool,
}

/// Tests the features that such a testnet needs, in namespaces that are removed before this returns.
pub async fn preflight(demand: Demand) -> Result<(), Refusal> {
    Limits::read().allow(demand.nodes)?;
    ask(Opening::Trial(demand), TRIAL_TIMEOUT).await?
}

/// Asks a new sandbox for a trial, and returns its answer.
pub(super) async fn ask<T: DeserializeOwned + Send + 'static>(
    trial: Opening,
    timeout: Duration,
) -> Result<T, Refusal> {
    let tried = tokio::task::spawn_blocking(move || ask_sandbox(&trial, timeout)).await;
    tried.unwrap_or_else(|error| Err(io::Error::other(error))).unwrap_or_else(|error| {
        let missing = format!("netsplit cannot check what this machine allows ({error})");
        Err(Refusal::new(missing, "check that netsplit may run its own program and that /proc is mounted"))
    })
}

/// Starts a sandbox for the trial, since only a process without threads can enter a user namespace.
fn ask_sandbox<T: DeserializeOwned>(trial: &Opening, timeout: Duration) -> io::Result<Result<T, Refusal>> {
    let (ours, theirs) = frame::pair()?;
    setsockopt(&ours, sockopt::ReceiveTimeout, &TimeVal::seconds(timeout.as_secs() as i64))?;
    let mut sandbox = Command::new("/proc/self/exe")
        .arg0("netsplit")
        .arg(SANDBOX_COMMAND)
        .stdin(Stdio::from(theirs))
        .stdout(Stdio::null())
        .spawn()?;
    let verdict = request_trial(&ours, trial);
    // The sandbox has either exited or hangs.
    sandbox.kill()?;
    sandbox.wait()?;
    verdict
}

fn request_trial<T: DeserializeOwned>(control: &OwnedFd, trial: &Opening) -> io::Result<Result<T, Refusal>> {
    let next = || frame::receive(control)?.ok_or_else(|| io::Error::other("the sandbox ended at once"));
    if let Hello::Refused(refusal) = frame::decode(&next()?.bytes)? {
        return Ok(Err(refusal));
    }
    frame::send(control.as_fd(), &frame::encode(trial)?, &[])?;
    frame::decode(&next()?.bytes).map(Ok)
}

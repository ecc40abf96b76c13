//! The launcher, which prepares a node's folder and then remains the parent of the node's processes. It works the same
//! way on one machine and in a pod, where it needs no shell. This crate also has what the launcher's parent needs to
//! control and measure it.
//!
//! # Where to change what
//!
//! * `folder.rs` prepares the node's folder, and `patches.rs` decides when a file is patched after `init`.
//! * `launcher.rs` and `member.rs` start a node's processes, kill or pause single ones, and shut them down.
//! * `control.rs` stops and kills a launcher's node, and `listeners.rs` cuts its power, for both backends.
//! * `host_variables.rs` lists the variables of the host that a node gets on one machine.
//! * `subreaper.rs` runs a user's script, inside a node or on the host.
//! * `cpu_meter.rs` measures how long a node has waited for a processor.

pub mod control;
pub mod cpu_meter;
pub mod folder;
pub mod host_variables;
mod init;
mod joining;
mod launcher;
pub mod listeners;
mod log_file;
mod log_writer;
mod member;
mod patches;
mod redirection;
mod relays;
pub mod setup_server;
mod shutdown_evidence;
pub mod subreaper;
mod tails;
mod watched_log;

use std::{
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::ExitStatus,
    time::Duration,
};

use netsplit_container::{command_line::CommandLine, sidecars::Container, spawn::current_folder};
use netsplit_shim_protocol::{
    BY_SIGNAL,
    launch::{GRACE, Launch, MAIN_PROCESS},
    launch_error::LaunchError,
    patcher::Patcher,
    processes,
    upgrade::Upgrade,
};
use nix::sys::{
    prctl,
    signal::{self, SigHandler, SigSet, Signal},
};

use crate::{
    folder::{prepare, take_join},
    init::Pipes,
    member::Member,
};

/// Launches the node of a launch file in the current folder. If the node is killed by a signal, this process
/// raises the same signal. Otherwise, the node's exit code is returned.
pub fn run(file: &Path, patcher: Patcher) -> Result<u8, LaunchError> {
    let mut launch = Launch::read(file)?;
    let folder = current_folder()?;
    take_join(&mut launch, shared_folder().as_deref(), &folder)
        .map_err(|error| format!("cannot read what the node has got for its `join`: {error}"))?;
    launch.upgrade(Upgrade::from_environment()?);
    let mut pipes = if launch.is_laid_out { Pipes::default() } else { prepare(&launch, &folder, patcher)? };
    let awaited = |port: Option<u16>| port.map(|port| (port, launch.port_limit()));
    let mut members = Vec::new();
    for sidecar in &launch.sidecars {
        let command = CommandLine::of(&launch, &sidecar.command, &folder, Some(sidecar));
        let mut member =
            Member::new(&sidecar.name, command, awaited(sidecar.port), pipes.take(&sidecar.name)?);
        member.container = Container::of(sidecar);
        members.push(member);
    }
    members.push(Member::new(
        MAIN_PROCESS,
        CommandLine::of(&launch, &launch.command, &folder, None),
        awaited(launch.own_port),
        pipes.take(MAIN_PROCESS)?,
    ));
    supervise(members, launch.grace.unwrap_or(GRACE))
}

/// Works like [`run`] for a node that needs nothing but its command, and that inherits the environment.
pub fn run_command(words: &[String]) -> Result<u8, LaunchError> {
    let command = CommandLine { words: words.to_vec(), ..CommandLine::default() };
    supervise(vec![Member::new(MAIN_PROCESS, command, None, Pipes::default().take(MAIN_PROCESS)?)], GRACE)
}

fn supervise(members: Vec<Member>, grace: Duration) -> Result<u8, LaunchError> {
    launcher::run(members, grace, shared_folder().as_deref()).map(exit_like)
}

/// Returns the folder that the launcher shares with its backend.
fn shared_folder() -> Option<PathBuf> {
    std::env::var_os(processes::FOLDER_VARIABLE).map(PathBuf::from)
}

/// Mirrors the node's exit status, so that the launcher's parent sees what it would have seen of the node.
fn exit_like(status: ExitStatus) -> u8 {
    if let Some(signal) = status.signal().and_then(|number| Signal::try_from(number).ok()) {
        // The first process of a container survives this, and then exits with a shell's code for the signal.
        die_by(signal).ok();
    }
    let code = status.code().unwrap_or(BY_SIGNAL + status.signal().unwrap_or_default());
    u8::try_from(code).unwrap_or(u8::MAX)
}

#[allow(unsafe_code, reason = "Rust's runtime handles SIGSEGV and SIGBUS, and ignores SIGPIPE")]
fn die_by(signal: Signal) -> nix::Result<()> {
    // The launcher's core dump would replace that of the node.
    prctl::set_dumpable(false)?;
    if signal != Signal::SIGKILL {
        // SAFETY: this installs no handler, and the previous one is not called.
        unsafe { signal::signal(signal, SigHandler::SigDfl) }?;
    }
    SigSet::from_iter([signal]).thread_unblock()?;
    signal::raise(signal)
}

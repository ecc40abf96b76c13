//! The parent of a node's process in a pod.
//!
//! The kubelet restarts a container when its first process exits, and nothing else in a pod may stop a
//! container. The shim is therefore the first process. It starts the node's launcher, and keeps the node down
//! or paused on request. The requests come from the pod's link agent, over a socket in a folder that both
//! containers mount. If the node has a seccomp listener, that is the first process, and exits with the shim.

mod args;
mod node;
mod power;
mod program;
mod script_socket;
mod socket;

use std::{fmt, os::fd::AsFd, process::ExitCode, time::Instant};

use netsplit_container::{kernel::poll_until, listener, sidecars};
use netsplit_launcher::{cpu_meter::Meter, subreaper};
use netsplit_shim_protocol::{interposition, launch, launch_error::LaunchError, patcher};
use nix::{
    poll::{PollFd, PollFlags},
    sys::{
        prctl,
        signal::{SigSet, Signal},
        signalfd::{SfdFlags, SignalFd},
    },
};

use self::{args::Args, node::Node, program::Program, script_socket::ScriptSocket, socket::Socket};

/// The flag that runs this program as a node's launcher instead of as the shim. A launch file follows it.
const LAUNCH: &str = "--launch";
/// Like [`LAUNCH`], for a node whose folder is already prepared, and which deletes its data by itself.
const RUN: &str = "--run";
/// Like [`LAUNCH`], for a node without a launch file. The node's command follows the flag.
const COMMAND: &str = "--command";
/// The flag that runs this program as the parent of a script. The subreaper's arguments follow it.
const SCRIPT: &str = "--script";

/// An error that ends the shim, with the exit code to use.
#[derive(Debug)]
struct Failure {
    code: u8,
    why: String,
}

impl Failure {
    const USAGE: u8 = 2;
    const SYSTEM: u8 = 1;

    fn new(code: u8, why: impl Into<String>) -> Self {
        Self { code, why: why.into() }
    }

    fn system<E: fmt::Display>(what: &str) -> impl FnOnce(E) -> Self {
        move |error| Self::new(Self::SYSTEM, format!("cannot {what}: {error}"))
    }
}

fn main() -> ExitCode {
    let mut words = std::env::args_os().skip(1);
    let result = if words.next().is_some_and(|flag| flag == interposition::FLAG) {
        listener::serve(words).map_err(Failure::system("run the seccomp listener"))
    } else {
        run().map(ExitCode::from)
    };
    match result {
        Ok(code) => code,
        Err(failure) => {
            say(&failure.why);
            failure.code.into()
        }
    }
}

/// Writes into the node's own log.
fn say(what: impl fmt::Display) {
    eprintln!("netsplit-node-shim: {what}");
}

/// Runs the node until it exits by itself, and returns its exit code.
fn run() -> Result<u8, Failure> {
    let not_started = |error: LaunchError| Failure::new(error.code, error.message);
    match &std::env::args_os().skip(1).collect::<Vec<_>>()[..] {
        [flag] if flag == netsplit_shim_protocol::setup::EXIT_FLAG => return Ok(0),
        [flag] if flag == listener::TRIAL_FLAG => {
            return listener::trial().map(|()| 0).map_err(Failure::system("try the seccomp listener"));
        }
        [flag, file] if flag == LAUNCH || flag == RUN => {
            return netsplit_launcher::run(file.as_ref(), patcher::ask).map_err(not_started);
        }
        [flag, socket] if flag == netsplit_shim_protocol::setup::FLAG => {
            let failed = |error| Failure::new(Failure::SYSTEM, format!("cannot run `setup`: {error}"));
            return netsplit_launcher::setup_server::serve(socket.as_ref()).map(|()| 0).map_err(failed);
        }
        [flag, name] if flag == launch::SIDECAR_FLAG => {
            let failed = |error| Failure::new(Failure::SYSTEM, format!("cannot run a sidecar: {error}"));
            return sidecars::serve(&name.to_string_lossy()).map(|()| 0).map_err(failed);
        }
        [flag, words @ ..] if flag == COMMAND || flag == SCRIPT => {
            let words: Vec<String> = words.iter().map(|word| word.to_string_lossy().into_owned()).collect();
            if flag == SCRIPT {
                let failed = |error| Failure::new(Failure::SYSTEM, format!("cannot run a script: {error}"));
                return subreaper::run(&words).map(|()| 0).map_err(failed);
            }
            return netsplit_launcher::run_command(&words).map_err(not_started);
        }
        _ => {}
    }
    let Args { socket, program, arguments } = args::read(std::env::args_os().skip(1))?;
    let program = Program::find(&program, arguments, socket.parent().unwrap_or(&socket))?;
    // Block the signals before the node starts, so that none is missed. The kernel drops signals that process
    // 1 does not handle, but keeps blocked ones.
    let signals = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT]);
    signals.thread_block().map_err(Failure::system("block signals"))?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
        .map_err(Failure::system("receive signals"))?;
    // The shim reaps the node's orphans even if it is not process 1.
    prctl::set_child_subreaper(true).map_err(Failure::system("become the reaper of the node's orphans"))?;
    let folder = socket.parent().unwrap_or(&socket).to_owned();
    let listeners = power::watch(&folder).map_err(Failure::system("watch the seccomp listeners"))?;
    let mut meter = Some(Meter::default());
    let mut scripts = ScriptSocket::open(&folder)?;
    let mut socket = Socket::open(&socket)?;
    // An earlier shim may have been killed while the sidecars were paused.
    sidecars::signal(Signal::SIGKILL);
    let mut node = Node::new(program, listeners, Instant::now());
    loop {
        while let Some(info) = signals.read_signal().map_err(Failure::system("receive signals"))? {
            // SIGCHLD only wakes the loop. The kernel merges several into one, so `advance` looks for all
            // exits.
            if let Ok(signal @ (Signal::SIGTERM | Signal::SIGINT)) =
                Signal::try_from(info.ssi_signo.cast_signed())
            {
                scripts.stop();
                node.terminate(signal);
            }
        }
        socket.serve(|request| node.handle(request, Instant::now()))?;
        scripts.serve(&node.program);
        if let Some(code) = node.advance(Instant::now(), &mut scripts.subreapers)? {
            return Ok(code);
        }
        // The agent's requests wake this loop every second. Without the measurement, the node can still run.
        if let Some(Err(error)) =
            meter.as_mut().map(|meter| meter.publish(&folder, &scripts.subreapers, Instant::now()))
        {
            say(format_args!("cannot report how long the node waits for a processor: {error}"));
            meter = None;
        }
        wait(&signals, &socket, &scripts, node.next_deadline())?;
    }
}

/// Waits for a signal, a request or the deadline.
fn wait(
    signals: &SignalFd,
    socket: &Socket,
    scripts: &ScriptSocket,
    until: Option<Instant>,
) -> Result<(), Failure> {
    let mut fds = vec![PollFd::new(signals.as_fd(), PollFlags::POLLIN)];
    fds.extend(socket.fds().chain([scripts.fd()]).map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
    poll_until(&mut fds, until).map(drop).map_err(Failure::system("wait"))
}

//! Ties the listener's lifetime to its owner, which is either its parent or its child.

use std::{
    ffi::OsString,
    io,
    os::{
        fd::{AsFd as _, OwnedFd},
        unix::process::ExitStatusExt as _,
    },
    process::{Child, Command, ExitCode},
    thread::{self, JoinHandle},
};

use nix::{
    sys::signal::{SigSet, Signal, kill},
    unistd::Pid,
};

use crate::{Config, SOCKET_VARIABLE, failed_to};

pub struct Exit {
    pub code: ExitCode,
    /// Whether a signal had asked the listener to stop.
    pub was_requested: bool,
}

pub struct Owner {
    /// A pipe that hangs up when the owner has exited.
    pub lifeline: OwnedFd,
    waiter: Option<JoinHandle<io::Result<Exit>>>,
}

impl Owner {
    /// Starts the owner, if it is to be a child. Call this before any other thread starts.
    pub fn new(config: &Config) -> io::Result<Self> {
        let start = |(program, args): (&OsString, _)| {
            Command::new(program)
                .args(args)
                .env(SOCKET_VARIABLE, &config.socket)
                .spawn()
                .map_err(failed_to(format!("start {}", program.display())))
        };
        let child = config.owner.split_first().map(start).transpose()?;
        // The node must be able to write while it shuts down, even after a signal to its whole process group.
        let signals = SigSet::from_iter([
            Signal::SIGINT,
            Signal::SIGTERM,
            Signal::SIGHUP,
            Signal::SIGQUIT,
            Signal::SIGUSR1,
            Signal::SIGUSR2,
            Signal::SIGWINCH,
            Signal::SIGCHLD,
        ]);
        signals.thread_block()?;
        let Some(child) = child else {
            return Ok(Self { lifeline: io::stdin().as_fd().try_clone_to_owned()?, waiter: None });
        };
        let (reader, writer) = io::pipe()?;
        let waiter = thread::Builder::new().spawn(move || {
            let _open_until_the_exit = writer;
            forward_signals(child, signals)
        })?;
        Ok(Self { lifeline: reader.into(), waiter: Some(waiter) })
    }

    /// Returns the exit of an owner that was a child. Call this once the lifeline has hung up.
    pub fn exit(self) -> Option<io::Result<Exit>> {
        Some(self.waiter?.join().unwrap_or_else(|_| Err(io::Error::other("the owner's waiter panicked"))))
    }
}

fn forward_signals(mut child: Child, signals: SigSet) -> io::Result<Exit> {
    let mut was_requested = false;
    loop {
        if let Some(exit) = child.try_wait()? {
            let code = exit.code().or(exit.signal().map(|signal| 128 + signal));
            let code = code.map_or(ExitCode::FAILURE, |code| ExitCode::from(code as u8));
            return Ok(Exit { code, was_requested });
        }
        // An image can name any of the others as the signal that stops its container.
        if signals.wait()? != Signal::SIGCHLD {
            was_requested = true;
            kill(Pid::from_raw(child.id() as i32), Signal::SIGTERM)?;
        }
    }
}

//! The launcher of a node with sidecars stays, as the parent of all its processes. They share its process group,
//! so what is done to the node reaches each of them.
//!
//! A process that ends by itself ends the node. While a fault keeps one process killed, others may end because
//! they need it: they start again with it, in their order. Nothing excuses a crash.

use std::{
    io,
    os::{
        fd::AsFd as _,
        unix::process::{CommandExt as _, ExitStatusExt as _},
    },
    path::Path,
    process::{Child, Command, ExitStatus},
    time::{Duration, Instant, SystemTime},
};

use nix::{
    errno::Errno,
    poll::{PollFd, PollFlags, poll},
    sys::{
        signal::{SigSet, Signal, kill},
        signalfd::{SfdFlags, SignalFd},
    },
    unistd::Pid,
};

use crate::{
    BY_SIGNAL, Hold, is_crash, kernel,
    processes::{self, Held, Process},
};

/// How often holds are read.
const TICK_MS: u8 = 50;
/// From the start of a sidecar until it listens.
const READY_WITHIN: Duration = Duration::from_mins(2);
/// From SIGTERM to SIGKILL, for the others when one process has ended.
const GRACE: Duration = Duration::from_secs(2);

/// One process of the node.
pub(crate) struct Member {
    name: String,
    command: Command,
    port: Option<u16>,
    child: Option<Child>,
    /// When it was started, until it listens on its port.
    starting_since: Option<Instant>,
    starts: u32,
    held: Option<Hold>,
    has_lapsed: bool,
    /// The launcher has killed the process that it last started.
    is_killed: bool,
}

impl Member {
    #[allow(unsafe_code, reason = "std offers no other way to unblock signals in the child")]
    pub fn new(name: &str, mut command: Command, port: Option<u16>) -> Self {
        // SAFETY: the closure runs in the forked child and only makes a system call: no allocation, no lock.
        unsafe {
            command.pre_exec(|| Ok(SigSet::empty().thread_set_mask()?));
        }
        Self {
            name: name.to_owned(),
            command,
            port,
            child: None,
            starting_since: None,
            starts: 0,
            held: None,
            has_lapsed: false,
            is_killed: false,
        }
    }

    fn pid(&self) -> Option<Pid> {
        self.child.as_ref().map(|child| Pid::from_raw(child.id().cast_signed()))
    }

    /// Also reaches the children of a start script.
    fn signal(&self, signal: Signal) -> Result<(), String> {
        for pid in self.pid().map(kernel::family).unwrap_or_default() {
            match kill(pid, signal) {
                Ok(()) | Err(Errno::ESRCH) => {}
                Err(errno) => return Err(format!("cannot send {signal} to `{}`: {errno}", self.name)),
            }
        }
        Ok(())
    }

    /// How it has ended since the last call, unless the launcher has killed it.
    fn reap(&mut self) -> Result<Option<ExitStatus>, String> {
        let Some(child) = &mut self.child else { return Ok(None) };
        let ended = child.try_wait().map_err(|error| format!("cannot wait for `{}`: {error}", self.name))?;
        if ended.is_some() {
            self.child = None;
        }
        Ok(ended.filter(|_| !self.is_killed))
    }

    fn obey(&mut self, holds: &[Held]) -> Result<(), String> {
        let asked = holds.iter().find(|held| held.process == self.name);
        self.has_lapsed = asked.is_some_and(|held| self.has_lapsed || held.until <= SystemTime::now());
        let hold = asked.filter(|_| !self.has_lapsed).map(|held| held.hold);
        let before = std::mem::replace(&mut self.held, hold);
        let Some(pid) = self.pid() else { return Ok(()) };
        match hold {
            // Also after a pause of the whole node, whose end resumes all.
            Some(Hold::Paused) if !kernel::is_stopped(pid) => self.signal(Signal::SIGSTOP),
            Some(Hold::Killed) if !self.is_killed => {
                self.is_killed = true;
                self.signal(Signal::SIGKILL)
            }
            None if before == Some(Hold::Paused) => self.signal(Signal::SIGCONT),
            _ => Ok(()),
        }
    }

    /// Starts it if need be; returns whether the next one may start.
    fn start(&mut self) -> Result<bool, String> {
        if self.held == Some(Hold::Killed) {
            return Ok(false);
        }
        if self.child.is_none() {
            let started = self.command.spawn();
            let program = self.command.get_program().display();
            self.child = Some(
                started.map_err(|error| format!("cannot start `{program}` for `{}`: {error}", self.name))?,
            );
            self.starts += 1;
            self.is_killed = false;
            self.starting_since = Some(Instant::now());
        }
        let Some((port, since)) = self.port.zip(self.starting_since) else { return Ok(!self.is_killed) };
        if kernel::listens(port) {
            self.starting_since = None;
        } else if self.held.is_some() {
            self.starting_since = Some(Instant::now());
        } else if since.elapsed() > READY_WITHIN {
            return Err(format!("`{}` does not listen on port {port} after {READY_WITHIN:?}", self.name));
        }
        Ok(self.starting_since.is_none() && !self.is_killed)
    }

    fn state(&self) -> Process {
        Process {
            name: self.name.clone(),
            runs: self.child.is_some(),
            is_stopped: self.pid().is_some_and(kernel::is_stopped),
            held: self.held,
            has_lapsed: self.has_lapsed,
            restarts: self.starts.saturating_sub(1),
        }
    }
}

/// Runs the processes until the node ends, and returns its exit code. The last one is the node itself. Without a
/// `folder` no fault reaches a single process.
pub(crate) fn run(mut members: Vec<Member>, folder: Option<&Path>) -> Result<i32, String> {
    let signals = SigSet::from_iter([Signal::SIGCHLD, Signal::SIGTERM, Signal::SIGINT]);
    signals.thread_block().map_err(|errno| format!("cannot block signals: {errno}"))?;
    let signals = SignalFd::with_flags(&signals, SfdFlags::SFD_CLOEXEC | SfdFlags::SFD_NONBLOCK)
        .map_err(|errno| format!("cannot receive signals: {errno}"))?;
    let ended = tend(&mut members, folder, &signals);
    let rest = end_all(&mut members, &signals);
    ended.and_then(|code| rest.map(|()| code))
}

fn tend(members: &mut [Member], folder: Option<&Path>, signals: &SignalFd) -> Result<i32, String> {
    let cannot = |error: io::Error| format!("cannot exchange the holds of processes: {error}");
    let mut told = Vec::new();
    let mut is_terminated = false;
    loop {
        // The signal goes to the whole group, so each process ends by itself.
        is_terminated |= wait(signals)?;
        let is_excused = members.iter().any(|member| member.held == Some(Hold::Killed));
        let last = members.len() - 1;
        for (place, member) in members.iter_mut().enumerate() {
            let Some(status) = member.reap()? else { continue };
            let code = status.code().unwrap_or(BY_SIGNAL + status.signal().unwrap_or_default());
            is_terminated |= is_asked_to_end(signals)?;
            if is_crash(status.code(), status.signal()) {
                eprintln!("netsplit: `{}` has crashed ({status}), which ends the node", member.name);
                return Ok(code);
            } else if is_terminated {
                if place == last {
                    return Ok(code);
                }
            } else if is_excused {
                eprintln!(
                    "netsplit: `{}` has ended ({status}), and starts again after the fault",
                    member.name
                );
            } else {
                eprintln!("netsplit: `{}` has ended ({status}), and so does the node", member.name);
                return Ok(code);
            }
        }
        if is_terminated {
            if members[last].child.is_none() {
                return Ok(0);
            }
            continue;
        }
        let holds = folder.map(processes::read_holds).transpose().map_err(cannot)?.unwrap_or_default();
        members.iter_mut().try_for_each(|member| member.obey(&holds))?;
        // What has ended for want of a killed process would end again.
        if members.iter().all(|member| member.held != Some(Hold::Killed) || member.starts == 0) {
            start_in_order(members)?;
        }
        let states: Vec<Process> = members.iter().map(Member::state).collect();
        if let Some(folder) = folder.filter(|_| states != told) {
            processes::write_states(folder, &states).map_err(cannot)?;
        }
        told = states;
    }
}

fn start_in_order(members: &mut [Member]) -> Result<(), String> {
    for member in members {
        if !member.start()? {
            break;
        }
    }
    Ok(())
}

fn end_all(members: &mut [Member], signals: &SignalFd) -> Result<(), String> {
    for member in members.iter().rev() {
        member.signal(Signal::SIGTERM)?;
        member.signal(Signal::SIGCONT)?;
    }
    let since = Instant::now();
    while members.iter().any(|member| member.child.is_some()) && since.elapsed() < GRACE {
        wait(signals)?;
        members.iter_mut().try_for_each(|member| member.reap().map(drop))?;
    }
    members.iter().try_for_each(|member| member.signal(Signal::SIGKILL))
}

/// Waits for a signal or a tick; returns whether the launcher was asked to end.
fn wait(signals: &SignalFd) -> Result<bool, String> {
    match poll(&mut [PollFd::new(signals.as_fd(), PollFlags::POLLIN)], TICK_MS) {
        Ok(_) | Err(Errno::EINTR) => is_asked_to_end(signals),
        Err(errno) => Err(format!("cannot wait: {errno}")),
    }
}

fn is_asked_to_end(signals: &SignalFd) -> Result<bool, String> {
    let mut is_asked = false;
    while let Some(info) =
        signals.read_signal().map_err(|errno| format!("cannot receive signals: {errno}"))?
    {
        is_asked |= info.ssi_signo != Signal::SIGCHLD as u32;
    }
    Ok(is_asked)
}

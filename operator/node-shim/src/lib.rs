//! The shim and the launcher, which run a node's processes and apply faults to them.
//!
//! This module defines the shim's protocol, which has one line for each request and answer, over a Unix
//! socket.
//!
//! ```text
//! hold kill 30000    ->  state=killed:9 pid=7 paused=no held=kill left=30000 restarts=0 upgrade=0
//! free               ->  state=running pid=9 paused=no held=none left=0 restarts=1 upgrade=0
//! status             ->  the same, and changes nothing
//! anything else      ->  error WHY
//! ```
//!
//! `hold` suspends the node, and repeating it renews the lease. The shim ends a suspension whose lease has
//! expired.
//!
//! # Where to change what
//!
//! * `fault.rs` and `lease.rs` define the faults of a process and their lease, for both backends.
//! * `launcher.rs` and `member.rs` start a node's processes, kill or pause single ones, and shut them down.
//! * `containers.rs` runs a sidecar in a container of its own.
//! * `image_root.rs` runs processes inside an image on one machine.
//! * `interposition.rs` attaches processes to their seccomp listener, and cuts the power, for both backends.
//! * `host_variables.rs` lists the variables of the host that a node gets on one machine.
//! * `exits.rs` decides which exit is a crash.
//! * `subreaper.rs` runs a user's script, inside a node or on the host.
//! * `patches.rs` decides when a file is patched after `init`.
//! * `cpu_wait.rs` measures how long a node has waited for a processor.

mod command_line;
pub mod containers;
pub mod control;
pub mod cpu_wait;
pub mod direct_output;
pub mod exits;
mod fault;
pub mod frame;
mod home;
pub mod host_variables;
pub mod image_root;
pub mod interposition;
pub mod join;
pub mod kernel;
pub mod launch;
pub mod launch_error;
mod launcher;
mod lease;
mod log_file;
mod member;
pub mod node_log;
pub mod output;
pub mod patcher;
mod patches;
pub mod processes;
mod reaper;
mod records;
pub mod redirection;
mod relays;
pub mod script;
pub mod setup;
mod shutdown_evidence;
pub mod subreaper;
mod tails;
pub mod upgrade;
pub mod usage_text;
mod watched_log;

use std::{collections::BTreeMap, fmt, str::FromStr, time::Duration};

pub use netsplit_interposer as interposer;

pub use self::{
    fault::{FaultAction, ProcessFault},
    lease::Lease,
};

/// The maximum length of a line, in either direction.
pub const MAX_LINE: usize = 256;
/// The longest lease. A longer suspension has to be renewed.
pub const MAX_LEASE: Duration = Duration::from_hours(1);
/// The offset that a shell adds to a signal's number to get the exit code of a process that the signal
/// killed.
pub const BY_SIGNAL: i32 = 128;

/// Returns whether a process was killed by a signal that only a defect raises, even if a start script has
/// turned the signal into an exit code. [`exits::Exit::is_crash`] also considers the process's output.
pub fn is_crash(code: Option<i32>, signal: Option<i32>) -> bool {
    use nix::libc::{SIGABRT, SIGBUS, SIGFPE, SIGILL, SIGSEGV, SIGSYS, SIGTRAP};
    let signal = signal.or(code.map(|code| code.saturating_sub(BY_SIGNAL)));
    matches!(signal, Some(SIGABRT | SIGBUS | SIGFPE | SIGILL | SIGSEGV | SIGSYS | SIGTRAP))
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Request {
    Suspend {
        fault: ProcessFault,
        /// The lease, counted from now.
        lease: Duration,
    },
    Free,
    Status,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    /// The program has not been started yet.
    Starting,
    Running,
    Exited(i32),
    /// The process was killed by this signal.
    Killed(i32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Status {
    pub state: State,
    /// The id of the latest process in the container's PID namespace. It remains set after the process exits.
    pub pid: Option<u32>,
    /// Whether the kernel reports the process as stopped, by a fault or otherwise.
    pub paused: bool,
    pub suspension: Option<ProcessFault>,
    /// The remaining time of the lease.
    pub left: Duration,
    /// How often the program was restarted after a fault had ended it.
    pub restarts: u32,
    /// The id of the [upgrade](upgrade::Upgrade) with which the last process was started.
    pub upgrade: u64,
}

/// The error for a line that is not part of this version's protocol.
#[derive(Debug, PartialEq, Eq)]
pub struct ProtocolError(String);

impl fmt::Display for ProtocolError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for ProtocolError {}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Suspend { fault, lease } => write!(f, "hold {} {}", fault.word(), lease.as_millis()),
            Self::Free => f.write_str("free"),
            Self::Status => f.write_str("status"),
        }
    }
}

impl FromStr for Request {
    type Err = ProtocolError;

    fn from_str(line: &str) -> Result<Self, ProtocolError> {
        let words: Vec<&str> = line.split(' ').collect();
        match words.as_slice() {
            ["free"] => Ok(Self::Free),
            ["status"] => Ok(Self::Status),
            ["hold", fault, lease] => {
                let fault = ProcessFault::from_word(fault).ok_or_else(|| {
                    ProtocolError(format!(
                        "unknown hold {fault:?}: use kill, pause, restart, fail, may-exit or power-off"
                    ))
                })?;
                let millis = lease.parse().ok().map(Duration::from_millis);
                let lease = millis.filter(|lease| !lease.is_zero() && *lease <= MAX_LEASE);
                let most = MAX_LEASE.as_millis();
                let lease = lease
                    .ok_or_else(|| ProtocolError(format!("a lease must be 1 to {most} milliseconds")))?;
                Ok(Self::Suspend { fault, lease })
            }
            _ => Err(ProtocolError(
                "use `hold kill|pause|restart|fail LEASE_MS`, `free` or `status`".to_owned(),
            )),
        }
    }
}

impl fmt::Display for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("starting"),
            Self::Running => f.write_str("running"),
            Self::Exited(code) => write!(f, "exited:{code}"),
            Self::Killed(signal) => write!(f, "killed:{signal}"),
        }
    }
}

impl State {
    fn of(word: &str) -> Option<Self> {
        match word.split_once(':') {
            None if word == "starting" => Some(Self::Starting),
            None if word == "running" => Some(Self::Running),
            Some(("exited", code)) => code.parse().ok().map(Self::Exited),
            Some(("killed", signal)) => signal.parse().ok().map(Self::Killed),
            _ => None,
        }
    }
}

impl fmt::Display for Status {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { state, pid, paused, suspension, left, restarts, upgrade } = self;
        let pid = pid.map_or_else(|| "none".to_owned(), |pid| pid.to_string());
        let paused = if *paused { "yes" } else { "no" };
        let fault = suspension.map_or_else(|| "none".to_owned(), ProcessFault::word);
        let left = left.as_millis();
        write!(
            f,
            "state={state} pid={pid} paused={paused} held={fault} left={left} restarts={restarts} upgrade={upgrade}"
        )
    }
}

impl FromStr for Status {
    type Err = ProtocolError;

    fn from_str(line: &str) -> Result<Self, ProtocolError> {
        let fields: BTreeMap<&str, &str> =
            line.split(' ').filter_map(|field| field.split_once('=')).collect();
        let read = |name: &str| fields.get(name).copied();
        let option = |word: &str| if word == "none" { Some(None) } else { Some(Some(word.parse().ok()?)) };
        let status = || {
            Some(Self {
                state: State::of(read("state")?)?,
                pid: option(read("pid")?)?,
                paused: match read("paused")? {
                    "yes" => true,
                    "no" => false,
                    _ => return None,
                },
                suspension: match read("held")? {
                    "none" => None,
                    word => Some(ProcessFault::from_word(word)?),
                },
                left: Duration::from_millis(read("left")?.parse().ok()?),
                restarts: read("restarts")?.parse().ok()?,
                upgrade: read("upgrade")?.parse().ok()?,
            })
        };
        status().ok_or_else(|| ProtocolError(format!("malformed status of a shim: {line:?}")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_and_statuses_are_parsed_as_written() {
        let lease = Duration::from_secs(30);
        let requests = ProcessFault::ALL.map(|fault| Request::Suspend { fault, lease });
        let torn = Request::Suspend { fault: ProcessFault::PoweredOff { torn_seed: Some(u64::MAX) }, lease };
        let interrupted = Request::Suspend { fault: ProcessFault::Interrupted { after_ms: 20 }, lease };
        for request in requests.into_iter().chain([torn, interrupted, Request::Free, Request::Status]) {
            assert_eq!(request.to_string().parse(), Ok(request));
        }
        let states = [State::Starting, State::Running, State::Exited(3), State::Killed(9)];
        let faults =
            [None, Some(ProcessFault::Paused), Some(ProcessFault::Ended), Some(ProcessFault::Killed)];
        for (place, (state, suspension)) in states.into_iter().zip(faults).enumerate() {
            let paused = place == 1;
            let pid = (place > 0).then_some(7);
            let status = Status { state, pid, paused, suspension, left: lease, restarts: 2, upgrade: 7 };
            assert_eq!(status.to_string().parse(), Ok(status));
        }
    }

    #[test]
    fn malformed_lines_are_refused_with_a_hint() {
        let error = |line: &str| line.parse::<Request>().unwrap_err().to_string();
        for line in ["", "hold", "hold kill", "free now", " status", "GET / HTTP/1.1"] {
            assert!(error(line).starts_with("use `hold kill|pause|restart|fail LEASE_MS`"), "{line:?}");
        }
        assert_eq!(
            error("hold maim 5"),
            "unknown hold \"maim\": use kill, pause, restart, fail, may-exit or power-off"
        );
        for lease in ["0", "-1", "3600001", "1e3", "99999999999999999999"] {
            assert_eq!(error(&format!("hold kill {lease}")), "a lease must be 1 to 3600000 milliseconds");
        }
        for line in ["", "state=running", "error it is ending"] {
            line.parse::<Status>().unwrap_err();
        }
    }
}

//! What the backends share with a node's shim and launcher: messages, files, and the faults of a process.
//!
//! This module defines the shim's protocol over a Unix socket. Each [`Request`] and each [`Answer`] is one line of
//! JSON.
//!
//! # Where to change what
//!
//! * `fault.rs` and `lease.rs` define the faults of a process and their lease, for both backends.
//! * `launch.rs` and `upgrade.rs` describe what a launcher starts.
//! * `exits.rs` decides which exit is a crash, and `output.rs` which line is a panic message.
//! * `interposition.rs` has the settings and the evidence of a node's seccomp listeners.
//! * `records.rs` says which formats must not change.

pub mod cpu_wait;
pub mod exits;
mod fault;
pub mod files;
pub mod interposition;
pub mod join;
pub mod launch;
pub mod launch_error;
mod lease;
pub mod node_log;
pub mod output;
pub mod patcher;
pub mod processes;
pub mod records;
pub mod script;
pub mod setup;
pub mod sockets;
pub mod upgrade;
pub mod usage_text;

use std::{io, time::Duration};

use serde::{Deserialize, Serialize};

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

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Suspends the node, or renews the lease. The shim ends a suspension whose lease has expired.
    Suspend {
        fault: ProcessFault,
        /// The lease, counted from now.
        lease: Duration,
    },
    Free,
    Status,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum State {
    /// The program has not been started yet.
    Starting,
    Running,
    Exited(i32),
    /// The process was killed by this signal.
    Killed(i32),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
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

/// The status after a request, or the reason why the request was refused.
pub type Answer = Result<Status, String>;

impl Request {
    /// Parses a line. The error is the text for the [`Answer`].
    pub fn from_line(line: &[u8]) -> Result<Self, String> {
        match serde_json::from_slice(line).map_err(|error| format!("malformed request: {error}"))? {
            Self::Suspend { lease, .. } if lease.is_zero() || lease > MAX_LEASE => {
                Err(format!("a lease must be 1 to {} milliseconds", MAX_LEASE.as_millis()))
            }
            request => Ok(request),
        }
    }
}

impl Status {
    /// Parses the line of an [`Answer`].
    pub fn from_line(line: &[u8]) -> io::Result<Self> {
        serde_json::from_slice::<Answer>(line)?.map_err(io::Error::other)
    }
}

/// Encodes a [`Request`] or an [`Answer`], with its line feed.
pub fn to_line(message: &impl Serialize) -> Vec<u8> {
    let mut line = serde_json::to_vec(message).expect("requests and answers are plain data");
    line.push(b'\n');
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    const TORN: ProcessFault = ProcessFault::PoweredOff { torn_seed: Some(u64::MAX) };

    #[test]
    fn requests_and_statuses_are_parsed_as_written_and_fit_into_a_line() {
        let lease = Duration::new(3_599, 999_999_999);
        let faults =
            ProcessFault::ALL.into_iter().chain([TORN, ProcessFault::Interrupted { after_ms: u64::MAX }]);
        let requests = faults.map(|fault| Request::Suspend { fault, lease });
        for request in requests.chain([Request::Free, Request::Status]) {
            let line = to_line(&request);
            assert!(Request::from_line(&line) == Ok(request) && line.len() <= MAX_LINE, "{request:?}");
        }
        let states = [State::Starting, State::Running, State::Killed(9), State::Exited(i32::MIN)];
        let faults = [None, Some(ProcessFault::Paused), Some(ProcessFault::Killed), Some(TORN)];
        for (index, (state, suspension)) in states.into_iter().zip(faults).enumerate() {
            let (paused, pid) = (index == 1, (index > 0).then_some(u32::MAX));
            let status =
                Status { state, pid, paused, suspension, left: lease, restarts: u32::MAX, upgrade: u64::MAX };
            let line = to_line(&Answer::Ok(status));
            assert!(Status::from_line(&line).unwrap() == status && line.len() <= MAX_LINE, "{status:?}");
        }
    }

    #[test]
    fn malformed_lines_and_leases_out_of_range_are_refused() {
        for line in ["", r#"{"Suspend":{"fault":"killed"}}"#, r#""Free" now"#, "GET / HTTP/1.1"] {
            assert!(
                Request::from_line(line.as_bytes()).unwrap_err().starts_with("malformed request"),
                "{line}"
            );
        }
        for lease in [Duration::ZERO, MAX_LEASE + Duration::from_millis(1), Duration::MAX] {
            let line = to_line(&Request::Suspend { fault: ProcessFault::Killed, lease });
            assert_eq!(Request::from_line(&line).unwrap_err(), "a lease must be 1 to 3600000 milliseconds");
        }
        for line in ["", r#"{"Ok":{"state":"Running"}}"#, r#"{"Err":"it is ending"}"#] {
            Status::from_line(line.as_bytes()).unwrap_err();
        }
    }
}

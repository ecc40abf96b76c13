//! The messages between a launcher and the shim of a sidecar's container. Each request gets one reply.

use std::io::{self, Read};

use netsplit_interposer::frame;
use netsplit_shim_protocol::{launch_error::LaunchError, setup::MAX_BYTES};
use nix::unistd::Pid;
use serde::{Deserialize, Serialize};

#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Message {
    /// Asks to start a command. `output` is the path of a descriptor under `/proc`.
    Start {
        output: String,
        words: Vec<String>,
        environment: Vec<(String, String)>,
    },
    Started {
        shim: ProcessId,
        process: ProcessId,
    },
    NotStarted(LaunchError),
    Trace(ProcessId),
    Traced(bool),
    /// Tells the launcher that there may be something to reap. It is sent at most once between two `Reap`s.
    Wake,
    Reap,
    /// `exits` has the wait status of each process.
    Reaped {
        exits: Vec<(ProcessId, i32)>,
        has_no_children: bool,
        peak_bytes: u64,
    },
}

impl Message {
    pub fn read(from: impl Read) -> io::Result<Self> {
        frame::read(from, MAX_BYTES)
    }
}

/// The id of a single process. A signal to a number below 1 would reach whole groups, so that is refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "i32", into = "i32")]
pub(super) struct ProcessId(pub Pid);

impl TryFrom<i32> for ProcessId {
    type Error = &'static str;

    fn try_from(number: i32) -> Result<Self, Self::Error> {
        (number > 0).then(|| Self(Pid::from_raw(number))).ok_or("a process id must be positive")
    }
}

impl From<ProcessId> for i32 {
    fn from(ProcessId(pid): ProcessId) -> Self {
        pid.as_raw()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_as_written_and_a_changed_byte_never_goes_unnoticed() {
        let pid = |number| ProcessId(Pid::from_raw(number));
        let words = ["a b", "", "é\n"].map(str::to_owned).to_vec();
        let environment = vec![("A".to_owned(), "b=c".to_owned())];
        for message in [
            Message::Start { output: "/proc/7/fd/4".to_owned(), words, environment },
            Message::Started { shim: pid(5), process: pid(17) },
            Message::NotStarted("no such file".into()),
            Message::Trace(pid(3)),
            Message::Traced(true),
            Message::Wake,
            Message::Reap,
            Message::Reaped { exits: Vec::new(), has_no_children: false, peak_bytes: 0 },
            Message::Reaped {
                exits: vec![(pid(7), 9), (pid(8), 256)],
                has_no_children: true,
                peak_bytes: u64::MAX,
            },
        ] {
            let bytes = frame::encode(&message);
            assert_eq!(Message::read(&bytes[..]).unwrap(), message);
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert_ne!(Message::read(&changed[..]).ok().as_ref(), Some(&message), "bit {bit}");
            }
        }
        Message::read(&frame::encode(&Message::Trace(pid(-1)))[..]).unwrap_err();
    }
}

//! The messages between a launcher and the shim of a sidecar's container. Each request gets one reply.

use std::{
    io::{self, ErrorKind, Read},
    os::unix::process::ExitStatusExt as _,
    process::ExitStatus,
};

use nix::unistd::Pid;

use crate::{frame, launch::Launch, launch_error::LaunchError, reaper::Reaped, setup::MAX_BYTES};

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Message {
    /// Asks to start the command of `launch`. `output` is the path of a descriptor under `/proc`.
    Start {
        output: String,
        launch: Box<Launch>,
    },
    Started {
        shim: Pid,
        process: Pid,
    },
    NotStarted(LaunchError),
    Trace(Pid),
    Traced(bool),
    /// Tells the launcher that there may be something to reap. It is sent at most once between two `Reap`s.
    Wake,
    Reap,
    Reaped {
        reaped: Reaped,
        peak_bytes: u64,
    },
}

impl Message {
    pub fn encode(&self) -> Vec<u8> {
        let (kind, text) = match self {
            Self::Start { output, launch } => {
                (b's', format!("{output} {}", String::from_utf8_lossy(&launch.encode())))
            }
            Self::Started { shim, process } => (b'S', format!("{shim} {process}")),
            Self::NotStarted(error) => (b'N', format!("{} {}", error.code, error.message)),
            Self::Trace(pid) => (b't', pid.to_string()),
            Self::Traced(is_traced) => (b'T', is_traced.to_string()),
            Self::Wake => (b'W', String::new()),
            Self::Reap => (b'r', String::new()),
            Self::Reaped { reaped, peak_bytes } => {
                let mut words = vec![peak_bytes.to_string(), reaped.has_no_children.to_string()];
                words.extend(reaped.exits.iter().map(|(pid, status)| format!("{pid}:{}", status.into_raw())));
                (b'R', words.join(" "))
            }
        };
        frame::encode(kind, text.as_bytes())
    }

    pub fn read(from: impl Read) -> io::Result<Self> {
        let (kind, body) = frame::read(from, MAX_BYTES)?;
        let message = str::from_utf8(&body).ok().and_then(|text| Self::decode(kind, text));
        message.ok_or_else(|| ErrorKind::InvalidData.into())
    }

    fn decode(kind: u8, text: &str) -> Option<Self> {
        // A signal to any other number would reach whole groups.
        let pid = |word: &str| word.parse::<i32>().ok().filter(|pid| *pid > 0).map(Pid::from_raw);
        let (first, rest) = text.split_once(' ').unwrap_or((text, ""));
        Some(match kind {
            b's' => Self::Start { output: first.to_owned(), launch: Launch::decode(rest.as_bytes())?.into() },
            b'S' => Self::Started { shim: pid(first)?, process: pid(rest)? },
            b'N' => Self::NotStarted(LaunchError { code: first.parse().ok()?, message: rest.to_owned() }),
            b't' => Self::Trace(pid(text)?),
            b'T' => Self::Traced(text.parse().ok()?),
            b'W' => Self::Wake,
            b'r' => Self::Reap,
            b'R' => {
                let exit = |word: &str| {
                    let (process, status) = word.split_once(':')?;
                    Some((pid(process)?, ExitStatus::from_raw(status.parse().ok()?)))
                };
                let mut words = rest.split(' ');
                let has_no_children = words.next()?.parse().ok()?;
                let exits = words.map(exit).collect::<Option<_>>()?;
                Self::Reaped { reaped: Reaped { exits, has_no_children }, peak_bytes: first.parse().ok()? }
            }
            _ => return None,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_are_read_as_written_and_a_changed_byte_never_goes_unnoticed() {
        let pid = Pid::from_raw;
        let launch = Launch { command: ["a b", "", "é\n"].map(str::to_owned).to_vec(), ..Launch::default() };
        let exits = vec![(pid(7), ExitStatus::from_raw(9)), (pid(8), ExitStatus::from_raw(256))];
        for message in [
            Message::Start { output: "/proc/7/fd/4".to_owned(), launch: launch.into() },
            Message::Started { shim: pid(5), process: pid(17) },
            Message::NotStarted("no such file".into()),
            Message::Trace(pid(3)),
            Message::Traced(true),
            Message::Wake,
            Message::Reap,
            Message::Reaped { reaped: Reaped::default(), peak_bytes: 0 },
            Message::Reaped { reaped: Reaped { exits, has_no_children: true }, peak_bytes: u64::MAX },
        ] {
            let bytes = message.encode();
            assert_eq!(Message::read(&bytes[..]).unwrap(), message);
            for bit in 0..bytes.len() * 8 {
                let mut changed = bytes.clone();
                changed[bit / 8] ^= 1 << (bit % 8);
                assert_ne!(Message::read(&changed[..]).ok().as_ref(), Some(&message), "bit {bit}");
            }
        }
        Message::read(&Message::Trace(pid(-1)).encode()[..]).unwrap_err();
    }
}

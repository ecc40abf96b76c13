//! The client of a listener's control socket.

use std::{
    io::{self, ErrorKind, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::Command,
    time::Duration,
};

use crate::{
    Cause, CauseKind, failed_to, fd_path, frame, invalid, listener,
    protocol::{Answer, Features, Request, Role, Status},
};

const MAX_ANSWER: usize = 64 << 20;
pub(crate) const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Each request blocks, and uses a new connection.
#[derive(Clone, Debug)]
pub struct Client {
    pub socket: PathBuf,
    /// How long to wait for an answer, and for killed processes to disappear.
    pub timeout: Duration,
}

impl Client {
    pub fn request(&self, request: Request) -> io::Result<Status> {
        exchange(&self.connect()?, request)
    }

    /// Returns the status, or the cause if the listener has stopped or died. Its node must then be killed.
    pub fn check(&self) -> Result<Status, Cause> {
        self.request(Request::Status).map_err(|error| self.cause_of(&error))
    }

    fn cause_of(&self, error: &io::Error) -> Cause {
        match error.kind() {
            ErrorKind::WouldBlock => {
                Cause::new(CauseKind::ListenerStopped, format!("no answer within {:?}", self.timeout))
            }
            _ => Cause::new(CauseKind::ListenerDied, error),
        }
    }

    /// Makes the command, and everything that it starts, subject to this listener's faults. Crash points know it
    /// by `name`.
    ///
    /// Call this after any other `pre_exec`. The command holds a connection until it is dropped.
    /// If the listener stops, `spawn` waits until the owner kills the node. It has no time limit, because the
    /// node may be paused at that moment.
    pub fn attach(&self, command: &mut Command, role: Role, name: &str) -> io::Result<()> {
        self.attach_with(command, role, name, None)
    }

    /// Works like [`Self::attach`] for a command that is not part of the node, but runs in its folder.
    ///
    /// It is killed if the listener does not let it start within twice the timeout, so `spawn` always returns.
    pub fn attach_command(&self, command: &mut Command) -> io::Result<()> {
        self.attach_with(command, Role::Command, "", Some(self.timeout * 2))
    }

    pub(crate) fn attach_with(
        &self,
        command: &mut Command,
        role: Role,
        name: &str,
        start_limit: Option<Duration>,
    ) -> io::Result<()> {
        let stream = self.connect()?;
        let answer = exchange(&stream, Request::Status);
        let offered = answer.map_err(|error| io::Error::other(self.cause_of(&error)))?.features;
        let features = Features { clock: offered.clock && role != Role::Command, ..offered };
        let label = [&[role as u8], name.as_bytes()].concat();
        listener::install_before_exec(command, features, label, start_limit, stream);
        Ok(())
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let stream = fd_path::shortened(&self.socket, UnixStream::connect)
            .map_err(failed_to(format!("connect to the listener at {}", self.socket.display())))?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        Ok(stream)
    }
}

fn exchange(mut stream: &UnixStream, request: Request) -> io::Result<Status> {
    stream.write_all(&frame::encode(&request))?;
    let answer: Answer = frame::read(stream, MAX_ANSWER).map_err(failed_to("read the listener's answer"))?;
    answer.map_err(invalid)
}

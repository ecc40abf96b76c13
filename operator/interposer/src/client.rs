//! The client of a listener's control socket.

use std::{
    io::{self, BufRead as _, BufReader, ErrorKind, Read as _, Write as _},
    os::unix::net::UnixStream,
    path::PathBuf,
    process::Command,
    thread,
    time::{Duration, Instant},
};

use crate::{
    Cause, CauseKind, failed_to, listener,
    protocol::{Request, Status},
    socket_path,
};

/// How long syncs block before the power fails. It exposes a node that acknowledges before its sync returns.
pub const SYNC_STALL: Duration = Duration::from_millis(100);
const MAX_ANSWER: u64 = 64 << 20;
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
        self.request(Request::Status).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => {
                Cause::new(CauseKind::ListenerStopped, format!("no answer within {:?}", self.timeout))
            }
            _ => Cause::new(CauseKind::ListenerDied, error),
        })
    }

    /// Makes the command, and everything that it starts, subject to this listener's faults.
    ///
    /// Call this after any other `pre_exec`. The command holds a connection until it is dropped.
    pub fn attach(&self, command: &mut Command) -> io::Result<()> {
        let stream = self.connect()?;
        let features = exchange(&stream, Request::Status)?.features;
        listener::install_before_exec(command, features, stream);
        Ok(())
    }

    /// Blocks syncs for [`SYNC_STALL`], calls `kill`, and takes back what was not synced.
    ///
    /// `kill` must kill and reap all attached processes. If one survives, this fails and changes no file.
    pub fn power_off(
        &self,
        torn_seed: Option<u64>,
        kill: impl FnOnce() -> io::Result<()>,
    ) -> io::Result<Status> {
        self.request(Request::Stall { lease: SYNC_STALL + self.timeout })?;
        thread::sleep(SYNC_STALL);
        kill()?;
        let deadline = Instant::now() + self.timeout;
        while self.request(Request::Status)?.attached > 0 && Instant::now() < deadline {
            thread::sleep(POLL_INTERVAL);
        }
        self.request(Request::PowerLoss { torn_seed })
    }

    fn connect(&self) -> io::Result<UnixStream> {
        let stream = socket_path::shortened(&self.socket, UnixStream::connect)
            .map_err(failed_to(format!("connect to the listener at {}", self.socket.display())))?;
        stream.set_read_timeout(Some(self.timeout))?;
        stream.set_write_timeout(Some(self.timeout))?;
        Ok(stream)
    }
}

fn exchange(mut stream: &UnixStream, request: Request) -> io::Result<Status> {
    stream.write_all(format!("{request}\n").as_bytes())?;
    let mut reader = BufReader::new(stream.take(MAX_ANSWER));
    let mut answer = String::new();
    while !answer.ends_with("\n\n") {
        if reader.read_line(&mut answer).map_err(failed_to("read the listener's answer"))? == 0 {
            return Err(io::Error::new(ErrorKind::UnexpectedEof, "the listener's answer is incomplete"));
        }
    }
    answer.trim_end_matches('\n').parse()
}

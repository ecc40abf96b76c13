//! The launcher's connection to the container of a sidecar.

use std::{
    io::{self, ErrorKind, Write as _},
    os::{
        fd::{AsFd, AsRawFd as _, BorrowedFd},
        unix::{net::UnixStream, process::ExitStatusExt as _},
    },
    path::PathBuf,
    process::ExitStatus,
    time::Duration,
};

use netsplit_interposer::frame;
use netsplit_shim_protocol::{launch::Sidecar, launch_error::LaunchError, node_log::say};
use nix::{
    libc::SIGKILL,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    unistd::Pid,
};

use super::message::{Message, ProcessId};
use crate::{command_line::CommandLine, kernel::ProcessTable, reaper::Reaped};

/// The time without a reply after which a container counts as lost.
const REPLY_LIMIT: Duration = Duration::from_mins(1);

#[derive(Debug, Default)]
pub struct Container {
    name: String,
    socket: PathBuf,
    stream: Option<UnixStream>,
    /// The container's shim, for as long as it has children.
    shim: Option<Pid>,
    /// The processes that were started or traced, and are not reaped yet.
    awaited: Vec<Pid>,
    is_woken: bool,
    /// Whether the log already says that the launcher waits for the container.
    is_wait_logged: bool,
    /// The highest resident memory of any process that was reaped. It is `None` if the container has ended
    /// together with its processes, whose real statuses are then unknown.
    pub peak_bytes: Option<u64>,
}

impl Container {
    /// Returns the sidecar's container, or `None` if the sidecar is a child of the launcher.
    pub fn of(sidecar: &Sidecar) -> Option<Self> {
        let folder = super::folder().filter(|_| sidecar.image.is_some())?;
        Some(Self { name: sidecar.name.clone(), socket: folder.join(&sidecar.name), ..Self::default() })
    }

    /// Starts a process. Returns `None` if the container does not run yet, for example during an image pull.
    pub fn start(
        &mut self,
        command: &CommandLine,
        output: BorrowedFd<'_>,
    ) -> Result<Option<Pid>, LaunchError> {
        let CommandLine { words, environment, .. } = command.clone();
        let output = format!("/proc/{}/fd/{}", Pid::this(), output.as_raw_fd());
        match self.connect().and_then(|()| self.ask(&Message::Start { output, words, environment })) {
            Ok(Message::Started { shim: ProcessId(shim), process: ProcessId(process) }) => {
                self.shim = Some(shim);
                self.awaited.push(process);
                self.is_wait_logged = false;
                Ok(Some(process))
            }
            Ok(Message::NotStarted(error)) => Err(LaunchError {
                message: format!("{} (in the image of `{}`)", error.message, self.name),
                ..error
            }),
            Ok(other) => Err(format!("the container of `{}` answers {other:?}", self.name).into()),
            Err(error) => {
                if !std::mem::replace(&mut self.is_wait_logged, true) {
                    say(&format!("waiting for the container of `{}` ({})", self.name, error.kind()));
                }
                Ok(None)
            }
        }
    }

    /// Runs a command to its end, and calls `wait` each time before it looks for that end.
    pub fn run(
        &mut self,
        command: &CommandLine,
        output: BorrowedFd<'_>,
        mut wait: impl FnMut() -> Result<(), LaunchError>,
    ) -> Result<ExitStatus, LaunchError> {
        let mut process = None;
        loop {
            if process.is_none() {
                process = self.start(command, output)?;
            }
            wait()?;
            if let Some((_, status)) = self.reap().exits.into_iter().find(|(pid, _)| Some(*pid) == process) {
                return Ok(status);
            }
        }
    }

    /// Asks for the exit status of a descendant, and returns whether it will be reported.
    pub fn trace(&mut self, pid: Pid) -> bool {
        let is_traced = matches!(self.ask(&Message::Trace(ProcessId(pid))), Ok(Message::Traced(true)));
        self.awaited.extend(is_traced.then_some(pid));
        is_traced
    }

    /// Returns the container's processes, parents first, without its shim.
    pub fn processes(&self, table: &ProcessTable) -> impl Iterator<Item = Pid> + use<> {
        table.families(self.shim).into_iter().skip(1)
    }

    /// Returns the descriptor that is readable when [`Self::reap`] has work to do.
    pub fn fd(&self) -> Option<BorrowedFd<'_>> {
        self.stream.as_ref().map(AsFd::as_fd)
    }

    /// Reaps the processes that have exited. If the container has ended, they all count as killed.
    pub fn reap(&mut self) -> Reaped {
        let is_readable =
            |fd: BorrowedFd<'_>| poll(&mut [PollFd::new(fd, PollFlags::POLLIN)], PollTimeout::ZERO) != Ok(0);
        if !self.is_woken && self.fd().is_some_and(|fd| !is_readable(fd)) {
            return Reaped { exits: Vec::new(), has_no_children: self.shim.is_none() };
        }
        let reply = self.ask(&Message::Reap);
        self.is_woken = false;
        if let Ok(Message::Reaped { exits, has_no_children, peak_bytes }) = reply {
            let exits = exits.into_iter().map(|(ProcessId(pid), status)| (pid, ExitStatus::from_raw(status)));
            let reaped = Reaped { exits: exits.collect(), has_no_children };
            self.peak_bytes = Some(peak_bytes);
            self.awaited.retain(|pid| reaped.exits.iter().all(|(exited, _)| exited != pid));
            self.shim = self.shim.filter(|_| !reaped.has_no_children);
            return reaped;
        }
        self.stream = None;
        if self.shim.take().is_some() {
            self.peak_bytes = None;
            say(&format!("the container of `{}` has ended", self.name));
        }
        let exits = self.awaited.drain(..).map(|pid| (pid, ExitStatus::from_raw(SIGKILL))).collect();
        Reaped { exits, has_no_children: true }
    }

    fn connect(&mut self) -> io::Result<()> {
        if self.stream.is_none() {
            let stream = UnixStream::connect(&self.socket)?;
            stream.set_read_timeout(Some(REPLY_LIMIT))?;
            stream.set_write_timeout(Some(REPLY_LIMIT))?;
            self.stream = Some(stream);
        }
        Ok(())
    }

    /// Sends a request and waits for the reply. An error closes the connection, which kills the processes.
    fn ask(&mut self, request: &Message) -> io::Result<Message> {
        let mut stream = self.stream.take().ok_or(ErrorKind::NotConnected)?;
        stream.write_all(&frame::encode(request))?;
        loop {
            match Message::read(&stream)? {
                Message::Wake => self.is_woken = true,
                reply => {
                    self.stream = Some(stream);
                    return Ok(reply);
                }
            }
        }
    }
}

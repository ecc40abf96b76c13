//! One process that the launcher starts: the node's own, or a sidecar.

use std::{
    io::{ErrorKind, PipeReader, PipeWriter, Read as _},
    os::fd::{AsFd as _, AsRawFd as _, BorrowedFd},
    os::unix::process::ExitStatusExt as _,
    path::Path,
    process::ExitStatus,
    time::{Duration, Instant, SystemTime},
};

use netsplit_container::{
    channel::Channel,
    command_line::CommandLine,
    kernel::{self, send},
    reaper,
    sidecars::Container,
    spawn,
};
use netsplit_shim_protocol::{
    ProcessFault, is_crash,
    launch::MAIN_PROCESS,
    launch_error::LaunchError,
    node_log::{REPEATING_LOG, TAIL_RESTARTS},
    output::Tail,
    processes::{Process, Started, Suspension},
    upgrade::Upgrade,
};
use nix::{sys::signal::Signal, unistd::Pid};

use crate::{
    init::Pipe, log_writer, redirection::RedirectionCheck, relays::Readers,
    shutdown_evidence::ShutdownEvidence,
};

const MAX_LOOK_PAUSE: Duration = Duration::from_millis(500);
/// The interval at which memory is measured. Each new value rewrites the file of the states.
const MEASURE_EVERY: Duration = Duration::from_secs(2);
/// How long a process that was paused while another one was down has to notice that, once it is resumed.
const NOTICE_LOSS_WITHIN: Duration = Duration::from_secs(5);
/// What a shell prints when a crash signal has ended its child. A start script may discard that child's status.
const SHELL_CRASH_REPORTS: [&str; 4] =
    ["Segmentation fault", "Bus error", "Illegal instruction", "Floating point exception"];
/// The maximum number of bytes relayed at a time, so that a process that writes without pause cannot keep the
/// launcher from its other work. A pipe holds no more than this by default, so the output of a process that
/// has exited is relayed completely.
const MAX_RELAYED_BYTES: usize = 1 << 20;

pub(crate) struct Member {
    pub name: String,
    command: CommandLine,
    /// The container of a sidecar that has its own. Any other process is a child of the launcher.
    pub container: Option<Container>,
    /// The port on which the process must listen, and the time that it has for that after each start.
    port: Option<(u16, Duration)>,
    /// The pipe that receives the standard output and standard error of the process and its children.
    output: PipeReader,
    /// The other end of that pipe, which is reused for each start.
    writer: PipeWriter,
    pub tail: Tail,
    /// The evidence about the shutdown, which is empty until the shutdown begins.
    pub evidence: ShutdownEvidence,
    redirection: Option<RedirectionCheck>,
    /// When output was last received.
    pub wrote_at: Instant,
    /// The running process. Its id cannot be reused before the launcher has reaped it.
    pub pid: Option<Pid>,
    last_pid: Option<Pid>,
    /// How the last process exited.
    pub status: Option<ExitStatus>,
    /// The time at which the process was started. It is cleared once the process listens on its port.
    starting_since: Option<Instant>,
    /// When to look at that port again.
    next_look: Instant,
    pub starts: u32,
    pub suspension: Option<ProcessFault>,
    has_lapsed: bool,
    /// Until when the process may exit because another one was down during its pause.
    notices_loss_until: Option<Instant>,
    /// Whether a fault that targets this member has killed its latest process.
    pub is_killed: bool,
    /// Whether such a fault has asked that process to shut down.
    pub is_ended: bool,
    started: Started,
    /// The resident memory of the process and its descendants, and when to measure it again.
    memory: (u64, Instant),
}

impl Member {
    pub fn new(
        name: &str,
        command: CommandLine,
        port: Option<(u16, Duration)>,
        (output, writer): Pipe,
    ) -> Self {
        Self {
            name: name.to_owned(),
            command,
            container: None,
            port,
            output,
            writer,
            tail: Tail::default(),
            evidence: ShutdownEvidence::default(),
            redirection: None,
            wrote_at: Instant::now(),
            pid: None,
            last_pid: None,
            status: None,
            starting_since: None,
            next_look: Instant::now(),
            starts: 0,
            suspension: None,
            has_lapsed: false,
            notices_loss_until: None,
            is_killed: false,
            is_ended: false,
            started: Started::default(),
            memory: (0, Instant::now()),
        }
    }

    pub fn output(&self) -> BorrowedFd<'_> {
        self.output.as_fd()
    }

    /// Starts to track where the output of the member's processes (`pids`) goes. `readers` are the relays
    /// among them.
    pub fn follow_outputs(&mut self, pids: &[Pid], readers: &Readers) {
        self.evidence.follow(pids, self.captured(), readers);
    }

    /// Returns the pipe from which the launcher reads the output.
    pub fn captured(&self) -> Option<Channel> {
        Channel::of(format!("/proc/self/fd/{}", self.output.as_raw_fd()))
    }

    /// Writes a notice into the node's log if the process's output does not get there. Returns when to call
    /// it again.
    pub fn check_redirection(&mut self, captured: &[Channel]) -> Option<Instant> {
        let check = self.redirection.as_mut()?;
        if let Some(notice) = check.run(Instant::now(), self.pid?, captured) {
            log_writer::write(MAIN_PROCESS, notice.as_bytes());
        }
        check.due_at
    }

    /// Returns whether `tail` is known to relay the output of the latest process.
    pub fn is_tailed(&self) -> bool {
        self.redirection.as_ref().is_some_and(|check| check.has_found_tail)
    }

    /// Copies what the process has written to the node's log.
    pub fn relay_output(&mut self, buffer: &mut [u8]) -> Result<(), String> {
        let mut relayed = 0;
        while relayed < MAX_RELAYED_BYTES {
            let bytes = match self.output.read(buffer) {
                Ok(0) => break,
                Ok(count) => &buffer[..count],
                Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                Err(error) => return Err(format!("cannot read the output of `{}`: {error}", self.name)),
            };
            relayed += bytes.len();
            self.tail.push(bytes);
            self.wrote_at = Instant::now();
            log_writer::write(&self.name, bytes);
            if let Some(notice) = self.redirection.as_mut().and_then(|check| check.repeat_after(bytes)) {
                log_writer::write(MAIN_PROCESS, notice.as_bytes());
            }
        }
        Ok(())
    }

    pub fn finish_line(&self) {
        log_writer::finish_line(&self.name);
    }

    pub fn is_kept_down(&self) -> bool {
        self.suspension.is_some_and(ProcessFault::is_down)
    }

    /// Notes whether a fault keeps any member down, which a paused process can only notice later.
    pub fn see_others(&mut self, is_any_kept_down: bool) {
        if self.suspension != Some(ProcessFault::Paused) {
            self.notices_loss_until.take_if(|until| *until < Instant::now());
        } else if is_any_kept_down || self.notices_loss_until.is_some() {
            self.notices_loss_until = Some(Instant::now() + NOTICE_LOSS_WITHIN);
        }
    }

    /// Returns whether the loss of another member may explain this exit.
    pub fn may_depend(&self, status: ExitStatus, is_any_kept_down: bool) -> bool {
        let reports_crash = |line: &String| SHELL_CRASH_REPORTS.iter().any(|report| line.contains(report));
        (is_any_kept_down || self.notices_loss_until.is_some())
            && !is_crash(status.code(), status.signal())
            && !self.tail.summary().lines.iter().any(reports_crash)
    }

    /// Returns whether the process has yet to listen on its port.
    pub fn is_starting(&self) -> bool {
        self.port.is_some() && self.starting_since.is_some()
    }

    pub fn measure_memory(&mut self, now: Instant) {
        if let Some(pid) = self.pid.filter(|_| now >= self.memory.1) {
            let bytes = kernel::family_of(pid).into_iter().filter_map(kernel::resident_bytes).sum();
            // A process that is still in its `exec` has no resident pages yet.
            self.memory = (bytes, if bytes == 0 { now } else { now + MEASURE_EVERY });
        }
    }

    /// Applies the suspension that a fault requests for this process, or ends the current one.
    pub fn apply_suspensions(&mut self, suspensions: &[Suspension]) {
        let asked = suspensions.iter().find(|suspension| suspension.process == self.name);
        self.has_lapsed =
            asked.is_some_and(|suspension| self.has_lapsed || suspension.until <= SystemTime::now());
        let fault = asked.filter(|_| !self.has_lapsed).map(|suspension| suspension.fault);
        let before = std::mem::replace(&mut self.suspension, fault);
        let Some(pid) = self.pid else { return };
        let signal = match fault {
            // This also pauses it again after a pause of the whole node, whose end resumes all processes.
            Some(ProcessFault::Paused) if !kernel::is_stopped(pid) => Signal::SIGSTOP,
            Some(ProcessFault::Killed) if !self.is_killed => Signal::SIGKILL,
            None if before == Some(ProcessFault::Paused) => Signal::SIGCONT,
            _ => return,
        };
        self.is_killed |= signal == Signal::SIGKILL;
        send(&kernel::ProcessTable::read().families([pid]), signal);
    }

    /// Starts the process if necessary, and returns whether the next member may start. `is_node_tailed` says
    /// whether `tail` has relayed the output of any member, because any other member may be that relay.
    /// `upgrades` is the folder with the upgrades of single processes, if the node can have any.
    pub fn start(
        &mut self,
        has_siblings: bool,
        is_node_tailed: bool,
        upgrades: Option<&Path>,
    ) -> Result<bool, LaunchError> {
        if self.is_kept_down() {
            return Ok(false);
        }
        if self.pid.is_none() {
            let upgrade = upgrades.map(|folder| Upgrade::of_process(folder, &self.name)).transpose()?;
            let upgrade = upgrade.unwrap_or_default();
            let mut command =
                CommandLine { words: upgrade.command(&self.command.words), ..self.command.clone() };
            command.environment.extend_from_slice(&upgrade.environment);
            let Some(pid) = self.spawn(&command, has_siblings)? else { return Ok(false) };
            let program = command.words.into_iter().next().unwrap_or_default();
            self.started = Started { upgrade: upgrade.id, program, options: upgrade.options() };
            self.evidence = ShutdownEvidence::default();
            self.is_ended = false;
            if is_node_tailed {
                log_writer::write(MAIN_PROCESS, format!("{REPEATING_LOG}{TAIL_RESTARTS}\n").as_bytes());
            }
            self.pid = Some(pid);
            self.last_pid = self.pid;
            self.tail = Tail::default();
            self.redirection = Some(RedirectionCheck::new(Instant::now()));
            self.starts += 1;
            self.is_killed = false;
            self.notices_loss_until = None;
            self.starting_since = Some(Instant::now());
        }
        let Some(((port, limit), since)) = self.port.zip(self.starting_since) else {
            return Ok(!self.is_killed);
        };
        if Instant::now() < self.next_look {
            return Ok(false);
        }
        // Listing the sockets takes milliseconds of processor time, which a slow start needs itself.
        self.next_look = Instant::now() + (since.elapsed() / 5).min(MAX_LOOK_PAUSE);
        if kernel::listens(port) {
            self.starting_since = None;
        } else if self.suspension.is_some() {
            self.starting_since = Some(Instant::now());
        } else if since.elapsed() > limit {
            // `compare` identifies this failure by its text, also in the reports of earlier releases.
            return Err(format!("`{}` does not listen on port {port} after {limit:?}", self.name).into());
        }
        Ok(self.starting_since.is_none() && !self.is_killed)
    }

    /// Returns the new process, or `None` if its container does not run yet.
    fn spawn(&mut self, command: &CommandLine, has_siblings: bool) -> Result<Option<Pid>, LaunchError> {
        if let Some(container) = &mut self.container {
            return container.start(command, self.writer.as_fd());
        }
        let mut command = command.build()?;
        if has_siblings {
            spawn::keep_apart(&mut command);
        }
        spawn::start(command, &self.name, self.writer.as_fd()).map(Some)
    }

    /// Asks for the exit status of one of the member's descendants, and returns whether it will be reported.
    pub fn trace(&mut self, pid: Pid) -> bool {
        // The launcher's own orphans count as descendants of the member that is being stopped.
        self.container.as_mut().is_some_and(|container| container.trace(pid)) || reaper::trace(pid).is_ok()
    }

    pub fn state(&self) -> Process {
        Process {
            name: self.name.clone(),
            runs: self.pid.is_some(),
            is_stopped: self.pid.is_some_and(kernel::is_stopped),
            suspension: self.suspension,
            has_lapsed: self.has_lapsed,
            restarts: self.starts.saturating_sub(1),
            pid: self.last_pid.map(|pid| pid.as_raw().cast_unsigned()),
            is_starting: self.is_starting(),
            resident_bytes: self.pid.map_or(0, |_| self.memory.0),
            started: self.started.clone(),
        }
    }
}

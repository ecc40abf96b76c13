//! The processes whose standard error a start script has redirected. Rust and Go write a panic message there, and it may
//! be filtered, overwritten or discarded before the launcher sees it. So the absence of that message proves nothing for
//! such a process if it has the exit code of a panic.

use std::{
    fs::File,
    os::fd::{AsRawFd as _, BorrowedFd},
    path::{Path, PathBuf},
};

use nix::unistd::Pid;

use crate::{
    exits::Exit,
    log_file::{LogEnd, LogOffsets},
    member::say,
    output::printable,
    relays::{Channel, Readers},
};

/// Enough for the text of a panic and the top of its stack trace.
const COPIED_LINES: usize = 40;

struct Redirection {
    pid: Pid,
    is_relayed: bool,
    /// The files to which it leads, directly or through relays.
    logs: Vec<LogFile>,
}

/// Those of the processes that are being stopped.
#[derive(Default)]
pub(crate) struct ErrorOutputs {
    redirections: Vec<Redirection>,
    has_unfinished_relay: bool,
}

impl Redirection {
    fn of(pid: Pid, captured: Option<Channel>, readers: &Readers) -> Option<Self> {
        let own = PathBuf::from(format!("/proc/{pid}/fd/2"));
        let channel = Channel::of(&own);
        if channel == captured {
            return None;
        }
        let pipe = channel.filter(|channel| !channel.is_file);
        let relayed_to = pipe.map(|pipe| readers.destinations(pipe)).unwrap_or_default();
        let mut logs: Vec<LogFile> = Vec::new();
        for log in relayed_to.iter().chain([&own]).filter_map(|descriptor| LogFile::open(descriptor)) {
            if logs.iter().all(|known| known.channel != log.channel) {
                logs.push(log);
            }
        }
        Some(Self { pid, is_relayed: !relayed_to.is_empty(), logs })
    }
}

impl ErrorOutputs {
    /// To be called before the processes get SIGTERM. `captured` is the pipe from which the launcher reads their output.
    pub fn of(pids: &[Pid], captured: BorrowedFd<'_>, readers: &Readers) -> Self {
        let captured = Channel::of(format!("/proc/self/fd/{}", captured.as_raw_fd()));
        let redirections = pids.iter().filter_map(|pid| Redirection::of(*pid, captured, readers)).collect();
        Self { redirections, has_unfinished_relay: false }
    }

    /// The launcher is about to kill relays that have more to pass on.
    pub fn note_unfinished_relay(&mut self) {
        self.has_unfinished_relay = true;
    }

    /// Corrects the exit of a process by what the launcher's own view of its output lacks.
    pub fn complete(&self, pid: Pid, exit: &mut Exit) {
        if !exit.has_failed() {
            return;
        }
        if exit.panic.take_if(|message| self.is_replayed(message)).is_some() {
            exit.may_hide_panic = true;
        }
        if !exit.is_crash()
            && let Some(redirection) = self.redirections.iter().find(|known| known.pid == pid)
        {
            self.search(redirection, exit);
        }
    }

    /// A script may print the end of a log when its node has exited, and so repeat a panic from before the shutdown.
    fn is_replayed(&self, message: &str) -> bool {
        let logs = self.redirections.iter().flat_map(|redirection| &redirection.logs);
        let ends: Vec<LogEnd> = logs.filter_map(LogFile::read).collect();
        ends.iter().any(|end| lines_from(&end.earlier, message).next().is_some())
            && ends.iter().all(|end| !end.is_cut && end.tail().summary().panic.is_none())
    }

    fn search(&self, redirection: &Redirection, exit: &mut Exit) {
        let ends: Vec<LogEnd> = redirection.logs.iter().filter_map(LogFile::read).collect();
        let panic = ends.iter().find_map(copy_panic);
        let has_lost_lines = ends.len() < redirection.logs.len()
            || ends.iter().any(|end| end.is_cut)
            || (redirection.is_relayed && self.has_unfinished_relay);
        exit.may_hide_panic |= exit.has_panic_code() || panic.is_some() || has_lost_lines;
        // Other processes may write into the same file, so only the exit code shows whose panic it is.
        if exit.has_panic_code() {
            exit.panic = panic;
        }
    }
}

struct LogFile {
    channel: Channel,
    file: File,
    offsets: LogOffsets,
}

impl LogFile {
    /// `descriptor` is a path below `/proc`. `None` unless it is a regular file that can be read.
    fn open(descriptor: &Path) -> Option<Self> {
        let channel = Channel::of(descriptor).filter(|channel| channel.is_file)?;
        let file = File::open(descriptor).ok()?;
        let offsets = LogOffsets { start: 0, shutdown: Some(file.metadata().ok()?.len()) };
        Some(Self { channel, file, offsets })
    }

    fn read(&self) -> Option<LogEnd> {
        let end = LogEnd::read(&self.file, self.offsets);
        end.inspect_err(|error| say(&format!("cannot read a log file: {error}"))).ok()
    }
}

/// Returns the panic message of the shutdown, and copies the panic into the node's log, from which reports and `compare`
/// take it.
fn copy_panic(end: &LogEnd) -> Option<String> {
    let message = end.tail().summary().panic?;
    let panic = lines_from(&end.in_shutdown, &message).take(COPIED_LINES).collect::<Vec<_>>().join(&b'\n');
    say(&format!("a process has written this panic into a file:\n{}", String::from_utf8_lossy(&panic)));
    Some(message)
}

/// The lines from the first one that has this message, which may have been shortened.
fn lines_from<'a>(log: &'a [u8], message: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let start = message.trim_end_matches('.');
    log.split(|byte| *byte == b'\n').skip_while(move |line| !printable(line).contains(start))
}

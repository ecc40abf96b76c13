//! The processes whose standard error a start script has redirected. Rust and Go write a panic message there, and it may
//! be filtered, overwritten or discarded before the launcher sees it. So the absence of that message proves nothing for
//! such a process if it has the exit code of a panic.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    os::fd::{AsRawFd as _, BorrowedFd},
};

use nix::unistd::Pid;

use crate::{
    exits::Exit,
    member::say,
    output::{Tail, printable},
    relays::{Channel, Readers},
};

/// How much of the end of a file is searched. The launcher has little time left at the end of a grace period.
const SEARCHED_BYTES: u64 = 256 << 10;
/// Enough for the text of a panic and the top of its stack trace.
const COPIED_LINES: usize = 40;

struct Redirection {
    pid: Pid,
    is_relayed: bool,
    /// The file to which it leads, directly or through one relay.
    log: Option<LogFile>,
}

/// Those of the processes that are being stopped.
#[derive(Default)]
pub(crate) struct ErrorOutputs {
    redirections: Vec<Redirection>,
    has_unfinished_relay: bool,
}

impl ErrorOutputs {
    /// To be called before the processes get SIGTERM. `captured` is the pipe from which the launcher reads their output.
    pub fn of(pids: &[Pid], captured: BorrowedFd<'_>, readers: &Readers) -> Self {
        let captured = Channel::of(format!("/proc/self/fd/{}", captured.as_raw_fd()));
        let redirection = |&pid: &Pid| {
            let own = format!("/proc/{pid}/fd/2");
            let channel = Channel::of(&own);
            let relay = channel.filter(|channel| !channel.is_file).and_then(|pipe| readers.of(pipe));
            let end = relay.map_or(own, |relay| format!("/proc/{relay}/fd/1"));
            (channel != captured).then(|| Redirection {
                pid,
                is_relayed: relay.is_some(),
                log: LogFile::open(&end),
            })
        };
        Self { redirections: pids.iter().filter_map(redirection).collect(), has_unfinished_relay: false }
    }

    /// The launcher is about to kill relays that have more to pass on.
    pub fn note_unfinished_relay(&mut self) {
        self.has_unfinished_relay = true;
    }

    /// Adds to the exit of a process what the launcher's own view of its output lacks.
    pub fn complete(&mut self, pid: Pid, exit: &mut Exit) {
        if exit.is_crash() || !exit.has_failed() {
            return;
        }
        let Some(redirection) = self.redirections.iter_mut().find(|known| known.pid == pid) else { return };
        let panic = redirection.log.as_mut().and_then(LogFile::find_panic);
        let is_cut = redirection.is_relayed && self.has_unfinished_relay;
        exit.may_hide_panic |= exit.has_panic_code() || panic.is_some() || is_cut;
        // Other processes may write into the same file, so only the exit code shows whose panic it is.
        if exit.has_panic_code() {
            exit.panic = panic;
        }
    }
}

struct LogFile {
    file: File,
    /// Its size when the shutdown began.
    earlier_bytes: u64,
}

impl LogFile {
    /// `descriptor` is a path below `/proc`. `None` unless it is a regular file that can be read.
    fn open(descriptor: &str) -> Option<Self> {
        Channel::of(descriptor).filter(|channel| channel.is_file)?;
        let file = File::open(descriptor).ok()?;
        Some(Self { earlier_bytes: file.metadata().ok()?.len(), file })
    }

    fn read_end(&mut self) -> io::Result<Vec<u8>> {
        let size = self.file.metadata()?.len();
        // A file that is shorter now was emptied since.
        let earlier_bytes = if size < self.earlier_bytes { 0 } else { self.earlier_bytes };
        self.file.seek(SeekFrom::Start(earlier_bytes.max(size.saturating_sub(SEARCHED_BYTES))))?;
        let mut bytes = Vec::new();
        (&self.file).take(SEARCHED_BYTES).read_to_end(&mut bytes)?;
        Ok(bytes)
    }

    /// Also copies the panic into the node's log, from which reports and `compare` take it.
    fn find_panic(&mut self) -> Option<String> {
        let bytes =
            self.read_end().inspect_err(|error| say(&format!("cannot read a log file: {error}"))).ok()?;
        let mut tail = Tail::default();
        tail.begin_shutdown();
        tail.push(&bytes);
        let message = tail.summary().panic?;
        let start = message.trim_end_matches('.');
        let lines = bytes.split(|byte| *byte == b'\n').skip_while(|line| !printable(line).contains(start));
        let panic = lines.take(COPIED_LINES).collect::<Vec<_>>().join(&b'\n');
        say(&format!("a process has written this panic into a file:\n{}", String::from_utf8_lossy(&panic)));
        Some(message)
    }
}

//! Where the standard error of a member's processes leads if a start script has redirected it. Rust and Go write a panic
//! message there, and it may be filtered, overwritten or discarded before the launcher sees it. The absence of that message
//! then proves nothing.

use std::{
    os::fd::{AsRawFd as _, BorrowedFd},
    path::{Path, PathBuf},
};

use nix::unistd::Pid;

use crate::{
    exits::Exit,
    kernel,
    log_file::LogEnd,
    member::say,
    output::printable,
    relays::{self, Channel, Readers},
    watched_log::WatchedLog,
};

/// Enough for the text of a panic and the top of its stack trace.
const COPIED_LINES: usize = 40;
/// The relays that are known to pass every line on unchanged.
const FAITHFUL_RELAYS: [&str; 2] = ["cat", "tee"];

struct Redirection {
    pid: Pid,
    is_relayed: bool,
    /// Nothing is known to change or discard what the process writes.
    is_faithful: bool,
}

#[derive(Default)]
pub(crate) struct ErrorOutputs {
    redirections: Vec<Redirection>,
    /// The files to which they lead, directly or through relays, and those that take a standard output.
    logs: Vec<WatchedLog>,
    has_unfinished_relay: bool,
    has_untraced_child: bool,
}

impl ErrorOutputs {
    /// To be called before the processes can exit. `captured` is the pipe from which the launcher reads their output.
    pub fn follow(&mut self, pids: &[Pid], captured: BorrowedFd<'_>, readers: &Readers) {
        let captured = Channel::of(format!("/proc/self/fd/{}", captured.as_raw_fd()));
        for &pid in pids {
            if self.redirection(pid).is_none() {
                self.follow_errors(pid, captured, readers);
            }
            // A panic hook may log the message, and loggers often write to standard output.
            self.watch(WatchedLog::open(Path::new(&format!("/proc/{pid}/fd/1"))));
        }
    }

    fn follow_errors(&mut self, pid: Pid, captured: Option<Channel>, readers: &Readers) {
        let own = PathBuf::from(format!("/proc/{pid}/fd/2"));
        let channel = Channel::of(&own);
        match own.try_exists() {
            Ok(true) if channel != captured => {}
            // A process that has just exited has no descriptors.
            Ok(_) => return,
            // The kernel hides them, for example because the process has changed its user. It may write into any file.
            Err(_) => {
                self.redirections.push(Redirection { pid, is_relayed: false, is_faithful: true });
                return;
            }
        }
        let pipe = channel.filter(|channel| !channel.is_file);
        let relays = pipe.map(|pipe| readers.downstream_of(pipe)).unwrap_or_default();
        let ends = relays.iter().flat_map(|relay| relays::writable(*relay)).chain([own]);
        let logs: Vec<WatchedLog> = ends.filter_map(|descriptor| WatchedLog::open(&descriptor)).collect();
        let is_captured = |relay: &Pid| Channel::of(format!("/proc/{relay}/fd/1")) == captured;
        let arrives = !logs.is_empty() || relays.iter().any(is_captured);
        let is_faithful = arrives && relays.iter().copied().all(is_faithful_relay);
        self.redirections.push(Redirection { pid, is_relayed: !relays.is_empty(), is_faithful });
        self.watch(logs);
    }

    fn watch(&mut self, logs: impl IntoIterator<Item = WatchedLog>) {
        for log in logs {
            if self.logs.iter().all(|known| known.channel != log.channel) {
                self.logs.push(log);
            }
        }
    }

    fn redirection(&self, pid: Pid) -> Option<&Redirection> {
        self.redirections.iter().find(|known| known.pid == pid)
    }

    pub fn is_relayed(&self, pid: Pid) -> bool {
        self.redirection(pid).is_some_and(|redirection| redirection.is_relayed)
    }

    /// The launcher is about to kill relays that have more to pass on.
    pub fn note_unfinished_relay(&mut self) {
        self.has_unfinished_relay = true;
    }

    /// The launcher may never learn the exit status of one of the member's children.
    pub fn note_untraced_child(&mut self) {
        self.has_untraced_child = true;
    }

    /// Corrects the exit of a process by what the launcher's own view of its output lacks.
    pub fn complete(&self, pid: Pid, exit: &mut Exit) {
        if !exit.has_failed() {
            // A script may have discarded the status of the child that panicked.
            exit.may_hide_panic |= self.has_untraced_child && exit.child_of.is_none() && exit.panic.is_some();
            return;
        }
        let ends = self.read_logs();
        let is_whole = ends.as_ref().is_some_and(|ends| ends.iter().all(|end| !end.is_cut));
        let ends = ends.unwrap_or_default();
        let is_replayed = exit.panic.take_if(|message| is_whole && is_replayed(&ends, message)).is_some();
        if exit.is_crash() {
            return;
        }
        let panic = ends.iter().find_map(copy_panic);
        exit.may_hide_panic |= is_replayed || panic.is_some() || !is_whole || self.may_lose_panic(pid, exit);
        // Other processes may write into the same files, so only the exit code shows whose panic it is.
        if exit.has_panic_code() {
            exit.panic = panic;
        }
    }

    fn may_lose_panic(&self, pid: Pid, exit: &Exit) -> bool {
        match self.redirection(pid) {
            Some(Redirection { is_relayed: true, .. }) if self.has_unfinished_relay => true,
            Some(Redirection { is_faithful: false, .. }) => exit.may_follow_panic(),
            Some(_) => exit.has_panic_code(),
            // A script that redirects may also start a step in the shutdown, redirect that, and pass its code on.
            None => !self.redirections.is_empty() && exit.child_of.is_none() && exit.has_panic_code(),
        }
    }

    /// `None` if one of them cannot be read.
    fn read_logs(&self) -> Option<Vec<LogEnd>> {
        let read = |log: &WatchedLog| {
            log.read().inspect_err(|error| say(&format!("cannot read a log file: {error}"))).ok()
        };
        let ends: Option<Vec<Vec<LogEnd>>> = self.logs.iter().map(read).collect();
        Some(ends?.into_iter().flatten().collect())
    }
}

fn is_faithful_relay(pid: Pid) -> bool {
    kernel::name_of_running(pid).is_some_and(|name| FAITHFUL_RELAYS.contains(&name.as_str()))
}

/// A script may print the end of a log when its node has exited, and so repeat a panic from before the shutdown.
fn is_replayed(ends: &[LogEnd], message: &str) -> bool {
    ends.iter().any(|end| lines_from(&end.earlier, message).next().is_some())
        && ends.iter().all(|end| end.tail().summary().panic.is_none())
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

#[cfg(test)]
mod tests {
    use std::process::ExitStatus;

    use super::*;
    use crate::{exits::Cause, output::Tail};

    #[test]
    fn a_script_that_succeeds_may_hide_the_panic_of_a_child_that_is_not_traced() {
        let may_be_crash = |(has_untraced_child, output): (bool, &str)| {
            let mut tail = Tail::default();
            tail.begin_shutdown();
            tail.push(output.as_bytes());
            let mut exit = Exit::new("node", ExitStatus::default(), Cause::Shutdown, &tail);
            ErrorOutputs { has_untraced_child, ..ErrorOutputs::default() }.complete(Pid::this(), &mut exit);
            exit.may_be_crash()
        };
        let cases = [(true, "panic: closed channel\n"), (false, "panic: closed channel\n"), (true, "bye\n")];
        assert_eq!(cases.map(may_be_crash), [true, false, false]);
    }
}

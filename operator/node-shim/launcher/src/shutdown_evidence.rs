//! What the launcher learns about a member's processes during a shutdown, besides the output that it
//! receives: where a start script has redirected their output, and how the script's children have exited.
//!
//! A redirected panic message may be filtered, overwritten or discarded before the launcher sees it. The
//! absence of that message then proves nothing.

use std::{
    fs,
    os::unix::process::ExitStatusExt as _,
    path::{Path, PathBuf},
    process::ExitStatus,
};

use netsplit_container::{channel::Channel, kernel};
use netsplit_shim_protocol::{exits::Exit, node_log::say, output::printable};
use nix::{sys::signal::Signal, unistd::Pid};

use crate::{
    log_file::LogEnd,
    relays::{self, Readers, output_descriptors},
    watched_log::WatchedLog,
};

/// Enough for the text of a panic and the top of its stack trace.
const COPIED_LINES: usize = 40;
/// The relays that are known to pass every line on unchanged.
const FAITHFUL_RELAYS: [&str; 2] = ["cat", "tee"];

/// Where the output of one process leads.
#[expect(clippy::struct_excessive_bools, reason = "each is a separate fact about the process")]
struct Route {
    pid: Pid,
    /// Whether the process's standard error or standard output does not lead straight to the launcher.
    is_redirected: bool,
    /// Whether a panic message of the process may have to pass through a relay.
    is_relayed: bool,
    /// Whether its standard error is known to arrive unchanged, in a file or at the launcher.
    is_faithful: bool,
    /// Whether its standard output, to which a panic hook may write, may be altered or lost.
    may_lose_output: bool,
    /// Whether it had a handler for SIGTERM. A process without one dies at once, and cannot panic during the
    /// shutdown.
    has_handler: bool,
    /// The targets of its standard output and standard error when they were last checked.
    channels: [Option<Channel>; 2],
}

#[derive(Default)]
pub(crate) struct ShutdownEvidence {
    routes: Vec<Route>,
    /// The files to which the routes lead, directly or through relays.
    logs: Vec<WatchedLog>,
    has_unfinished_relay: bool,
    has_lost_status: bool,
    /// The codes with which the member's children have exited.
    child_codes: Vec<i32>,
}

impl ShutdownEvidence {
    /// Records where the output of these processes leads. Call this before they can exit. `captured` is the
    /// pipe from which the launcher reads their output.
    pub fn follow(&mut self, pids: &[Pid], captured: Option<Channel>, readers: &Readers) {
        for &pid in pids {
            if self.route(pid).is_none()
                && let Some(route) = self.follow_process(pid, captured, readers)
            {
                self.routes.push(route);
            }
        }
    }

    /// Returns the route of a process's output, or `None` if the process has exited.
    fn follow_process(&mut self, pid: Pid, captured: Option<Channel>, readers: &Readers) -> Option<Route> {
        let [output, errors] = output_descriptors(pid);
        let channels = [&output, &errors].map(Channel::of);
        let is_captured = |descriptor: &Path| Channel::of(descriptor) == captured;
        // A panic hook may log the message, and loggers often write to standard output.
        let is_redirected = !is_captured(&errors) || !is_captured(&output);
        // The kernel may also hide the descriptors, for example after a change of user. They then seem to
        // lead nowhere.
        if errors.try_exists().is_ok_and(|exists| !exists) || kernel::name_of_running(pid).is_none() {
            return None;
        }
        let reaches_launcher = |relay: &Pid| is_captured(Path::new(&format!("/proc/{relay}/fd/1")));
        let [(is_output_faithful, is_output_relayed), (is_faithful, are_errors_relayed)] = [&output, &errors]
            .map(|descriptor| {
                let relays = relays_behind(descriptor, readers);
                let arrives = self.watch_files(descriptor, &relays)
                    || is_captured(descriptor)
                    || relays.iter().any(reaches_launcher);
                (arrives && relays.iter().copied().all(is_faithful_relay), !relays.is_empty())
            });
        let has_handler = kernel::catches(pid, Signal::SIGTERM);
        // Scripts discard or capture the standard output of many small tools, which have no shutdown handler
        // in which they could panic.
        let may_lose_output = has_handler && !is_output_faithful;
        let is_relayed = are_errors_relayed || (has_handler && is_output_relayed);
        Some(Route { pid, is_redirected, is_relayed, is_faithful, may_lose_output, has_handler, channels })
    }

    /// Checks the routes and logs again. Call this at short intervals, because a process may redirect its
    /// output during the shutdown, and a log may be emptied repeatedly.
    pub fn refresh(&mut self) {
        self.logs.iter_mut().for_each(WatchedLog::check);
        let mut redirected = Vec::new();
        for route in &mut self.routes {
            for (descriptor, known) in output_descriptors(route.pid).into_iter().zip(&mut route.channels) {
                // A process that is exiting has closed its descriptors.
                let Ok(target) = fs::metadata(&descriptor) else { continue };
                let channel = Channel::from_metadata(&target);
                if channel == *known {
                    continue;
                }
                if known.is_some_and(|old| !is_temporary(route.pid, &descriptor, old)) {
                    // What the process has already written there cannot be distinguished from older text.
                    route.is_faithful = false;
                    *known = channel;
                }
                redirected.push(descriptor);
            }
        }
        for descriptor in redirected {
            self.watch_files(&descriptor, &[]);
        }
    }

    /// Watches the files to which the descriptor and its relays write. Returns whether there is one.
    fn watch_files(&mut self, descriptor: &Path, relays: &[Pid]) -> bool {
        let ends = relays.iter().flat_map(|relay| relays::writable(*relay)).chain([descriptor.to_owned()]);
        let logs: Vec<WatchedLog> = ends.filter_map(|end| WatchedLog::open(&end)).collect();
        let has_file = !logs.is_empty();
        for log in logs {
            if self.logs.iter().all(|known| known.channel != log.channel) {
                self.logs.push(log);
            }
        }
        has_file
    }

    fn route(&self, pid: Pid) -> Option<&Route> {
        self.routes.iter().find(|known| known.pid == pid)
    }

    pub fn is_relayed(&self, pid: Pid) -> bool {
        self.route(pid).is_some_and(|route| route.is_relayed)
    }

    /// Records that the launcher is about to kill relays that have more output to pass on.
    pub fn note_unfinished_relay(&mut self) {
        self.has_unfinished_relay = true;
    }

    /// Records that an untraced child has exited, so that only its parent knows its status.
    pub fn note_lost_status(&mut self) {
        self.has_lost_status = true;
    }

    pub fn note_exit_of_child(&mut self, status: ExitStatus) {
        self.child_codes.extend(status.code());
    }

    /// Adds to the exit of a process the evidence that is missing from the output that the launcher received.
    pub fn complete(&self, pid: Pid, exit: &mut Exit) {
        exit.may_hide_panic |= self.has_lost_status && exit.child_of.is_none();
        // If a process with a handler still dies of a signal, its script may have sent a second one.
        let may_be_cut_short =
            exit.status.signal().is_some() && self.route(pid).is_some_and(|route| route.has_handler);
        if !exit.is_unclean() && !may_be_cut_short {
            return;
        }
        let ends = self.read_logs();
        let is_whole =
            ends.as_ref().is_some_and(|ends| ends.iter().all(|end| !end.is_truncated && !end.is_binary()));
        let ends = ends.unwrap_or_default();
        let is_replayed = exit.panic.take_if(|message| is_whole && is_replayed(&ends, message)).is_some();
        if exit.is_crash() {
            return;
        }
        exit.may_hide_panic |= exit.panic.is_some();
        let panic = ends.iter().find_map(copy_panic);
        exit.may_hide_panic |= is_replayed || panic.is_some() || !is_whole || self.may_lose_panic(pid, exit);
        // Other processes may write into the same files, so only the exit code shows whose panic it is.
        if exit.has_panic_code() {
            exit.panic = panic;
        }
    }

    fn may_lose_panic(&self, pid: Pid, exit: &Exit) -> bool {
        match self.route(pid) {
            Some(Route { is_relayed: true, .. }) if self.has_unfinished_relay => true,
            Some(Route { is_faithful: false, .. }) => !exit.has_stop_code(),
            Some(Route { may_lose_output: true, .. }) => exit.is_unclean() && !exit.has_stop_code(),
            Some(Route { is_redirected: true, .. }) => exit.has_panic_code(),
            _ => exit.has_panic_code() && self.is_code_of_later_step(exit),
        }
    }

    /// Returns whether a script's exit code may come from a step that it began during the shutdown. Such a
    /// step may redirect its output, and the launcher does not know about it. The launcher only sees a code
    /// that none of the script's earlier children had.
    fn is_code_of_later_step(&self, exit: &Exit) -> bool {
        let is_script = exit.child_of.is_none() && self.routes.len() > 1;
        is_script && exit.status.code().is_some_and(|code| !self.child_codes.contains(&code))
    }

    /// Reads the watched logs, or returns `None` if one of them cannot be read.
    fn read_logs(&self) -> Option<Vec<LogEnd>> {
        let read = |log: &WatchedLog| {
            log.read().inspect_err(|error| say(&format!("cannot read a log file: {error}"))).ok()
        };
        let ends: Option<Vec<Vec<LogEnd>>> = self.logs.iter().map(read).collect();
        Some(ends?.into_iter().flatten().collect())
    }
}

/// Returns whether a redirection is temporary. A shell that redirects one command, as in `wait 2>/dev/null`,
/// keeps the old output open and restores it afterwards.
fn is_temporary(pid: Pid, descriptor: &Path, old: Channel) -> bool {
    let is_copy = |path: &PathBuf| !path.ends_with("1") && !path.ends_with("2");
    let mut copies = relays::writable(pid).filter(is_copy);
    // It may have been restored meanwhile, or the process has exited.
    copies.any(|copy| Channel::of(copy) == Some(old))
        || Channel::of(descriptor) == Some(old)
        || !descriptor.exists()
}

fn relays_behind(descriptor: &Path, readers: &Readers) -> Vec<Pid> {
    let pipe = Channel::of(descriptor).filter(|channel| !channel.is_file);
    pipe.map_or_default(|pipe| readers.downstream_of(pipe))
}

fn is_faithful_relay(pid: Pid) -> bool {
    kernel::name_of_running(pid).is_some_and(|name| FAITHFUL_RELAYS.contains(&name.as_str()))
}

/// Returns whether a panic message only repeats one from before the shutdown. That happens if a script prints
/// the end of a log after its node has exited.
fn is_replayed(ends: &[LogEnd], message: &str) -> bool {
    ends.iter().any(|end| lines_from(&end.earlier, message).next().is_some())
        && ends.iter().all(|end| end.tail().summary().panic.is_none())
}

/// Returns the panic message of the shutdown, and copies the panic into the node's log, from which reports
/// and `compare` take it.
fn copy_panic(end: &LogEnd) -> Option<String> {
    let message = end.tail().summary().panic?;
    let panic = lines_from(&end.in_shutdown, &message).take(COPIED_LINES).collect::<Vec<_>>().join(&b'\n');
    say(&format!("a process has written this panic into a file:\n{}", String::from_utf8_lossy(&panic)));
    Some(message)
}

/// Returns the lines from the first one that contains this message. The message may have been shortened.
fn lines_from<'a>(log: &'a [u8], message: &'a str) -> impl Iterator<Item = &'a [u8]> {
    let start = message.trim_end_matches('.');
    log.split(|byte| *byte == b'\n').skip_while(move |line| !printable(line).contains(start))
}

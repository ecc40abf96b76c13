//! Detects whether a start script loses, delays or repeats a server's output on its way to the node's log.
//!
//! A search of that log could then miss a line or find an old one, so the launcher writes a notice into the
//! log. Apart from `tail`, only processes that listen on a TCP port are checked. Scripts also redirect the
//! output of their setup steps and of small tools, but those are not the node.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use netsplit_container::{channel::Channel, kernel, sidecars};
use netsplit_shim_protocol::node_log::{INCOMPLETE_LOG, REMINDER, REPEATING_LOG};
use nix::unistd::{Pid, getpid};

use crate::{
    relays::{self, output_descriptors},
    tails::{self, FileFollower},
};

const STALE_TAIL: &str = "`tail` follows a file that has been rotated";

const SHORTEST_PAUSE: Duration = Duration::from_millis(250);
/// The interval between inspections for as long as a `tail` runs, because its file may be rotated at any time.
const TAIL_PAUSE: Duration = Duration::from_secs(1);
/// The time to wait for a relay to appear. A relay may start after the server, and `tail -F` looks for a new
/// file only once a second.
const RELAY_WITHIN: Duration = Duration::from_millis(1_250);
/// The time for which a process is inspected after its start. A script may run other servers before it starts
/// the node, but hardly for longer than this.
const INSPECTED_FOR: Duration = Duration::from_mins(10);
const REPEAT_AFTER_BYTES: usize = 32 << 10;
/// The maximum number of relays that are followed, in case relays feed each other in a circle.
const MAX_RELAYS: usize = 8;

/// Inspects a process and its children repeatedly after it has started, until it finds that lines are lost.
pub(crate) struct RedirectionCheck {
    started_at: Instant,
    lost_since: Option<Instant>,
    /// The repetitions of all notices so far.
    reminders: String,
    bytes_since_notice: usize,
    pub has_found_tail: bool,
    /// The time of the next inspection, or `None` once the check is over.
    pub due_at: Option<Instant>,
}

impl RedirectionCheck {
    pub fn new(now: Instant) -> Self {
        Self {
            started_at: now,
            lost_since: None,
            reminders: String::new(),
            bytes_since_notice: 0,
            has_found_tail: false,
            due_at: Some(now + SHORTEST_PAUSE),
        }
    }

    /// Runs an inspection if one is due, and returns a notice if it finds something new. `captured` lists the
    /// pipes that the launcher reads.
    pub fn run(&mut self, now: Instant, pid: Pid, captured: &[Channel]) -> Option<String> {
        self.due_at.take_if(|due_at| *due_at <= now)?;
        // An inspection may read all of `/proc`, so the interval grows with the age of the process.
        let age = now.duration_since(self.started_at);
        self.due_at = (age < INSPECTED_FOR).then(|| now + SHORTEST_PAUSE.max(age / 8));
        let family = kernel::family_of(pid);
        let followers: Vec<_> = family.iter().copied().filter_map(FileFollower::of).collect();
        if !followers.is_empty() {
            self.due_at = Some(now + TAIL_PAUSE);
            if !std::mem::replace(&mut self.has_found_tail, true) {
                tails::leave_marker();
                return Some(self.notice(&format!("{REPEATING_LOG}the output passes through `tail`")));
            }
        }
        let is_stale = followers.iter().any(|follower| follower.is_stale);
        let Some(loss) = lost_output(family, captured).or_else(|| is_stale.then(|| STALE_TAIL.to_owned()))
        else {
            self.lost_since = None;
            return None;
        };
        if now < *self.lost_since.get_or_insert(now) + RELAY_WITHIN {
            self.due_at = Some(now + SHORTEST_PAUSE);
            return None;
        }
        self.due_at = None;
        Some(self.notice(&format!("{INCOMPLETE_LOG}{loss}")))
    }

    fn notice(&mut self, text: &str) -> String {
        self.reminders.extend([text, REMINDER, "\n"]);
        format!("{text}\n")
    }

    /// Returns the notice again from time to time, because a long log is rotated and a run reads only its
    /// beginning. Call this with all output.
    pub fn repeat_after(&mut self, output: &[u8]) -> Option<&str> {
        let notice = Some(self.reminders.as_str()).filter(|text| !text.is_empty())?;
        self.bytes_since_notice += output.len();
        let is_due = self.bytes_since_notice >= REPEAT_AFTER_BYTES && output.ends_with(b"\n");
        is_due.then(|| {
            self.bytes_since_notice = 0;
            notice
        })
    }
}

/// Describes the worst flaw in the outputs of the servers among these processes.
fn lost_output(family: Vec<Pid>, captured: &[Channel]) -> Option<String> {
    let mut redirected = family;
    redirected
        .retain(|process| !output_descriptors(*process).iter().all(|output| is_among(output, captured)));
    if redirected.is_empty() {
        return None;
    }
    let sockets = kernel::listening_sockets();
    // The relay may be a sidecar.
    let processes = [kernel::family_of(getpid()), sidecars::processes()].concat();
    let servers = redirected.into_iter().filter(|process| relays::has_socket(*process, &sockets));
    let flaws = servers.flat_map(|server| {
        output_descriptors(server).map(|output| Some((flaw_of(&output, captured, &processes)?, server)))
    });
    let (flaw, server) = flaws.flatten().min()?;
    let output = format!("the output of `{}`", kernel::name_of_running(server)?);
    Some(match flaw {
        Flaw::EndsIn(file) => format!("{output} goes to {}", file.display()),
        Flaw::Filtered(relay) => format!("{output} passes through {relay}, which may buffer lines"),
    })
}

fn is_among(descriptor: &Path, channels: &[Channel]) -> bool {
    Channel::of(descriptor).is_some_and(|channel| channels.contains(&channel))
}

/// What is wrong with the path that an output takes. The worst flaw comes first.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum Flaw {
    /// The output ends in this file or device.
    EndsIn(PathBuf),
    /// The output passes through this program. Most filters buffer their output unless it is a terminal.
    Filtered(String),
}

/// Follows an output through its relays, which are among `processes`.
fn flaw_of(descriptor: &Path, captured: &[Channel], processes: &[Pid]) -> Option<Flaw> {
    let mut descriptor = descriptor.to_owned();
    for _ in 0..MAX_RELAYS {
        if is_among(&descriptor, captured) {
            break;
        }
        let target = fs::read_link(&descriptor).ok()?;
        let Some(channel) = Channel::of(&descriptor) else { return Some(Flaw::EndsIn(target)) };
        // A subshell shares its input with its child, which does the reading and comes later in the list.
        let readers = processes.iter().rev().filter(|process| relays::reads(**process, channel));
        let mut readers = readers.filter_map(|reader| Some((*reader, kernel::name_of_running(*reader)?)));
        let Some((relay, name)) = readers.find(|(_, name)| !channel.is_file || name == "tail") else {
            let unknown = || Flaw::Filtered("another process".to_owned());
            return Some(if channel.is_file { Flaw::EndsIn(target) } else { unknown() });
        };
        match name.as_str() {
            "cat" | "tee" => {}
            "tail" if channel.is_file => {}
            "sed" if has_argument(relay, &["-u", "--unbuffered"]) => {}
            "grep" if has_argument(relay, &["--line-buffered"]) => {}
            _ => return Some(Flaw::Filtered(format!("`{name}`"))),
        }
        [descriptor, _] = output_descriptors(relay);
    }
    None
}

fn has_argument(pid: Pid, wanted: &[&str]) -> bool {
    let arguments = kernel::read_lossy(format!("/proc/{pid}/cmdline")).unwrap_or_default();
    arguments.split('\0').any(|argument| wanted.contains(&argument))
}

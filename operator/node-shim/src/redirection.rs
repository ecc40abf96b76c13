//! Finds out whether a start script has sent a server's output somewhere other than the node's log.
//!
//! A search of that log could then miss any line, so the launcher writes a notice into it. Only processes that listen on a TCP
//! port count. Scripts redirect the output of their setup steps and of small tools, and those are not the node.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use nix::unistd::Pid;

use crate::{
    kernel,
    relays::{self, Channel, Readers, output_descriptors},
};

/// The beginning of the notice, as it stands in the node's log.
pub const NOTICE: &str = "netsplit: this log is incomplete: ";

const SHORTEST_PAUSE: Duration = Duration::from_millis(250);
/// A relay may start after the server, and `tail -F` looks for a new file only once a second.
const RELAY_WITHIN: Duration = Duration::from_millis(1_250);
/// A process that has not listened for so long is taken to be no server.
const LISTENS_WITHIN: Duration = Duration::from_mins(10);
/// Relays that feed each other in a circle must not be followed for ever.
const MAX_RELAYS: usize = 8;

/// Inspects one start of a process, until it or one of its children listens.
pub(crate) struct RedirectionCheck {
    started_at: Instant,
    lost_since: Option<Instant>,
    /// `None` once the check is over.
    pub due_at: Option<Instant>,
}

impl RedirectionCheck {
    pub fn new(now: Instant) -> Self {
        Self { started_at: now, lost_since: None, due_at: Some(now + SHORTEST_PAUSE) }
    }

    /// Returns the notice, at most once. `captured` is the pipe from which the launcher reads the output of `pid`.
    pub fn run(&mut self, now: Instant, pid: Pid, captured: Option<Channel>) -> Option<String> {
        self.due_at.take_if(|due_at| *due_at <= now)?;
        let family = kernel::family_of(pid);
        let sockets = kernel::listening_sockets();
        let servers: Vec<Pid> =
            family.iter().copied().filter(|process| relays::has_socket(*process, &sockets)).collect();
        if servers.is_empty() {
            // Each inspection may read all of `/proc`, so they become rarer.
            let age = now.duration_since(self.started_at);
            self.due_at = (age < LISTENS_WITHIN).then(|| now + SHORTEST_PAUSE.max(age / 16));
            return None;
        }
        let readers = Readers::among(&family);
        let notice = servers.into_iter().find_map(|server| {
            let outputs = output_descriptors(server);
            let end = outputs.iter().find_map(|output| dead_end(output, captured, &readers))?;
            let name = kernel::name_of_running(server)?;
            Some(format!("{NOTICE}output of `{name}` goes to {end}"))
        })?;
        if now < *self.lost_since.get_or_insert(now) + RELAY_WITHIN {
            self.due_at = Some(now + SHORTEST_PAUSE);
            return None;
        }
        Some(notice)
    }
}

/// Returns the file or device at which this output ends, unless it reaches the launcher. The reader of a pipe or socket that is
/// no known relay is taken to pass the output on.
fn dead_end(descriptor: &Path, captured: Option<Channel>, readers: &Readers) -> Option<String> {
    let mut descriptor = descriptor.to_owned();
    for _ in 0..MAX_RELAYS {
        let channel = Channel::of(&descriptor);
        if channel.is_some() && channel == captured {
            return None;
        }
        if let Some(relay) = channel.and_then(|channel| readers.of(channel)) {
            [descriptor, _] = output_descriptors(relay);
        } else {
            let target = fs::read_link(&descriptor).ok()?;
            let is_lost = channel.is_some_and(|channel| channel.is_file) || target == Path::new("/dev/null");
            return is_lost.then(|| target.display().to_string());
        }
    }
    None
}

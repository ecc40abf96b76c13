//! The processes that relay the output of others, such as the `tee` of `node | tee log`, or a `tail -F` of
//! the file that the node writes to. They carry the node's last lines, so they must outlive it in a shutdown.

use std::{
    fs,
    os::{
        fd::AsFd as _,
        unix::fs::{FileTypeExt as _, MetadataExt as _, OpenOptionsExt as _},
    },
    path::PathBuf,
    time::{Duration, Instant},
};

use netsplit_container::{channel::Channel, kernel};
use netsplit_shim_protocol::launch;
use nix::{
    libc::O_NONBLOCK,
    poll::{PollFd, PollFlags, PollTimeout, poll},
    unistd::Pid,
};

/// The time without output after which a reader whose writers are gone gets SIGTERM. Most readers exit by
/// themselves at the end of their input.
const DRAIN: Duration = Duration::from_secs(1);
// A reader that is still running after its overtime must have had more to relay.
const _: () = assert!(DRAIN.as_millis() < launch::RELAY_OVERTIME.as_millis());

struct Reader {
    pid: Pid,
    /// The path of the reader's input under `/proc`.
    descriptor: PathBuf,
    input: Channel,
    writers: Vec<Pid>,
    /// The time at which the reader's last writer was found to be gone.
    drains_since: Option<Instant>,
}

impl Reader {
    /// Returns whether the reader's input is a pipe with unread data. On a busy host, a reader may be silent
    /// for a long time before it continues to read.
    fn is_behind(&self) -> bool {
        if self.input.is_file {
            return false;
        }
        let Ok(input) = fs::File::options().read(true).custom_flags(O_NONBLOCK).open(&self.descriptor) else {
            return false;
        };
        let mut fds = [PollFd::new(input.as_fd(), PollFlags::POLLIN)];
        poll(&mut fds, PollTimeout::ZERO).is_ok()
            && fds[0].revents().is_some_and(|events| events.contains(PollFlags::POLLIN))
    }
}

/// The processes that read the standard output or error of another one, and have not received SIGTERM yet.
#[derive(Default)]
pub(crate) struct Readers(Vec<Reader>);

/// Returns the paths under `/proc` of a process's standard output and standard error.
pub(crate) fn output_descriptors(pid: Pid) -> [PathBuf; 2] {
    [1, 2].map(|number| PathBuf::from(format!("/proc/{pid}/fd/{number}")))
}

fn outputs(pid: Pid) -> Vec<Channel> {
    output_descriptors(pid).into_iter().filter_map(Channel::of).collect()
}

/// Returns the descriptors of a process, each with whether it was opened for writing.
fn descriptors(pid: Pid) -> impl Iterator<Item = (PathBuf, bool)> {
    let entries = fs::read_dir(format!("/proc/{pid}/fd")).into_iter().flatten().flatten();
    // The mode of the symbolic link shows how the file was opened.
    entries.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?.mode() & 0o200 != 0)))
}

/// Returns the descriptors to which a process can write. `tee` has several.
pub(crate) fn writable(pid: Pid) -> impl Iterator<Item = PathBuf> {
    descriptors(pid).filter_map(|(path, is_writable)| is_writable.then_some(path))
}

/// Returns whether a process has one of the sockets with these inodes open.
pub(crate) fn has_socket(pid: Pid, inodes: &[u64]) -> bool {
    let mut files = descriptors(pid).filter_map(|(path, _)| fs::metadata(path).ok());
    files.any(|file| file.file_type().is_socket() && inodes.contains(&file.ino()))
}

/// Returns a process's standard input, and the named files that it has opened for reading. Its other pipes
/// are left out, because a node reads from its own helpers that way, and must not have to wait for them.
pub(crate) fn inputs(pid: Pid) -> impl Iterator<Item = (Channel, PathBuf)> {
    let is_input =
        |path: &PathBuf| path.ends_with("0") || fs::read_link(path).is_ok_and(|name| name.is_absolute());
    let read_only = descriptors(pid).filter_map(|(path, is_writable)| (!is_writable).then_some(path));
    read_only.filter(is_input).filter_map(|path| Some((Channel::of(&path)?, path)))
}

/// Returns whether the channel is one of a process's [`inputs`].
pub(crate) fn reads(pid: Pid, channel: Channel) -> bool {
    inputs(pid).any(|(input, _)| input == channel)
}

impl Readers {
    pub fn among(pids: &[Pid]) -> Self {
        let all_outputs: Vec<(Pid, Vec<Channel>)> = pids.iter().map(|pid| (*pid, outputs(*pid))).collect();
        let reader = |&pid: &Pid| {
            inputs(pid).find_map(|(input, descriptor)| {
                let writers = all_outputs.iter().filter(|(_, outputs)| outputs.contains(&input));
                let writers: Vec<Pid> = writers.map(|(writer, _)| *writer).collect();
                let is_relay = !writers.is_empty() && !writers.contains(&pid);
                is_relay.then_some(Reader { pid, descriptor, input, writers, drains_since: None })
            })
        };
        Self(pids.iter().filter_map(reader).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether any reader has input that it has not read yet.
    pub fn are_behind(&self) -> bool {
        self.0.iter().any(Reader::is_behind)
    }

    pub fn contains(&self, pid: Pid) -> bool {
        self.0.iter().any(|reader| reader.pid == pid)
    }

    /// Returns the first reader of this channel.
    fn of(&self, channel: Channel) -> Option<Pid> {
        self.0.iter().find(|reader| reader.input == channel).map(|reader| reader.pid)
    }

    /// Returns the relay that reads this pipe, and all further relays that its output passes through.
    pub fn downstream_of(&self, pipe: Channel) -> Vec<Pid> {
        let mut relays: Vec<Pid> = self.of(pipe).into_iter().collect();
        let mut followed = 0;
        while let Some(&relay) = relays.get(followed) {
            followed += 1;
            let pipes = writable(relay).filter_map(Channel::of).filter(|channel| !channel.is_file);
            for next in pipes.filter_map(|pipe| self.of(pipe)) {
                if !relays.contains(&next) {
                    relays.push(next);
                }
            }
        }
        relays
    }

    /// Forgets the readers that have exited, and removes and returns those that are due for SIGTERM.
    /// `wrote_at` is the time of the last output, since a slow relay may need a long time for the rest of its
    /// input.
    pub fn take_due(&mut self, now: Instant, wrote_at: Instant) -> Vec<Pid> {
        self.0.retain(|reader| kernel::name_of_running(reader.pid).is_some());
        for reader in &mut self.0 {
            if !reader.writers.iter().any(|writer| outputs(*writer).contains(&reader.input)) {
                reader.drains_since.get_or_insert(now);
            }
        }
        let is_due = |reader: &mut Reader| {
            reader.drains_since.is_some_and(|since| now >= since.max(wrote_at) + DRAIN) && !reader.is_behind()
        };
        self.0.extract_if(.., is_due).map(|reader| reader.pid).collect()
    }
}

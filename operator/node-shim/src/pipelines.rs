//! The later commands of a pipeline, such as the `tee` of `node | tee log`. They carry the node's last lines, so they
//! must outlive it in a shutdown.

use std::{
    fs,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use nix::unistd::Pid;

use crate::kernel;

/// A reader usually exits at the end of its input. It has this long for that, before it gets SIGTERM.
const DRAIN: Duration = Duration::from_secs(1);

struct Reader {
    pid: Pid,
    pipe: PathBuf,
    writers: Vec<Pid>,
    /// When its last writer was seen to be gone.
    drains_since: Option<Instant>,
}

/// The processes whose standard input is the output of another one, and that have not got SIGTERM yet.
#[derive(Default)]
pub(crate) struct Readers(Vec<Reader>);

/// `None` if the descriptor is no pipe, or the process has exited.
fn pipe_of(pid: Pid, descriptor: u8) -> Option<PathBuf> {
    let target = fs::read_link(format!("/proc/{pid}/fd/{descriptor}")).ok()?;
    target.to_str()?.starts_with("pipe:").then_some(target)
}

fn writes_to(pid: Pid, pipe: &Path) -> bool {
    [1, 2].into_iter().any(|descriptor| pipe_of(pid, descriptor).as_deref() == Some(pipe))
}

impl Readers {
    pub fn among(pids: &[Pid]) -> Self {
        let reader = |pid: &Pid| {
            let pipe = pipe_of(*pid, 0)?;
            let writers: Vec<Pid> =
                pids.iter().copied().filter(|other| other != pid && writes_to(*other, &pipe)).collect();
            (!writers.is_empty()).then_some(Reader { pid: *pid, pipe, writers, drains_since: None })
        };
        Self(pids.iter().filter_map(reader).collect())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn contains(&self, pid: Pid) -> bool {
        self.0.iter().any(|reader| reader.pid == pid)
    }

    /// Forgets those that have exited, and removes and returns those that are due for SIGTERM.
    pub fn take_due(&mut self, now: Instant) -> Vec<Pid> {
        self.0.retain(|reader| kernel::name_of_running(reader.pid).is_some());
        for reader in &mut self.0 {
            if !reader.writers.iter().any(|writer| writes_to(*writer, &reader.pipe)) {
                reader.drains_since.get_or_insert(now);
            }
        }
        let is_due = |reader: &mut Reader| reader.drains_since.is_some_and(|since| now >= since + DRAIN);
        self.0.extract_if(.., is_due).map(|reader| reader.pid).collect()
    }
}

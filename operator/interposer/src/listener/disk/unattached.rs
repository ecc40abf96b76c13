//! Notices processes that are not attached, so that a power loss does not take back what they have synced.

use std::{
    ffi::CStr,
    fs::{self, File},
    io::{self, ErrorKind, Read as _},
    os::fd::{AsRawFd as _, FromRawFd as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

use nix::{errno::Errno, libc};

use super::files::id_of;
use crate::{fd_path::open_path, model::FileId};

/// Detects the processes that enter the listener's container, as those of `kubectl exec` do.
///
/// Such a *visitor* may be gone within milliseconds. But to start it, the runtime opens the container's mount
/// namespace or writes to its control group, and inotify records both.
pub struct Visitors {
    events: File,
    /// The kernel keeps the watched inode only while it is open.
    namespace: File,
    was_present: bool,
}

impl Visitors {
    #[allow(unsafe_code, reason = "nix is built without inotify")]
    pub fn watch() -> io::Result<Self> {
        let namespace = open_path(Path::new("/proc/self/ns/mnt"))?;
        // SAFETY: The call takes no pointer, and returns a new descriptor, which nothing else owns.
        let events = unsafe {
            File::from_raw_fd(Errno::result(libc::inotify_init1(libc::IN_NONBLOCK | libc::IN_CLOEXEC))?)
        };
        let add = |path: &CStr, mask| {
            // SAFETY: The kernel only reads the path, which ends with a zero.
            Errno::result(unsafe { libc::inotify_add_watch(events.as_raw_fd(), path.as_ptr(), mask) })
        };
        add(c"/proc/self/ns/mnt", libc::IN_OPEN)?;
        match add(c"/sys/fs/cgroup/cgroup.procs", libc::IN_MODIFY) {
            // Version 1 of control groups has no such file.
            Ok(_) | Err(Errno::ENOENT) => Ok(Self { events, namespace, was_present: false }),
            Err(error) => Err(error.into()),
        }
    }

    /// Returns whether a visitor may have run since the previous call.
    pub fn look(&mut self) -> io::Result<bool> {
        let has_entered = match self.events.read(&mut [0; 4096]) {
            Err(error) if error.kind() == ErrorKind::WouldBlock => false,
            count => count? > 0,
        };
        let is_present = has_entered || self.has_process()?;
        Ok(std::mem::replace(&mut self.was_present, is_present) || is_present)
    }

    /// A visitor's parent is outside of the PID namespace, and process 1 adopts its orphans.
    fn has_process(&self) -> io::Result<bool> {
        let namespace = id_of(&self.namespace.metadata()?);
        let is_visitor = |pid: &u32| {
            let status = fs::read(format!("/proc/{pid}/status")).unwrap_or_default();
            String::from_utf8_lossy(&status).lines().any(|line| matches!(line, "PPid:\t0" | "PPid:\t1"))
                && fs::metadata(format!("/proc/{pid}/ns/mnt")).is_ok_and(|its| id_of(&its) == namespace)
        };
        let own = std::process::id();
        let pids = fs::read_dir("/proc")?.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok());
        // If the listener is process 1, its owner looks like an orphan.
        Ok(pids.filter(|pid: &u32| *pid != own).filter(is_visitor).count() > usize::from(own == 1))
    }
}

type Stamp = Option<(FileId, u64, SystemTime)>;

/// The state of some files at a time when no attached process could change them.
#[derive(Default)]
pub struct Snapshot(Vec<(Stamp, PathBuf)>);

impl Snapshot {
    pub fn of(paths: impl Iterator<Item = PathBuf>) -> Self {
        Self(paths.map(|path| (stamp(&path), path)).collect())
    }

    pub fn is_outdated(&self) -> bool {
        self.0.iter().any(|(before, path)| stamp(path) != *before)
    }
}

fn stamp(path: &Path) -> Stamp {
    let file = fs::symlink_metadata(path).ok()?;
    Some((id_of(&file), file.len(), file.modified().ok()?))
}

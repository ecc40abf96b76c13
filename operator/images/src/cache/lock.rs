//! Locks on files and folders, which the kernel releases when their process dies.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use nix::errno::Errno;
use nix::fcntl::{Flock, FlockArg};

use crate::Error;
use crate::error::{Context, if_exists};

pub(crate) type Lock = Flock<File>;

#[derive(Clone, Copy)]
pub(super) enum Mode {
    Shared,
    Exclusive,
    /// Returns [`Locked::Busy`] instead of waiting.
    ExclusiveOrBusy,
}

pub(super) enum Locked {
    Held(Lock),
    Busy,
    Missing,
}

/// Locks the folder that is at `path` when the call returns. The previous holder may have renamed or removed
/// the folder that was there at first.
pub(super) fn acquire(path: &Path, mode: Mode) -> Result<Locked, Error> {
    loop {
        let Some(file) = if_exists(File::open(path)).cannot("open", path)? else {
            return Ok(Locked::Missing);
        };
        let lock = match lock(file, mode) {
            Err(Errno::EWOULDBLOCK) => return Ok(Locked::Busy),
            other => other.cannot("lock", path)?,
        };
        let locked = lock.metadata().cannot("read", path)?;
        let current = if_exists(fs::metadata(path)).cannot("read", path)?;
        if current.is_some_and(|current| current.ino() == locked.ino()) {
            return Ok(Locked::Held(lock));
        }
    }
}

pub(super) fn lock(mut file: File, mode: Mode) -> Result<Lock, Errno> {
    let argument = match mode {
        Mode::Shared => FlockArg::LockShared,
        Mode::Exclusive => FlockArg::LockExclusive,
        Mode::ExclusiveOrBusy => FlockArg::LockExclusiveNonblock,
    };
    loop {
        match Flock::lock(file, argument) {
            Err((returned, Errno::EINTR)) => file = returned,
            other => return other.map_err(|(_, errno)| errno),
        }
    }
}

//! Coordinates the listeners of containers that share the node's folder.
//!
//! A listener claims each file that its processes change or sync, by locking the byte of the file `claims`
//! whose offset is the inode number. It also publishes the times of its last syncs in `NAME.synced`, because
//! a sync in one container makes the renames of another durable.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::Duration,
};

use nix::{
    errno::Errno,
    fcntl::{FcntlArg, fcntl},
    libc,
};

use super::files::{existing, id_of};
use crate::{failed_to, fd_path::open_path, listener::now, model::FileId};

/// What a sync has covered. The value is the offset of its time in the published file.
#[derive(Clone, Copy)]
pub enum Scope {
    Journal = 0,
    Everything = 8,
    /// A process that is not attached may have synced anything.
    Unknown = 16,
}

pub struct Peers {
    state: PathBuf,
    synced_path: PathBuf,
    synced: File,
    claims: File,
    /// The descriptors keep the inode numbers from being reused while they are claimed.
    claimed: BTreeMap<FileId, File>,
}

impl Peers {
    pub fn join(state: &Path, name: &str) -> io::Result<Self> {
        let open = |path: &Path| File::options().write(true).create(true).truncate(false).open(path);
        let synced_path = state.join(format!("{name}.synced"));
        let synced = open(&synced_path)?;
        synced.try_lock().map_err(failed_to(format!("take the name {name}, which must be unique")))?;
        synced.set_len(24)?;
        Ok(Self {
            state: state.into(),
            synced_path,
            synced,
            claims: open(&state.join("claims"))?,
            claimed: BTreeMap::new(),
        })
    }

    /// Returns false if another listener has claimed the file.
    pub fn claim(&mut self, id: FileId, path: &Path) -> io::Result<bool> {
        if self.claimed.contains_key(&id) {
            return Ok(true);
        }
        let file = existing(open_path(path))?;
        match self.lock(id, libc::F_WRLCK) {
            Err(Errno::EAGAIN | Errno::EACCES) => return Ok(false),
            result => result?,
        }
        if let Some(file) = file
            && id_of(&file.metadata()?) == id
        {
            self.claimed.insert(id, file);
        } else {
            // Another thread has replaced the file, so the call does not reach it.
            self.lock(id, libc::F_UNLCK)?;
        }
        Ok(true)
    }

    pub fn release(&mut self, matches: impl Fn(FileId, &File) -> bool) -> io::Result<()> {
        let released: Vec<_> = self.claimed.extract_if(.., |id, file| matches(*id, file)).collect();
        Ok(released.iter().try_for_each(|(id, _)| self.lock(*id, libc::F_UNLCK))?)
    }

    pub fn claim_count(&self) -> usize {
        self.claimed.len()
    }

    pub fn publish_sync(&self, scope: Scope) -> io::Result<()> {
        self.synced.write_all_at(&(now().as_nanos() as u64).to_ne_bytes(), scope as u64)
    }

    /// Returns the time of the latest sync by another listener.
    pub fn last_sync(&self, scope: Scope) -> io::Result<Duration> {
        let mut latest = Duration::ZERO;
        for entry in fs::read_dir(&self.state)? {
            let path = entry?.path();
            if path != self.synced_path && path.extension() == self.synced_path.extension() {
                let mut bytes = [0; 8];
                File::open(path)?.read_exact_at(&mut bytes, scope as u64)?;
                let time = Duration::from_nanos(u64::from_ne_bytes(bytes));
                // A later time was written before the machine last booted.
                if time <= now() {
                    latest = latest.max(time);
                }
            }
        }
        Ok(latest)
    }

    fn lock(&self, id: FileId, kind: i32) -> nix::Result<()> {
        let range = libc::flock {
            l_type: kind as i16,
            l_whence: libc::SEEK_SET as i16,
            l_start: id.inode as i64 & i64::MAX,
            l_len: 1,
            l_pid: 0,
        };
        fcntl(&self.claims, FcntlArg::F_OFD_SETLK(&range)).map(drop)
    }
}

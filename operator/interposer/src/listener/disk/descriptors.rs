//! Recognizes writes to sockets and pipes quickly. They are most of a busy node's writes, and a filter cannot tell them
//! from writes to files.

use std::{
    collections::{HashMap, hash_map::Entry},
    fs::File,
};

use nix::{fcntl::AtFlags, libc, sys::stat::fstatat};

use crate::{fd_path::open_path, listener::call::Call};

const MAX_THREADS: usize = 256;

/// The open folder `/proc/TID/fd` of each thread that has written lately. It saves half the time of a lookup.
#[derive(Default)]
pub struct Descriptors(HashMap<u32, File>);

impl Descriptors {
    /// Returns true only if the call is certainly such a write.
    pub fn is_write_to_stream(&mut self, call: &Call) -> bool {
        if !matches!(call.number, libc::SYS_write | libc::SYS_writev) {
            return false;
        }
        if self.0.len() == MAX_THREADS {
            self.0.clear();
        }
        let folder = match self.0.entry(call.thread) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(place) => match open_path(&call.proc("fd")) {
                Ok(folder) => place.insert(folder),
                Err(_) => return false,
            },
        };
        let kind = fstatat(folder, (call.args[0] as i32).to_string().as_str(), AtFlags::empty());
        // The folder of a thread that has exited stays empty, even if a new thread gets its id.
        let kind =
            kind.inspect_err(|_| drop(self.0.remove(&call.thread))).map(|file| file.st_mode & libc::S_IFMT);
        matches!(kind, Ok(libc::S_IFSOCK | libc::S_IFIFO))
    }
}

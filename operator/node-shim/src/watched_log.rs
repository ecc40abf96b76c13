//! A log file that is watched from the start of a shutdown. The process may empty it or replace it meanwhile.

use std::{
    fs::{self, File},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
};

use crate::{
    log_file::{LogEnd, LogOffsets},
    relays::Channel,
};

/// How much of the end of the file is remembered, to recognize that it was emptied and has grown again.
const REMEMBERED_BYTES: u64 = 256;

pub(crate) struct WatchedLog {
    pub channel: Channel,
    file: File,
    path: PathBuf,
    /// Its size and its last bytes when the shutdown began.
    earlier_size: u64,
    earlier_end: Vec<u8>,
}

impl WatchedLog {
    /// `descriptor` is a path below `/proc`. `None` unless it is a regular file that can be read.
    pub fn open(descriptor: &Path) -> Option<Self> {
        let channel = Channel::of(descriptor).filter(|channel| channel.is_file)?;
        let file = File::open(descriptor).ok()?;
        let earlier_size = file.metadata().ok()?.len();
        let earlier_end = bytes_before(&file, earlier_size).ok()?;
        Some(Self { channel, file, path: fs::read_link(descriptor).ok()?, earlier_size, earlier_end })
    }

    /// Reads the file, and the one that has taken its name if it was rotated.
    pub fn read(&self) -> io::Result<Vec<LogEnd>> {
        let is_intact = bytes_before(&self.file, self.earlier_size).is_ok_and(|end| end == self.earlier_end);
        let since = |size: u64| LogOffsets { start: 0, shutdown: Some(size) };
        let mut ends = vec![LogEnd::read(&self.file, since(if is_intact { self.earlier_size } else { 0 }))?];
        // What was written between the start of the shutdown and the emptying is lost.
        ends[0].is_cut |= !is_intact;
        if Channel::of(&self.path).is_some_and(|now| now.is_file && now != self.channel) {
            ends.push(LogEnd::read(&File::open(&self.path)?, since(0))?);
        }
        Ok(ends)
    }
}

fn bytes_before(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let count = offset.min(REMEMBERED_BYTES);
    let mut bytes = vec![0; count as usize];
    file.read_exact_at(&mut bytes, offset - count)?;
    Ok(bytes)
}

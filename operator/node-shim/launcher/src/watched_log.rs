//! A log file that is watched from the start of a shutdown. The process may empty it or replace it meanwhile.

use std::{
    fs::{self, File, Metadata},
    io,
    os::unix::fs::FileExt as _,
    path::{Path, PathBuf},
    time::SystemTime,
};

use netsplit_container::{channel::Channel, image_root::View};

use crate::log_file::LogEnd;

/// The number of bytes remembered from the end of the file, to recognize that it was emptied and has grown
/// again.
const REMEMBERED_BYTES: u64 = 256;

#[derive(Debug)]
pub(crate) struct WatchedLog {
    pub channel: Channel,
    file: File,
    /// The file's name, which the process that writes to it resolves in `view`.
    path: PathBuf,
    view: View,
    /// The offset at which the shutdown's output begins.
    shutdown_offset: u64,
    last_seen: End,
    was_emptied: bool,
}

/// The end of the file at one moment.
#[derive(Debug)]
struct End {
    size: u64,
    last_bytes: Vec<u8>,
    modified: SystemTime,
}

impl End {
    fn of(file: &File, metadata: &Metadata) -> io::Result<Self> {
        let size = metadata.len();
        Ok(Self { size, last_bytes: bytes_before(file, size)?, modified: metadata.modified()? })
    }

    /// Returns whether `last_bytes` are still at the same offset in the file. If they are, the file is
    /// assumed not to have been emptied.
    fn is_kept_in(&self, file: &File) -> bool {
        bytes_before(file, self.size).is_ok_and(|bytes| bytes == self.last_bytes)
    }
}

impl WatchedLog {
    /// Starts to watch a file. `descriptor` is the path of the file, or of a descriptor under `/proc`.
    /// Returns `None` unless it is a regular file that can be read.
    pub fn open(descriptor: &Path) -> Option<Self> {
        let metadata = fs::metadata(descriptor).ok()?;
        let channel = Channel::from_metadata(&metadata).filter(|channel| channel.is_file)?;
        let file = File::open(descriptor).ok()?;
        let path = fs::read_link(descriptor).unwrap_or_else(|_| descriptor.to_owned());
        let view = View::of(descriptor.ancestors().nth(2).unwrap_or(descriptor)).ok()?;
        let last_seen = End::of(&file, &metadata).ok()?;
        Some(Self {
            channel,
            file,
            path,
            view,
            shutdown_offset: last_seen.size,
            last_seen,
            was_emptied: false,
        })
    }

    /// Notes whether the file was emptied since the last call.
    pub fn check(&mut self) {
        // Read the new end first, so that this call or the next one notices if the file is emptied in
        // between.
        let now = self.file.metadata().and_then(|metadata| End::of(&self.file, &metadata));
        self.was_emptied |= !self.last_seen.is_kept_in(&self.file);
        match now {
            // The file is empty, so keep the earlier `last_seen`. If the modification time has changed since
            // then, `is_intact` concludes that output was written and then removed.
            Ok(End { size: 0, .. }) => {}
            Ok(now) => self.last_seen = now,
            Err(_) => self.was_emptied = true,
        }
    }

    /// Returns whether the file still has everything that was written to it since it was opened.
    fn is_intact(&self) -> io::Result<bool> {
        let now = self.file.metadata()?;
        let is_empty_again = now.len() == 0 && now.modified()? != self.last_seen.modified;
        Ok(!self.was_emptied && !is_empty_again && self.last_seen.is_kept_in(&self.file))
    }

    /// Reads the file, and the one that has taken its name if it was rotated.
    pub fn read(&self) -> io::Result<Vec<LogEnd>> {
        let is_intact = self.is_intact()?;
        let mut ends = vec![LogEnd::read(&self.file, if is_intact { self.shutdown_offset } else { 0 })?];
        // Whatever the shutdown wrote before the file was emptied is lost.
        ends[0].is_truncated |= !is_intact;
        if self.view.channel(&self.path).is_some_and(|now| now.is_file && now != self.channel) {
            ends.push(LogEnd::read(&self.view.with(&self.path, |path| File::open(path))?, 0)?);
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

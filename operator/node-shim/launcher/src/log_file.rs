//! Reads the end of a log file that a process writes to directly, to find its last lines and the panic of its
//! shutdown.

use std::{
    fs::File,
    io::{self, Read as _, Seek as _, SeekFrom},
    str::Utf8Chunk,
};

use netsplit_shim_protocol::output::Tail;

/// The maximum number of bytes read from what the process wrote before its shutdown.
const EARLIER_BYTES: u64 = 256 << 10;
/// The maximum number of bytes read from what the process wrote during its shutdown. There is little time
/// left at the end of a grace period.
const SHUTDOWN_BYTES: u64 = 16 << 20;

#[derive(Debug)]
pub(crate) struct LogEnd {
    /// The text from before the shutdown.
    pub earlier: Vec<u8>,
    pub in_shutdown: Vec<u8>,
    /// Whether the start of the shutdown's output is missing, for example because there was too much of it.
    pub is_truncated: bool,
}

impl LogEnd {
    /// `shutdown` is the size of the log when the process was asked to shut down.
    pub fn read(file: &File, shutdown: u64) -> io::Result<Self> {
        let size = file.metadata()?.len();
        // An offset beyond the end shows that the log was emptied or rotated since.
        let shutdown = if shutdown > size { 0 } else { shutdown };
        let earlier_from = shutdown.saturating_sub(EARLIER_BYTES);
        let shutdown_from = shutdown.max(size.saturating_sub(SHUTDOWN_BYTES));
        Ok(Self {
            earlier: read_between(file, earlier_from, shutdown)?,
            in_shutdown: read_between(file, shutdown_from, size)?,
            is_truncated: shutdown_from > shutdown,
        })
    }

    /// Returns whether the shutdown's output cannot be searched, for example because a relay has compressed
    /// it. About half of the bytes in compressed data are not valid UTF-8, while a log has few such bytes.
    pub fn is_binary(&self) -> bool {
        let unreadable = |chunk: Utf8Chunk<'_>| chunk.invalid().len() + chunk.valid().matches('\0').count();
        self.in_shutdown.utf8_chunks().map(unreadable).sum::<usize>() > self.in_shutdown.len() / 4
    }

    pub fn tail(&self) -> Tail {
        let mut tail = Tail::default();
        tail.push(&self.earlier);
        tail.begin_shutdown();
        tail.push(&self.in_shutdown);
        tail
    }
}

fn read_between(mut file: &File, from: u64, to: u64) -> io::Result<Vec<u8>> {
    file.seek(SeekFrom::Start(from))?;
    let mut bytes = Vec::new();
    file.take(to.saturating_sub(from)).read_to_end(&mut bytes)?;
    Ok(bytes)
}

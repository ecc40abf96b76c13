//! Keeps the end of a script's output.

use std::collections::VecDeque;

use parking_lot::Mutex;

use crate::{CpuWait, ScriptSink};

/// The end of a script's output. As a [`ScriptSink`], it never lets the script overrun its deadline.
#[derive(Debug, Default)]
pub struct ScriptTail(Mutex<Written>);

#[derive(Debug, Default)]
struct Written {
    end: VecDeque<u8>,
    /// The number of bytes that were dropped before `end`.
    dropped: u64,
}

impl ScriptTail {
    pub const MAX_BYTES: usize = 16 << 10;

    /// Returns the number of bytes that are left out, and at most `max_bytes` that follow them.
    pub fn last(&self, max_bytes: usize) -> (u64, Vec<u8>) {
        let Written { end, dropped } = &*self.0.lock();
        let excess = end.len().saturating_sub(max_bytes);
        (dropped.saturating_add(excess as u64), end.range(excess..).copied().collect())
    }

    /// Replaces the output by what [`Self::last`] has returned in another process.
    pub fn replace(&self, dropped: u64, end: &[u8]) {
        let mut written = Written { end: VecDeque::new(), dropped };
        written.push(end);
        *self.0.lock() = written;
    }

    /// Returns the last `max_bytes` as text, which says how much is left out.
    pub fn text(&self, max_bytes: usize) -> String {
        let (dropped, end) = self.last(max_bytes);
        let end = String::from_utf8_lossy(&end);
        if dropped == 0 { end.into_owned() } else { format!("({dropped} earlier bytes are left out)\n{end}") }
    }
}

impl Written {
    fn push(&mut self, bytes: &[u8]) {
        self.end.extend(bytes);
        let excess = self.end.len().saturating_sub(ScriptTail::MAX_BYTES);
        self.end.drain(..excess);
        self.dropped = self.dropped.saturating_add(excess as u64);
    }
}

impl ScriptSink for ScriptTail {
    fn started(&self) {}

    fn wrote(&self, bytes: &[u8]) {
        self.0.lock().push(bytes);
    }

    fn may_overrun(&self) -> bool {
        false
    }

    fn overruns(&self, _: CpuWait) {}
}

//! The clock that provides all timestamps of a testnet.

use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

thread_local! {
    /// The instant at which this thread's virtual time was zero.
    static ZERO: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Returns the system's wall clock time in Unix milliseconds, or 0 if it is before 1970. The nodes' own
/// timestamps come from the wall clock, too.
pub fn now_ms() -> u64 {
    let wall = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    ZERO.get().map_or_else(wall, |zero| zero.elapsed()).as_millis() as u64
}

/// Switches this thread to virtual time, for a simulation on a paused single-threaded runtime. After this
/// call, [`now_ms`] counts that runtime's time from zero, and observers do not measure the host.
pub fn use_virtual_time() {
    ZERO.set(Some(Instant::now()));
}

pub(crate) fn is_virtual() -> bool {
    ZERO.get().is_some()
}

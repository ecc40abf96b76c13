//! The clock of all times of a testnet.

use std::cell::Cell;
use std::time::{SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

thread_local! {
    /// When this thread's virtual time was zero.
    static ZERO: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// Unix milliseconds by the system's wall clock, which the nodes' own times follow, too; 0 if that is before
/// 1970.
pub fn now_ms() -> u64 {
    let wall = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    ZERO.get().map_or_else(wall, |zero| zero.elapsed()).as_millis() as u64
}

/// For a simulation on a paused runtime of one thread: from now on [`now_ms`] counts that runtime's time from
/// zero, and observers do not measure the host.
pub fn use_virtual_time() {
    ZERO.set(Some(Instant::now()));
}

pub(crate) fn is_virtual() -> bool {
    ZERO.get().is_some()
}

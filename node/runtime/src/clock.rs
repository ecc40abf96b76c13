//! The wall clock as a value that is passed around, so that a test can shift it.

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

/// A function that returns the Unix time in milliseconds.
pub type Clock = Arc<dyn Fn() -> u64 + Send + Sync>;

/// Returns the machine's clock. A time before 1970 is reported as 0.
pub fn system_clock() -> Clock {
    Arc::new(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
    })
}

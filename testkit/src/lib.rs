//! What tests of several crates share: waiting for a condition with a deadline, never for a fixed time; the
//! check of generated documents; damaged inputs for decoders; the notice of a skipped test.

pub mod decoders;
mod generated;

use std::time::{Duration, Instant};

pub use generated::assert_generated;

/// Shortest and longest pause between two checks. In between it is four times what a check takes: a check may
/// start a program, and would slow down scenarios that run side by side.
const POLL: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

const POLL_ASYNC: Duration = Duration::from_millis(5);

/// Says that the test returns without having proven anything. The summary of `make test` reads this line
/// (scripts/results.py), since the test runner knows only whether a test has returned.
pub fn skipped(why: &str) {
    eprintln!("\nSKIPPED: {why}");
}

/// Waits until `condition` holds. Panics with `what` at the deadline.
pub fn until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    until_some(what, limit, || condition().then_some(()));
}

/// Waits for a value. Panics with `what` at the deadline.
pub fn until_some<T>(what: &str, limit: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let looked = Instant::now();
        if let Some(found) = look() {
            return found;
        }
        assert!(began.elapsed() < limit, "not within {} s: {what}", limit.as_secs_f64());
        std::thread::sleep((4 * looked.elapsed()).clamp(POLL.0, POLL.1));
    }
}

/// [`until`] for async tests. The condition must be cheap: it is checked every few milliseconds.
pub async fn until_async(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < limit, "not within {} s: {what}", limit.as_secs_f64());
        tokio::time::sleep(POLL_ASYNC).await;
    }
}

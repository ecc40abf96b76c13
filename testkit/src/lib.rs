//! Helpers that the tests of several crates share. They wait for a condition with a deadline (never for a
//! fixed time), check generated documents, fuzz decoders, and report skipped tests.

pub mod decoders;
mod generated;

use std::time::{Duration, Instant};

pub use generated::assert_generated;

/// The shortest and the longest pause between two checks. Within these bounds, the pause is four times as
/// long as the check took, because a check may start a program, and would otherwise slow down the scenarios
/// that run in parallel.
const POLL: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(500));

const POLL_ASYNC: Duration = Duration::from_millis(5);

/// Reports that the test is skipped. The test runner only knows that the test returned, so the summary of
/// `make test` (scripts/results.py) looks for this line.
pub fn skipped(why: &str) {
    eprintln!("\nSKIPPED: {why}");
}

/// Waits until `condition` is true. Panics with `what` at the deadline.
pub fn until(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    until_some(what, limit, || condition().then_some(()));
}

/// Waits until `look` returns a value. Panics with `what` at the deadline.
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

/// Works like [`until`], for async tests. The condition must be cheap, because it is checked every few
/// milliseconds.
pub async fn until_async(what: &str, limit: Duration, mut condition: impl FnMut() -> bool) {
    let began = Instant::now();
    while !condition() {
        assert!(began.elapsed() < limit, "not within {} s: {what}", limit.as_secs_f64());
        tokio::time::sleep(POLL_ASYNC).await;
    }
}

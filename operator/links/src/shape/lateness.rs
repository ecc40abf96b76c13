//! Tracks how late the shaping thread released a link's latest probes. This is the delay that a busy machine
//! adds to the configured one.
//!
//! The nodes' packets wait for the same thread, so they are just as late.

use std::collections::VecDeque;

use super::samples::{keep, quartile};

/// The lateness of each of the latest probes, in nanoseconds. The window is the same as for the link's
/// latency.
#[derive(Debug, Default)]
pub(super) struct Lateness(VecDeque<i64>);

impl Lateness {
    pub(super) fn record(&mut self, late: u64) {
        keep(&mut self.0, late as i64);
    }

    /// Returns the part of the link's measured latency that is due to lateness, in microseconds. Both values
    /// are lower quartiles, and the link's own latency is the same for every probe.
    pub(super) fn late_us(&self) -> i64 {
        quartile(1, self.0.iter().copied()).unwrap_or_default() / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shape::samples::WINDOW;

    #[test]
    fn it_is_the_lower_quartile_of_the_last_probes() {
        let mut lateness = Lateness::default();
        assert_eq!(lateness.late_us(), 0);
        for late_us in [9_000; 40].into_iter().chain(0..WINDOW as u64) {
            lateness.record(late_us * 1_000);
        }
        assert_eq!(lateness.late_us(), WINDOW as i64 / 4);
    }
}

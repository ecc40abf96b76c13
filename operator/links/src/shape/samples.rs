//! Computes the latency and the jitter of a link from its latest probes.
//!
//! To get the latency from only a few probes, each probe's jitter is derived from its number and subtracted.
//! This relies on the configured jitter. The real jitter is measured separately, as the spread of the probes
//! without that subtraction.

use std::collections::VecDeque;

/// The number of a link's latest probes that are used.
pub(crate) const WINDOW: usize = 33;
/// The minimum number of probes from which a spread is computed.
const ENOUGH_TO_SPREAD: usize = 25;

/// The measurement of one probe. Times are in nanoseconds.
#[derive(Debug, Clone, Copy)]
struct Sample {
    number: u64,
    took: i64,
    jitter: i64,
}

/// The latest probes of one link, without reordered ones.
#[derive(Debug, Default)]
pub(crate) struct Samples(VecDeque<Sample>);

impl Samples {
    /// Records that a probe took this long, `jitter` included.
    pub(crate) fn record(&mut self, number: u64, took: i64, jitter: i64) {
        keep(&mut self.0, Sample { number, took, jitter });
    }

    /// Records that a copy of a probe took this long. The longer of the two times counts.
    pub(crate) fn record_copy(&mut self, number: u64, took: i64) {
        if let Some(sample) = self.0.iter_mut().rev().find(|sample| sample.number == number) {
            sample.took = sample.took.max(took);
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns the latency without jitter, in microseconds. It uses the lower quartile, because a busy
    /// machine can only make packets later.
    pub(crate) fn latency_us(&self) -> Option<i64> {
        quartile(1, self.0.iter().map(|sample| sample.took - sample.jitter)).map(|time| time / 1_000)
    }

    /// Returns the median deviation of the probes from their median, in microseconds. For a uniform jitter,
    /// this is half of the jitter.
    pub(crate) fn spread_us(&self) -> Option<i64> {
        if self.0.len() < ENOUGH_TO_SPREAD {
            return None;
        }
        let middle = quartile(2, self.0.iter().map(|sample| sample.took))?;
        quartile(2, self.0.iter().map(|sample| (sample.took - middle).abs())).map(|time| time / 1_000)
    }
}

/// Adds a value to the window, and drops the oldest one when it is full.
pub(super) fn keep<T>(window: &mut VecDeque<T>, of_probe: T) {
    if window.len() == WINDOW {
        window.pop_front();
    }
    window.reserve_exact(WINDOW - window.len());
    window.push_back(of_probe);
}

/// Returns the quartile with this number. The second quartile is the median.
pub(super) fn quartile(number: usize, times: impl Iterator<Item = i64>) -> Option<i64> {
    let mut times: Vec<i64> = times.collect();
    times.sort_unstable();
    times.get(times.len() * number / 4).copied()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::shape::{Purpose, Stream};

    const LATENCY: i64 = 20_000_000;

    /// Returns the samples of a link whose real jitter may differ from the configured one.
    fn samples(jitter_ms: u64, configured_ms: u64) -> Samples {
        let mut samples = Samples::default();
        let jitter =
            |number, ms| Stream::new(1, 1).jitter(Purpose::ProbeJitter, number, Duration::from_millis(ms));
        for number in 0..40 {
            samples.record(number, LATENCY + jitter(number, jitter_ms), jitter(number, configured_ms));
        }
        samples
    }

    #[test]
    fn the_spread_is_half_of_the_real_jitter() {
        for configured in [0, 10] {
            let spread = samples(10, configured).spread_us().unwrap();
            assert!((3_000..7_000).contains(&spread), "{spread} us, configured {configured} ms");
            assert_eq!(samples(0, configured).spread_us(), Some(0));
        }
        assert_eq!(samples(10, 10).latency_us(), Some(20_000));
    }

    #[test]
    fn delays_of_a_busy_machine_do_not_change_the_latency() {
        let mut samples = Samples::default();
        for number in 0..30 {
            samples.record(number, LATENCY + if number % 3 == 0 { 0 } else { 4_000_000 }, 0);
        }
        assert_eq!(samples.latency_us(), Some(20_000));
    }

    #[test]
    fn only_the_last_ones_count_and_few_have_no_spread() {
        let mut samples = samples(0, 0);
        assert_eq!(samples.len(), WINDOW);
        samples.0.truncate(ENOUGH_TO_SPREAD);
        assert_eq!(samples.spread_us(), Some(0));
        samples.0.pop_back();
        assert_eq!((samples.spread_us(), samples.latency_us()), (None, Some(20_000)));
        assert_eq!(Samples::default().latency_us(), None);
    }

    #[test]
    fn of_a_probe_and_its_copy_the_longer_time_counts() {
        let mut samples = Samples::default();
        samples.record(7, 5_000, 0);
        samples.record_copy(7, 20_000);
        samples.record_copy(7, 10_000);
        samples.record_copy(8, 90_000);
        assert_eq!((samples.len(), samples.latency_us()), (1, Some(20)));
    }
}

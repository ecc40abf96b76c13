//! A histogram of latencies.

use std::{collections::BTreeMap, ops::RangeBounds};

use serde::{Deserialize, Serialize};

/// The ratio between two neighbouring buckets of a [`LatencyHistogram`], which determines its largest
/// relative error.
const WIDTH: f64 = 1.02;

/// A histogram of latencies, of bounded size.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencyHistogram {
    counts: BTreeMap<u16, u64>,
}

fn bucket(latency_us: u64) -> u16 {
    (latency_us.max(1) as f64).log(WIDTH).ceil() as u16
}

impl LatencyHistogram {
    pub fn record(&mut self, latency_us: u64, count: u64) {
        *self.counts.entry(bucket(latency_us)).or_default() += count;
    }

    /// Returns the number of recorded latencies.
    pub fn total(&self) -> u64 {
        self.counts.values().sum()
    }

    pub(crate) fn add(&mut self, other: &Self) {
        for (bucket, count) in &other.counts {
            *self.counts.entry(*bucket).or_default() += count;
        }
    }

    /// Returns a copy without the latencies below `least_ms`.
    #[must_use]
    pub fn at_least_ms(&self, least_ms: u64) -> Self {
        self.within(bucket(least_ms * 1_000)..)
    }

    /// Returns the latencies that [`Self::at_least_ms`] leaves out.
    pub(crate) fn below_ms(&self, least_ms: u64) -> Self {
        self.within(..bucket(least_ms * 1_000))
    }

    /// Returns a copy without the latencies above `most_ms`.
    pub(crate) fn at_most_ms(&self, most_ms: u64) -> Self {
        self.within(..=bucket(most_ms * 1_000))
    }

    /// Returns the latencies that [`Self::at_most_ms`] leaves out.
    pub(crate) fn above_ms(&self, most_ms: u64) -> Self {
        self.within(bucket(most_ms * 1_000) + 1..)
    }

    fn within(&self, buckets: impl RangeBounds<u16>) -> Self {
        Self { counts: self.counts.range(buckets).map(|(bucket, count)| (*bucket, *count)).collect() }
    }

    /// Returns what was added since `before`, or `None` if `before` is not an earlier state of this
    /// histogram.
    pub(crate) fn since(&self, before: &Self) -> Option<Self> {
        let mut counts = self.counts.clone();
        for (bucket, count) in &before.counts {
            let left = counts.get_mut(bucket)?;
            *left = left.checked_sub(*count)?;
        }
        counts.retain(|_, count| *count > 0);
        Some(Self { counts })
    }

    /// Returns a copy without the latencies of `other`, as far as it has them.
    pub(crate) fn without(&self, other: &Self) -> Self {
        let left = |(bucket, count): (&u16, &u64)| {
            Some((*bucket, count.checked_sub(other.counts.get(bucket).copied().unwrap_or(0))?))
        };
        Self { counts: self.counts.iter().filter_map(left).collect() }
    }

    /// Returns the quantile at `share` (0 to 1) in microseconds, assuming `slower` additional latencies above
    /// all recorded ones. Returns `None` if the quantile is one of those, or if there is no latency.
    pub(crate) fn quantile_us(&self, share: f64, slower: u64) -> Option<u64> {
        let wanted = ((self.total() + slower) as f64 * share).ceil().max(1.0) as u64;
        let mut passed = 0;
        let (bucket, _) = self.counts.iter().find(|(_, count)| {
            passed += **count;
            passed >= wanted
        })?;
        Some(WIDTH.powi(i32::from(*bucket)).round() as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_exact_within_the_width_of_a_bucket() {
        let mut spread = LatencyHistogram::default();
        for ms in 1..=1_000 {
            spread.record(ms * 1_000, 1);
        }
        for (share, ms) in [(0.5, 500.0), (0.9, 900.0), (0.99, 990.0), (1.0, 1_000.0)] {
            let found = spread.quantile_us(share, 0).unwrap() as f64 / 1_000.0;
            assert!(found >= ms && found <= ms * WIDTH * WIDTH, "{share}: {found}");
        }
        assert_eq!(LatencyHistogram::default().quantile_us(0.5, 0), None);
    }
}

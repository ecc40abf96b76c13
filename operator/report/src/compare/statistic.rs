//! Estimates how much a figure has changed, with a confidence interval. This module does no I/O.
//!
//! Each new value is divided by each old one. The median of these ratios is the change (the Hodges-Lehmann
//! estimator). The Mann-Whitney test determines how many ratios to drop at each end to get an interval. The
//! method assumes that the runs are independent. It assumes nothing about the shape of their distribution,
//! because recovery times have several peaks.

use serde::Serialize;

use crate::figures::median;

/// The minimum number of runs on each side. Three runs against three are the fewest that reach the error rate
/// [`ONE_IN`].
pub const LEAST_RUNS: usize = 3;
/// The true change lies above the interval in at most one of this many comparisons, and equally rarely below
/// it.
const ONE_IN: i128 = 20;
/// The error rate [`ONE_IN`] as a quantile of the normal distribution.
const DEVIATIONS: f64 = 1.645;
/// Up to this total number of runs, the orderings are counted exactly in 128 bits. Above it, the normal
/// approximation is as good.
const MOST_COUNTED: usize = 120;

/// A change as a fraction of the old figure, so 0.1 means 10% more. If the old figure was 0, the change is
/// infinite, which is null in JSON.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Change {
    pub estimate: f64,
    /// The confidence interval, which is absent if there are too few runs.
    pub interval: Option<Interval>,
}

/// An interval that contains the true change in at least nine out of ten comparisons.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub struct Interval {
    pub low: f64,
    pub high: f64,
}

/// Estimates the change from `old` to `new`. Neither slice may be empty, and no value may be negative.
pub fn change(old: &[f64], new: &[f64]) -> Change {
    let ratio = |old: f64, new: f64| if old > 0.0 || new > 0.0 { new / old } else { 1.0 };
    let mut ratios: Vec<f64> = old.iter().flat_map(|old| new.iter().map(|new| ratio(*old, *new))).collect();
    ratios.sort_by(f64::total_cmp);
    let interval = (old.len().min(new.len()) >= LEAST_RUNS).then(|| {
        let dropped = dropped(old.len(), new.len());
        Interval { low: ratios[dropped] - 1.0, high: ratios[ratios.len() - 1 - dropped] - 1.0 }
    });
    Change { estimate: median(&ratios) - 1.0, interval }
}

/// Returns the number of ratios to drop at each end, which is the critical value of the Mann-Whitney test.
///
/// Consider the number of pairs whose new value is below the old one. The critical value is the largest `k`
/// such that, if nothing has changed, this number is at most `k` in at most one of [`ONE_IN`] comparisons.
fn dropped(old: usize, new: usize) -> usize {
    if old + new > MOST_COUNTED { dropped_by_estimate(old, new) } else { dropped_by_count(old, new) }
}

fn dropped_by_estimate(old: usize, new: usize) -> usize {
    let pairs = (old * new) as f64;
    let deviation = (pairs * (old + new + 1) as f64 / 12.0).sqrt();
    (pairs / 2.0 - DEVIATIONS * deviation - 0.5).floor() as usize
}

fn dropped_by_count(old: usize, new: usize) -> usize {
    // For each number of such pairs, count the orderings of all values that have it. These counts are the
    // coefficients of a Gaussian binomial.
    let mut orders = vec![0i128; old * new + 1];
    orders[0] = 1;
    for step in 1..=old {
        for pairs in (new + step..orders.len()).rev() {
            orders[pairs] -= orders[pairs - new - step];
        }
        for pairs in step..orders.len() {
            orders[pairs] += orders[pairs - step];
        }
    }
    let all: i128 = orders.iter().sum();
    let mut up_to_here = 0;
    let rare = orders.iter().take_while(|count| {
        up_to_here += **count;
        up_to_here * ONE_IN <= all
    });
    rare.count().saturating_sub(1)
}

#[cfg(test)]
mod tests {
    use proptest::{collection::vec, prelude::*};

    use super::*;

    #[test]
    fn the_critical_values_are_those_of_the_published_tables() {
        for (old, new, critical) in [(3, 3, 0), (4, 4, 1), (5, 5, 4), (3, 10, 4), (10, 10, 27), (20, 20, 138)]
        {
            assert_eq!([dropped(old, new), dropped(new, old)], [critical; 2], "{old} and {new}");
        }
        for (old, new) in [(60, 60), (3, 117), (20, 100)] {
            assert!(
                dropped_by_count(old, new).abs_diff(dropped_by_estimate(old, new)) <= 2,
                "{old} and {new}"
            );
        }
    }

    /// Generates values that include ties and zeros.
    fn value() -> impl Strategy<Value = f64> {
        prop_oneof![(0u8..4).prop_map(f64::from), 0.001..1e9]
    }

    proptest! {
        /// Every split of one distribution's runs into old and new is equally likely, so this test is exact.
        #[test]
        fn one_distribution_is_rarely_called_changed(all in vec(value(), 6..=11), count in 3usize..=8) {
            let count = count.min(all.len() - LEAST_RUNS);
            let ways = (0u32..1 << all.len()).filter(|way| way.count_ones() as usize == count);
            let side = |way: u32| -> Vec<f64> {
                (0..all.len()).filter(|place| way >> place & 1 == 1).map(|place| all[place]).collect()
            };
            let intervals: Vec<Interval> = ways.map(|way| change(&side(way), &side(!way)).interval.unwrap()).collect();
            let more = intervals.iter().filter(|interval| interval.low > 0.0).count();
            let less = intervals.iter().filter(|interval| interval.high < 0.0).count();
            prop_assert!(more.max(less) * 20 <= intervals.len(), "{more} and {less} of {}", intervals.len());
        }

        #[test]
        fn a_shift_beyond_the_noise_is_always_found(
            old in vec(100.0..150.0f64, 3..70),
            noise in vec(100.0..150.0f64, 3..70),
            factor in 2.0..50.0f64,
        ) {
            let new: Vec<f64> = noise.iter().map(|value| value * factor).collect();
            let found = change(&old, &new);
            let interval = found.interval.unwrap();
            prop_assert!(interval.low > 0.3 && interval.low <= found.estimate && found.estimate <= interval.high);
            prop_assert!(change(&new, &old).interval.unwrap().high < -0.24);
        }

        #[test]
        fn two_runs_tell_nothing(few in vec(value(), 1..LEAST_RUNS), many in vec(value(), 1..40)) {
            prop_assert_eq!(change(&few, &many).interval, None);
            prop_assert_eq!(change(&many, &few).interval, None);
            prop_assert!(!change(&few, &many).estimate.is_nan());
        }
    }
}

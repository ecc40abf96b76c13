//! Derives the parameters of a soak from its duration.

use std::time::Duration;

use serde::Serialize;

/// The block time. The chain is never faster than this, so the retention can be derived from a duration.
pub const BLOCK_TIME: Duration = Duration::from_millis(500);

/// The duration of a full-length soak. The counts below are scaled for other durations.
const HOUR: Duration = Duration::from_hours(1);
const KILLS_AN_HOUR: u32 = 100;
const BUSY_RUNS_AN_HOUR: u32 = 50;
const OTHER_RUNS_AN_HOUR: u32 = 100;
const RUNS_LEAST: u32 = 5;
/// The smallest retention that a spec may set.
const RETENTION_LEAST: u64 = 100;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Shape {
    #[serde(serialize_with = "seconds")]
    pub duration: Duration,
    pub seed: u64,
    /// The load, in transfers per second.
    pub rate: u32,
    /// The minimum number of times that validators get SIGKILL.
    pub kills: u32,
    /// The time at which one full node is stopped. It stays down for `away_for`.
    #[serde(serialize_with = "seconds")]
    pub away_at: Duration,
    #[serde(serialize_with = "seconds")]
    pub away_for: Duration,
    /// The number of blocks that a node keeps. It is a tenth more than the chain can make while the full node
    /// is down, so that the node can fetch what it missed. The store is therefore full, and prunes an old
    /// block for each new one, before half of the run is over.
    pub retention: u64,
    /// The time within which every node must have a new final block after a disturbance.
    #[serde(serialize_with = "seconds")]
    pub recover_within: Duration,
    /// The time within which the node that was down must catch up.
    #[serde(serialize_with = "seconds")]
    pub catch_up_within: Duration,
}

impl Shape {
    pub fn new(duration: Duration, seed: u64, rate: u32) -> Self {
        let away_for = duration / 3;
        let missed = (away_for.as_millis() / BLOCK_TIME.as_millis()) as u64;
        Self {
            duration,
            seed,
            rate,
            kills: scaled(KILLS_AN_HOUR, duration).max(1),
            away_at: duration * 2 / 5,
            away_for,
            retention: (missed + missed / 10 + 20).max(RETENTION_LEAST),
            recover_within: Duration::from_mins(1),
            catch_up_within: Duration::from_mins(3),
        }
    }

    /// Returns the number of runs next to busy loops in a soak of this duration.
    pub fn busy_runs(duration: Duration) -> u32 {
        scaled(BUSY_RUNS_AN_HOUR, duration).max(RUNS_LEAST)
    }

    /// Returns the number of runs of each other trial in a soak of this duration.
    pub fn other_runs(duration: Duration) -> u32 {
        scaled(OTHER_RUNS_AN_HOUR, duration).max(RUNS_LEAST)
    }

    pub fn yaml(&self, name: &str) -> String {
        let Self { rate, retention, seed, .. } = self;
        let block_time = BLOCK_TIME.as_millis();
        format!(
            "apiVersion: netsplit.dev/v1alpha1\nkind: Testnet\nmetadata: {{name: {name}}}\nspec:\n  \
             consensus: {{bft: {{blockTime: {block_time}ms}}}}\n  nodes:\n    \
             - {{name: validator, role: validator, count: 4}}\n    - {{name: full, role: full, count: 2}}\n  \
             load: {{transfersPerSecond: {rate}/s}}\n  retention: {{blocks: {retention}}}\n  seed: {seed}\n"
        )
    }
}

/// Scales a count per hour to another duration.
fn scaled(count: u32, time: Duration) -> u32 {
    (f64::from(count) * time.as_secs_f64() / HOUR.as_secs_f64()).ceil() as u32
}

fn seconds<S: serde::Serializer>(value: &Duration, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_f64(value.as_secs_f64())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_is_what_the_long_form_promises() {
        let shape = Shape::new(HOUR, 1, 300);
        assert_eq!((shape.kills, shape.away_for), (100, Duration::from_mins(20)));
        assert_eq!((Shape::busy_runs(HOUR), Shape::other_runs(HOUR)), (50, 100));
        assert!(shape.away_at + shape.away_for + shape.catch_up_within < HOUR);
    }

    #[test]
    fn what_a_node_misses_is_kept_and_no_more_than_half_a_run_is() {
        for minutes in [3, 5, 20, 60, 240] {
            let duration = Duration::from_mins(minutes);
            let shape = Shape::new(duration, 1, 300);
            let missed = shape.away_for.as_secs_f64() / BLOCK_TIME.as_secs_f64();
            let made = duration.as_secs_f64() / BLOCK_TIME.as_secs_f64();
            assert!(shape.retention as f64 > missed && (shape.retention as f64) < made / 2.0, "{shape:?}");
        }
        assert_eq!(
            (Shape::new(Duration::from_mins(3), 1, 1).kills, Shape::busy_runs(Duration::from_mins(3))),
            (5, 5)
        );
    }
}

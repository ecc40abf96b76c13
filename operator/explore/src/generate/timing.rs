//! Derives the times of an experiment from the user's options, the testnet and the chain's measured pace.

use std::{ops::RangeInclusive, time::Duration};

use netsplit_spec::{Fault, LONGEST_WATCH, Testnet, format_duration};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::{LONG_SETTLE, Refusal, SETTLE, Settings};
use crate::Pace;

/// Times are multiples of this step, to keep them readable.
const STEP_MS: u64 = 100;
/// A run waits for this multiple of the recovery time, to distinguish a slow recovery from no recovery.
const RECOVERY_WAIT_FACTOR: u32 = 3;
const LEAST_RECOVERY: Duration = Duration::from_secs(10);
/// The start time that is assumed until one has been measured.
const ASSUMED_START: Duration = Duration::from_millis(500);
/// The shortest time for which a single process is down. The other processes may exit because of it, but only
/// while the fault lasts.
pub(crate) const TIME_TO_NOTICE: Duration = Duration::from_secs(3);

#[derive(Clone, Copy, Debug)]
pub(super) struct Timing {
    pub block_time: Duration,
    /// The time from a block to its finality, or zero if a block is final at once.
    pub finality: Duration,
    /// The time from a node's restart to its first answer.
    pub start: Duration,
    /// The time from a node's restart to its first new block.
    pub comeback: Duration,
    /// The time that each run spends on starting and removing its testnet.
    pub setup: Duration,
    pub baseline: Duration,
    /// How long a run keeps watching after its last heal.
    pub settle: Duration,
    pub shortest: Duration,
    pub longest: Duration,
    /// How long a crashed node stays down in a storm.
    pub downtime: Duration,
    pub shortest_for_a_process: Duration,
    /// The time within which all faults of a run must begin and end, if the chain's blocks become final at a
    /// depth.
    pub window: Option<Duration>,
    pub recover: Duration,
    /// The time after which a chain counts as not recovering at all.
    pub give_up: Duration,
}

impl Timing {
    pub fn of(testnet: &Testnet, settings: &Settings, pace: &Pace) -> Self {
        let declared = testnet.consensus.block_time();
        let depth = testnet.final_depth();
        let lag = testnet.finality_blocks().unwrap_or(depth);
        let block_time = corrected(declared, pace.block_interval());
        let measured_finality = pace.finality().filter(|time| *time > (block_time * 4).max(Fault::SHORTEST));
        let finality = corrected(declared * lag, measured_finality);
        // The sides of a split share the blocks that are mined in this time, and need about as long again to
        // reconnect.
        let window = (depth > 0).then(|| whole_steps(declared * depth / 3));
        let most = window.unwrap_or(LONGEST_WATCH).clamp(Fault::SHORTEST, LONGEST_WATCH);
        let shortest = settings.shortest.unwrap_or((block_time * 2).clamp(Fault::SHORTEST, most));
        // A chain that finalizes in epochs hardly notices a fault that is much shorter than one.
        let longest = settings.longest.unwrap_or((shortest * 3).max(whole_steps(finality / 2))).min(most);
        let start = pace.start().map_or(ASSUMED_START, whole_steps);
        let restart = (start * 3).max(whole_steps(pace.least_comeback().unwrap_or_default()) * 2);
        // A node that is silent for much longer than the limit counts as hung.
        let restart = restart.max(whole_steps(pace.unmeasured_start().unwrap_or_default()));
        // A sender that was cut off waits about as long as the cut lasted before it retries.
        let usual = (block_time * 20).max(longest * 2).max(restart).max(LEAST_RECOVERY) + finality * 2;
        let recover = settings.recover.unwrap_or(usual.min(LONGEST_WATCH / RECOVERY_WAIT_FACTOR));
        let setup = Duration::from_secs(pace.setup().unwrap_or_default().as_secs());
        // The first restart can only be measured if the run waits for it.
        let first_start =
            if pace.start().or(settings.recover).is_none() { setup * 2 } else { Duration::ZERO };
        Self {
            block_time,
            finality,
            start,
            comeback: whole_steps(pace.comeback().unwrap_or(start + block_time * 2).min(recover / 2)),
            setup,
            baseline: (block_time * 2).clamp(Duration::from_secs(1), LONGEST_WATCH),
            settle: SETTLE,
            shortest,
            longest,
            downtime: settings.shortest.unwrap_or(Fault::SHORTEST),
            shortest_for_a_process: settings.shortest.unwrap_or(shortest.max(TIME_TO_NOTICE)),
            window,
            recover,
            give_up: (recover * RECOVERY_WAIT_FACTOR).max(first_start).min(LONGEST_WATCH),
        }
    }

    /// Returns the limit for recovery, or a longer time if that has too few blocks for a reliable count.
    pub fn pace_window(&self) -> Duration {
        self.recover.max(self.block_time * 20 + self.finality * 2).min(LONGEST_WATCH / 2)
    }

    /// Returns the shortest slowdown at the end of a run that is worth a longer watch.
    pub fn shortest_slowdown(&self) -> Duration {
        (self.block_time * 10).max(LEAST_RECOVERY / 2).min(self.pace_window() / 2)
    }

    /// Makes the run watch until its nodes are back, and have had the time to show a slowdown.
    pub fn keep_watching(&mut self) {
        self.settle = (self.comeback + self.block_time * 3 + self.shortest_slowdown())
            .min(self.pace_window())
            .max(LONG_SETTLE);
    }

    /// Extends both limits for recovery by the same time, as far as an expectation allows.
    pub fn extend_limits(&mut self, time: Duration) {
        let time = whole_steps(time).min(LONGEST_WATCH.saturating_sub(self.give_up));
        self.recover += time;
        self.give_up += time;
    }

    /// Returns the times before any measurement, or an error if the user's options do not suit the testnet.
    pub fn checked(testnet: &Testnet, settings: &Settings) -> Result<Self, Refusal> {
        let lengths = [Some(Fault::SHORTEST), settings.shortest, settings.longest, Some(LONGEST_WATCH)];
        if !lengths.into_iter().flatten().is_sorted() {
            return Err(Refusal::Lengths);
        }
        let timing = Self::of(testnet, settings, &Pace::default());
        if timing.shortest > timing.longest {
            return Err(Refusal::BeyondDepth {
                shortest: format_duration(timing.shortest),
                window: format_duration(timing.longest),
            });
        }
        if timing.recover <= timing.block_time || timing.recover * RECOVERY_WAIT_FACTOR > LONGEST_WATCH {
            return Err(Refusal::Recover(format_duration(timing.block_time)));
        }
        Ok(timing)
    }
}

/// Returns the measured time if it is clearly longer than the declared one. A smaller difference may be noise.
fn corrected(declared: Duration, measured: Option<Duration>) -> Duration {
    measured.map(whole_steps).filter(|measured| *measured > declared * 3 / 2).unwrap_or(declared)
}

/// Rounds a time down to a multiple of `STEP_MS`.
fn whole_steps(time: Duration) -> Duration {
    Duration::from_millis(time.as_millis() as u64 / STEP_MS * STEP_MS)
}

pub(super) fn time(range: RangeInclusive<Duration>, random: &mut ChaCha8Rng) -> Duration {
    let steps = range.end().saturating_sub(*range.start()).as_millis() as u64 / STEP_MS;
    *range.start() + Duration::from_millis(random.random_range(0..=steps) * STEP_MS)
}

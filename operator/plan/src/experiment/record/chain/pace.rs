//! The chain's own pace: the usual pause between two steps of finality.
//!
//! A step is an increase of the highest final height, by one block or by a whole epoch. The usual pause is
//! the median of the latest pauses during which no fault was in force, so a single long pause does not change
//! it. It is never shorter than the block time.

use serde::{Deserialize, Serialize};

use crate::experiment::{
    limits::{MAX_UNFINAL_BLOCKS, STEP_READ_MS, STEP_SPREAD_MS, WHOLE_STEP_MS},
    record::nodes::block_time::BlockTime,
};

const PAUSES_KEPT: usize = 15;
/// The minimum number of measured intervals. If there were fewer, a single batch of blocks could decide the
/// median.
const LEAST_INTERVALS: usize = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pace {
    steps: u64,
    latest: Step,
    /// The latest pauses during which no fault was in force, oldest first.
    pauses_ms: Vec<u64>,
    /// Each entry of `pauses_ms`, divided by the number of blocks in the step before it.
    intervals_ms: Vec<u64>,
    /// The number of blocks in the first step.
    first_blocks: u64,
    /// The silence that was observed before the first step.
    first_silence_ms: u64,
    /// The widest distance between head and final height since the latest final block, excluding the finality
    /// depth.
    unfinal: u64,
    /// The highest value of `unfinal` in the whole run.
    most_unfinal: u64,
    head_advanced_at_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Step {
    at_ms: u64,
    blocks: u64,
    is_timed: bool,
}

impl Pace {
    /// Records `unfinal`, the distance between head and final height, excluding the finality depth.
    pub fn see_head(&mut self, now_ms: u64, unfinal: u64) {
        if unfinal > self.unfinal {
            self.unfinal = unfinal;
            self.head_advanced_at_ms = Some(now_ms);
        }
        self.most_unfinal = self.most_unfinal.max(unfinal);
    }

    /// Records a block that raises the highest final height.
    ///
    /// Before this block, the chain had been silent since `silent_since_ms`. No fault has been in force since
    /// `calm_since_ms`.
    pub fn see_block(
        &mut self,
        time: BlockTime,
        block_time_ms: u64,
        silent_since_ms: u64,
        calm_since_ms: u64,
    ) {
        let pause_ms = time.latest_ms().saturating_sub(self.latest.at_ms);
        if self.steps == 0 || pause_ms >= self.step_lasts_ms(block_time_ms) {
            let is_timed = time.unwatched.is_none();
            if self.steps == 0 && silent_since_ms >= calm_since_ms {
                self.first_silence_ms = time.read.from_ms.saturating_sub(silent_since_ms);
            }
            if is_timed && self.latest.is_timed && self.latest.at_ms >= calm_since_ms {
                keep(&mut self.pauses_ms, pause_ms);
                keep(&mut self.intervals_ms, pause_ms / self.latest.blocks.max(1));
            }
            self.steps += 1;
            self.latest = Step { at_ms: time.latest_ms(), blocks: 0, is_timed };
        }
        self.latest.blocks += 1;
        self.unfinal = 0;
        if self.steps == 1 {
            self.first_blocks = self.latest.blocks;
        }
    }

    /// Returns for how long after the start of the latest step further blocks still belong to it.
    ///
    /// The blocks of an epoch are read in several pieces. A chain that is merely faster than its block time
    /// looks similar, but has no blocks that wait for finality.
    fn step_lasts_ms(&self, block_time_ms: u64) -> u64 {
        let Step { blocks, .. } = self.latest;
        let is_epoch = blocks > 1 && blocks <= self.most_unfinal.saturating_mul(2);
        let reading_ms = if is_epoch { (blocks * block_time_ms / 2).min(STEP_READ_MS) } else { 0 };
        (block_time_ms / 2).min(STEP_SPREAD_MS).max(reading_ms)
    }

    /// Returns the widest distance between head and final height in the run, excluding the finality depth.
    pub fn most_unfinal(&self) -> u64 {
        self.most_unfinal
    }

    /// Returns the usual pause. It is an estimate until two steps have been seen without a fault between
    /// them.
    pub fn usual_pause_ms(&self, block_time_ms: u64) -> u64 {
        median(&self.pauses_ms).unwrap_or_else(|| self.estimate_ms(block_time_ms)).max(block_time_ms)
    }

    /// Returns the block time, or less if the chain usually makes its blocks faster. It never returns more,
    /// because a slower chain may speed up at any time.
    pub fn block_interval_ms(&self, block_time_ms: u64) -> u64 {
        let measured_ms = median(&self.intervals_ms).filter(|_| self.intervals_ms.len() >= LEAST_INTERVALS);
        measured_ms.unwrap_or(block_time_ms).min(block_time_ms)
    }

    /// Returns the usual pause if the chain finalizes several blocks at a time, and otherwise 0.
    pub fn epoch_ms(&self, block_time_ms: u64) -> u64 {
        let pause_ms = self.usual_pause_ms(block_time_ms);
        let has_epochs = self.first_blocks.max(self.latest.blocks) > 1 && pause_ms > 2 * block_time_ms;
        if has_epochs { pause_ms } else { 0 }
    }

    fn estimate_ms(&self, block_time_ms: u64) -> u64 {
        // The distance may be several epochs, so the size of a whole step is the better estimate.
        let distance = if self.has_whole_step() || self.is_stuck() { 0 } else { self.most_unfinal };
        (self.first_blocks.max(distance) * block_time_ms).max(self.first_silence_ms)
    }

    /// Returns whether the first step was seen from its start. A run that starts in the middle of a step sees
    /// only the rest of it.
    fn has_whole_step(&self) -> bool {
        self.first_silence_ms >= WHOLE_STEP_MS
    }

    /// Returns whether the head is too far ahead for an epoch to explain it.
    fn is_stuck(&self) -> bool {
        self.most_unfinal > MAX_UNFINAL_BLOCKS
    }

    /// Returns whether only a second step can show how often the chain finalizes blocks.
    pub fn is_unknown(&self, block_time_ms: u64) -> bool {
        let is_doubtful = if self.has_whole_step() {
            // A silence that the step's size does not explain may have been a slow start.
            self.first_silence_ms > 2 * self.first_blocks * block_time_ms
        } else {
            self.first_blocks.max(self.most_unfinal) > 1
        };
        self.steps < 2 && is_doubtful
    }

    /// Returns whether a step may still come, because the pace has not been measured yet and the head has
    /// advanced since `since_ms`.
    pub fn may_step(&self, since_ms: u64) -> bool {
        self.steps < 2 && !self.is_stuck() && self.head_advanced_at_ms >= Some(since_ms)
    }
}

fn keep(latest: &mut Vec<u64>, value: u64) {
    if latest.len() == PAUSES_KEPT {
        latest.remove(0);
    }
    latest.push(value);
}

fn median(values: &[u64]) -> Option<u64> {
    let mut sorted = values.to_vec();
    sorted.sort_unstable();
    sorted.get(sorted.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_MS: u64 = 200;

    /// Returns the pace after these batches, each of which is a time and a number of blocks. The run began at
    /// 0, and the last fault ended at `calm_since_ms`.
    fn pace(unfinal: u64, calm_since_ms: u64, batches: &[(u64, u64)]) -> Pace {
        let mut pace = Pace::default();
        pace.see_head(0, unfinal);
        for &(at_ms, blocks) in batches {
            (0..blocks).for_each(|_| pace.see_block(BlockTime::exact(at_ms), BLOCK_MS, 0, calm_since_ms));
        }
        pace
    }

    fn usual_ms(unfinal: u64, batches: &[(u64, u64)]) -> u64 {
        pace(unfinal, 0, batches).usual_pause_ms(BLOCK_MS)
    }

    #[test]
    fn the_usual_pause_is_the_median_and_at_least_the_block_time() {
        assert_eq!(usual_ms(0, &[(300, 1), (600, 1), (9_000, 1), (9_300, 1)]), 300);
        assert_eq!(usual_ms(0, &[(100, 1), (8_100, 1)]), 8_000);
        let quick: Vec<(u64, u64)> = (0..500).map(|n| (n * 10, 3)).collect();
        assert_eq!(usual_ms(0, &quick), BLOCK_MS);
    }

    #[test]
    fn the_interval_of_blocks_is_measured_and_a_batch_does_not_change_it() {
        let interval_ms = |batches: &[(u64, u64)]| pace(0, 0, batches).block_interval_ms(BLOCK_MS);
        assert_eq!(interval_ms(&[(100, 150), (1_100, 1)]), BLOCK_MS);
        assert_eq!(interval_ms(&[(100, 150), (1_100, 1), (2_100, 1), (3_100, 150)]), BLOCK_MS);
        assert_eq!(interval_ms(&[(100, 4), (300, 4), (500, 4), (700, 4)]), 50);
    }

    #[test]
    fn an_epoch_that_is_read_in_pieces_is_one_step() {
        let pieces = [(3_000, 32), (3_600, 32), (4_200, 16), (19_000, 32), (19_600, 32), (20_200, 16)];
        assert_eq!(usual_ms(78, &pieces), 16_000);
    }

    #[test]
    fn a_pause_that_a_fault_has_touched_does_not_count() {
        assert_eq!(pace(0, 5_000, &[(100, 1), (8_100, 1)]).usual_pause_ms(BLOCK_MS), BLOCK_MS);
    }

    #[test]
    fn before_the_second_step_the_pause_is_estimated() {
        assert_eq!(usual_ms(70, &[]), 70 * BLOCK_MS);
        assert_eq!(usual_ms(70, &[(3_000, 32)]), 32 * BLOCK_MS);
        assert_eq!(usual_ms(0, &[(7_000, 1)]), 7_000);
        assert_eq!(usual_ms(MAX_UNFINAL_BLOCKS + 1, &[]), BLOCK_MS);
        assert!(pace(0, 0, &[(100, 27)]).is_unknown(BLOCK_MS), "the run may have missed a part of this step");
        assert!(pace(0, 0, &[(7_000, 1)]).is_unknown(BLOCK_MS), "the chain may have been slow to start");
        assert!(
            !pace(0, 0, &[(3_000, 27)]).is_unknown(BLOCK_MS) && !pace(0, 0, &[(100, 1)]).is_unknown(BLOCK_MS)
        );
    }
}

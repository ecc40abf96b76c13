//! The time of a block. It never decreases, so after a fault has shifted most clocks forward, it can be far
//! ahead of all of them.
//!
//! Under the first revision, it then advances by 1 ms for each block until the clocks have caught up.
//! Everything that depends on it stands still: epochs, unbonding, locks and the difficulty. Under later
//! revisions, it advances at seven eighths of real time, so that the clocks catch up gradually.

use super::{Limits, Revision};

/// The maximum that one block adds to a time that is ahead of the clocks.
const MAX_STEP_MS: u64 = 60_000;

/// Tracks how a chain's time advances independently of the wall clock. All `uptime_ms` values must come from
/// the same monotonic clock.
#[derive(Clone, Copy, Debug)]
pub struct Pace {
    time_ms: u64,
    uptime_ms: u64,
}

impl Pace {
    /// Starts from a block with the time `time_ms`, which this node has had since `uptime_ms`.
    pub fn from_block(time_ms: u64, uptime_ms: u64) -> Self {
        Self { time_ms, uptime_ms }
    }

    /// Records a later block. A block that has arrived late does not slow the pace down.
    pub fn see(&mut self, time_ms: u64, uptime_ms: u64) {
        if time_ms > self.time_at(uptime_ms) {
            *self = Self { time_ms, uptime_ms };
        }
    }

    /// Returns the chain's time at `uptime_ms`, assuming that it advances at seven eighths of real time.
    pub fn time_at(&self, uptime_ms: u64) -> u64 {
        let waited_ms = uptime_ms.saturating_sub(self.uptime_ms);
        self.time_ms.saturating_add(waited_ms - waited_ms / 8)
    }
}

/// The times that a node knows when it makes a block.
#[derive(Clone, Copy, Debug)]
pub struct Moment {
    /// The current time according to the node's wall clock.
    pub now_ms: u64,
    pub parent_ms: u64,
    /// The current time according to the node's [`Pace`].
    pub paced_ms: u64,
}

impl Revision {
    /// Returns the time for a new block. The result is valid according to the clock of the node that makes
    /// the block.
    pub fn block_time(self, limits: &Limits, moment: Moment) -> u64 {
        let Moment { now_ms, parent_ms, paced_ms } = moment;
        let least_ms = parent_ms.saturating_add(1).max(now_ms);
        if self == Self::First {
            return least_ms;
        }
        paced_ms.clamp(least_ms, self.latest_time(limits, parent_ms, now_ms))
    }

    /// Returns the latest time that a node whose clock shows `now_ms` accepts for a child of a block with the
    /// time `parent_ms`.
    ///
    /// A large step beyond the clock's limit is allowed only if the parent is already beyond it, which
    /// requires a quorum with wrong clocks. No minority can therefore push the time ahead.
    pub fn latest_time(self, limits: &Limits, parent_ms: u64, now_ms: u64) -> u64 {
        let limit_ms = now_ms.saturating_add(limits.max_time_ahead_ms);
        let step_ms = if self > Self::First && parent_ms > limit_ms { MAX_STEP_MS } else { 1 };
        limit_ms.max(parent_ms.saturating_add(step_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: Limits =
        Limits { max_block_bytes: 0, max_block_transactions: 0, max_time_ahead_ms: 10_000 };

    /// Returns how far the chain's time is ahead after `blocks` blocks of 400 ms, starting from a lead of one
    /// minute. Each block must be valid, and arrives only just before the next one is made.
    fn lead_after(revision: Revision, blocks: u64) -> u64 {
        let mut parent_ms = 60_000;
        let mut pace = Pace::from_block(parent_ms, 0);
        for now_ms in (1..=blocks).map(|block| 400 * block) {
            let time_ms =
                revision.block_time(&LIMITS, Moment { now_ms, parent_ms, paced_ms: pace.time_at(now_ms) });
            assert!(time_ms > parent_ms && time_ms <= revision.latest_time(&LIMITS, parent_ms, now_ms));
            pace.see(time_ms, now_ms + 390);
            parent_ms = time_ms;
        }
        parent_ms - 400 * blocks
    }

    #[test]
    fn a_time_that_is_ahead_goes_on_and_the_clocks_catch_up() {
        assert_eq!(lead_after(Revision::First, 100), 20_100);
        assert_eq!(lead_after(Revision::Second, 100), 55_000);
        assert_eq!(lead_after(Revision::Second, 1_200), 0);
    }

    #[test]
    fn a_block_after_a_stall_is_valid() {
        let moment = Moment { now_ms: 30_000, parent_ms: 20_000, paced_ms: 46_250 };
        assert_eq!(Revision::Second.block_time(&LIMITS, moment), 40_000);
    }

    #[test]
    fn a_proposer_cannot_step_beyond_the_limit_of_right_clocks() {
        assert_eq!(Revision::Second.latest_time(&LIMITS, 10_000, 0), 10_001);
        assert_eq!(Revision::Second.latest_time(&LIMITS, 10_000, 400), 10_400);
    }
}

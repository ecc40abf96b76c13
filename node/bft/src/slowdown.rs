//! Notices that the chain has become slower, which may be the fault of the paths that votes take.
//!
//! The detection uses the times in the headers, not this node's clock. All nodes therefore notice a slowdown
//! at the same height, and a node that is merely slow itself notices nothing.

use std::time::Duration;

use netsplit_core::Height;

/// The number of consecutive blocks that must be slow. A lost round or a healed partition delays only one.
const SLOW_BLOCKS: usize = 3;
/// The minimum delay of a slow block. A block is slow if its interval exceeds the usual one both by more than
/// a quarter and by more than this.
const MARGIN_MS: u64 = 50;
/// The minimum number of heights between two slowdowns. The search for other paths floods two heights with
/// votes, which slows down a busy host.
const REST: Height = 16;

#[derive(Debug)]
pub(crate) struct Slowdown {
    block_time_ms: u64,
    last_ms: Option<u64>,
    /// The intervals between the most recent blocks, newest first.
    intervals_ms: [u64; SLOW_BLOCKS],
    /// The shortest interval since the last slowdown, and no less than the block time.
    usual_ms: u64,
    rests_until: Height,
}

impl Slowdown {
    pub fn new(block_time: Duration) -> Self {
        Self {
            block_time_ms: block_time.as_millis() as u64,
            last_ms: None,
            intervals_ms: [u64::MAX; SLOW_BLOCKS],
            usual_ms: u64::MAX,
            rests_until: 0,
        }
    }

    /// Records the next block's time, and returns whether the chain has slowed down. If it has, the new pace
    /// becomes the usual one.
    pub fn see(&mut self, height: Height, time_ms: u64) -> bool {
        let Some(last_ms) = self.last_ms.replace(time_ms) else { return false };
        self.intervals_ms.rotate_right(1);
        self.intervals_ms[0] = time_ms.saturating_sub(last_ms).max(self.block_time_ms);
        let shortest_ms = self.intervals_ms.into_iter().fold(u64::MAX, u64::min);
        self.usual_ms = self.usual_ms.min(shortest_ms);
        let is_slow = shortest_ms - self.usual_ms > MARGIN_MS.max(self.usual_ms / 4);
        if !is_slow || height < self.rests_until {
            return false;
        }
        self.usual_ms = shortest_ms;
        self.rests_until = height + REST;
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the heights at which a slowdown is noticed among blocks with these intervals.
    fn noticed(intervals_ms: &[&[u64]]) -> Vec<Height> {
        let mut slowdown = Slowdown::new(Duration::from_millis(400));
        let mut time_ms = 0;
        let mut heights = Vec::new();
        for (height, interval_ms) in (1..).zip(intervals_ms.concat()) {
            time_ms += interval_ms;
            heights.extend(slowdown.see(height, time_ms).then_some(height));
        }
        heights
    }

    #[test]
    fn only_a_lasting_change_is_a_slowdown_and_it_is_noticed_once() {
        assert_eq!(noticed(&[&[400; 5], &[501; 40]]), [8]);
        assert_eq!(noticed(&[&[400; 5], &[501; 40], &[400], &[501; 3]]), [8, 49]);
        assert!(noticed(&[&[400, 1, 9_000, 9_000], &[500; 40]]).is_empty());
        assert!(noticed(&[&[900; 40]]).is_empty());
    }

    #[test]
    fn a_further_slowdown_waits_for_the_end_of_the_rest() {
        assert_eq!(noticed(&[&[400; 5], &[600; 3], &[900; 40]]), [8, 8 + REST]);
    }
}

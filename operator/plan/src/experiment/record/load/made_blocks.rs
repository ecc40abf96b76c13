//! The load's transfers in the blocks that the chain made between the baseline and the final audit.
//!
//! If finality trails the head, the transfers that become final in that time were sent much earlier. Counting
//! them would include the baseline, or the time before the load began, and would leave out the end of the
//! run.

use serde::{Deserialize, Serialize};

use crate::experiment::{CommittedAt, limits::MAX_UNFINAL_BLOCKS};

/// The minimum distance between head and final height at which finality counts as trailing. A smaller
/// distance may only mean that a report is still on its way.
const LEAST_DISTANCE: u64 = 2;

/// The chain's highest blocks at one step.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Heights {
    pub final_height: u64,
    pub head: u64,
    /// The widest distance between the head and the final height so far.
    pub widest_distance: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MadeBlocks {
    /// [`Heights::widest_distance`] when the baseline ended.
    usual_distance: u64,
    /// The head when the baseline ended.
    first: Mark,
    /// The head when the final audit began.
    last: Option<Mark>,
    /// The load's count of final transfers at the last step.
    committed: u64,
}

/// A height up to which the transfers are to be counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    height: u64,
    committed: Option<u64>,
}

impl MadeBlocks {
    /// Starts counting at the end of the baseline. Returns `None` if the chain finalizes its blocks at once,
    /// or if the load has read no block.
    pub fn begin(heights: Heights, counts: &[CommittedAt]) -> Option<Self> {
        (heights.widest_distance >= LEAST_DISTANCE && !counts.is_empty()).then_some(Self {
            usual_distance: heights.widest_distance,
            first: Mark { height: heights.head, committed: None },
            last: None,
            committed: 0,
        })
    }

    pub fn see(&mut self, heights: Heights, counts: &[CommittedAt], is_auditing: bool) {
        if is_auditing && self.last.is_none() {
            // If finality has fallen far behind, a late step must not make up for that.
            let highest = heights.final_height.saturating_add(self.usual_distance.saturating_mul(2));
            self.last = Some(Mark { height: heights.head.min(highest), committed: None });
        }
        self.committed = counts.last().map_or(self.committed, |count| count.committed);
        for mark in std::iter::once(&mut self.first).chain(&mut self.last) {
            let count =
                || counts.iter().find(|count| count.height >= mark.height).map(|count| count.committed);
            mark.committed = mark.committed.or_else(count);
        }
    }

    /// Returns by how many blocks finality usually trails the head, or `None` once all of the run's blocks
    /// have been counted.
    pub fn awaited_distance(&self) -> Option<u64> {
        let is_counted = self.last.is_some_and(|last| last.committed.is_some());
        (!is_counted).then_some(self.usual_distance.min(MAX_UNFINAL_BLOCKS))
    }

    /// Returns the number of transfers in the run's blocks that are final.
    pub fn transfers(&self) -> u64 {
        let until_last = self.last.and_then(|last| last.committed).unwrap_or(self.committed);
        self.first.committed.map_or(0, |before| until_last.saturating_sub(before))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the counted transfers. Each step is a final height and a head. The first step ends the
    /// baseline, and the third begins the final audit. Block 16 has 100 transfers, and every other block has
    /// one.
    fn counted(steps: &[(u64, u64)]) -> u64 {
        let count =
            |height: u64| CommittedAt { height, committed: if height < 16 { height } else { height + 99 } };
        let step = |&(final_height, head): &(u64, u64)| {
            let counts: Vec<CommittedAt> = (1..=final_height).map(count).collect();
            (Heights { final_height, head, widest_distance: 5 }, counts)
        };
        let (heights, counts) = step(&steps[0]);
        let mut made = MadeBlocks::begin(heights, &counts).unwrap();
        for (index, (heights, counts)) in steps.iter().map(step).enumerate() {
            made.see(heights, &counts, index >= 2);
        }
        made.transfers()
    }

    #[test]
    fn a_large_step_of_finality_counts_only_with_the_blocks_of_the_run() {
        assert_eq!(counted(&[(10, 15), (10, 40), (45, 50), (90, 95)]), 134);
    }

    #[test]
    fn blocks_that_become_final_far_too_late_or_never_do_not_count() {
        assert_eq!(counted(&[(10, 15), (10, 40), (10, 50), (60, 65)]), 104);
        assert_eq!(counted(&[(10, 15), (45, 50), (45, 50), (45, 50)]), 129);
    }
}

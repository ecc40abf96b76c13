//! What the polls of one node may have missed.
//!
//! A polled node does not report when a block became final. netsplit only knows when it last asked and did
//! not get the block.

use serde::{Deserialize, Serialize};

use super::{
    NodeState,
    block_time::{BlockTime, Hidden},
    read_lag::ReadLags,
};
use crate::experiment::{
    FinalBlock, NodeObserved,
    limits::{LAG_MS, REPORT_GRACE_MS},
    record::faults::history::{Condition, Conditions},
    span::Span,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Polls {
    /// When a fault last suspended the node. The node finalized nothing then, so that time does not count as
    /// lag.
    suspended_at_ms: u64,
    /// Whether the polls had a lag when that suspension began.
    was_slow_before_suspension: bool,
    is_suspended: bool,
    /// The value of `read_until_ms` when that suspension began.
    read_before_suspension_ms: Option<u64>,
    /// The latest [`NodeObserved::read_until_ms`].
    pub read_until_ms: Option<u64>,
    /// The longest lag that slow or failed polls have caused for the node's latest blocks.
    pub lag_ms: u64,
    /// The time from which a shorter lag may replace `lag_ms`. The delay is needed because a ruling may wait
    /// for the node's next status.
    lag_until_ms: u64,
}

impl Polls {
    fn see(&mut self, now_ms: u64, seen: &NodeObserved, conditions: Conditions<'_>) {
        self.read_until_ms = self.read_until_ms.max(seen.read_until_ms);
        let was_suspended = std::mem::replace(&mut self.is_suspended, conditions.is(Condition::Suspended));
        if conditions.is(Condition::Suspended) {
            self.suspended_at_ms = now_ms;
            if !was_suspended {
                self.read_before_suspension_ms = self.read_until_ms;
            }
            self.was_slow_before_suspension = self.lag_ms > 0;
        } else if let Some(lag_ms) =
            seen.new_blocks.iter().map(|block| lag_since(block, self.suspended_at_ms)).max()
            && (lag_ms > self.lag_ms || now_ms >= self.lag_until_ms)
        {
            self.lag_until_ms = if lag_ms > 0 { now_ms + REPORT_GRACE_MS } else { 0 };
            self.lag_ms = lag_ms;
        }
    }

    /// Returns whether the node has had unread blocks in every step so far.
    pub fn has_never_caught_up(&self) -> bool {
        self.read_until_ms == Some(0)
    }

    /// Returns whether a poll may still show a block that was final at `at_ms`.
    pub fn may_show_block_of(&self, at_ms: u64) -> bool {
        self.read_until_ms.is_some_and(|until_ms| until_ms < at_ms)
    }

    /// Returns whether the node's last suspension may have hidden a block that was final at `at_ms`.
    pub fn may_have_missed_block_of(&self, at_ms: u64) -> bool {
        self.read_before_suspension_ms.is_some_and(|until_ms| until_ms < at_ms)
    }
}

impl NodeState {
    /// Records one step of this node, which has this index. Returns when each of the step's blocks can have become final,
    /// leaving out replays.
    pub(crate) fn see_polls(
        &mut self,
        now_ms: u64,
        seen: &NodeObserved,
        conditions: Conditions<'_>,
        index: usize,
        lags: &ReadLags,
    ) -> Vec<BlockTime> {
        self.polls.see(now_ms, seen, conditions);
        seen.new_blocks.iter().map(|block| self.time_of(index, block, lags.of(block))).collect()
    }

    fn time_of(&self, index: usize, block: &FinalBlock, host_lag_ms: u64) -> BlockTime {
        let earlier_by_polls =
            |since_ms| block.at_ms.saturating_sub(host_lag_ms.max(lag_since(block, since_ms)));
        let last_poll_ms = earlier_by_polls(0);
        // A slow node may have had a block unread for a long time when its suspension began.
        let read_ms = if self.polls.was_slow_before_suspension {
            last_poll_ms
        } else {
            earlier_by_polls(self.polls.suspended_at_ms)
        };
        let backlog =
            self.backlog.filter(|backlog| block.is_timed_on_arrival && backlog.from_ms < block.at_ms);
        let hidden =
            Hidden { node: index, since_ms: last_poll_ms.max(self.unseen.overtaken_at_ms), unseen_ms: 0 };
        BlockTime {
            read: Span::new(backlog.map_or(read_ms, |backlog| backlog.from_ms.min(read_ms)), block.at_ms),
            unwatched: backlog.map(|_| index),
            hidden: Some(hidden).filter(|hidden| hidden.since_ms < read_ms),
        }
    }
}

/// Returns the lag that slow or failed polls have caused after `since_ms`, or 0 if it is too short to count.
fn lag_since(block: &FinalBlock, since_ms: u64) -> u64 {
    let lag_ms = block.poll_lag_ms.min(block.at_ms.saturating_sub(since_ms));
    if lag_ms as f64 > LAG_MS { lag_ms } else { 0 }
}

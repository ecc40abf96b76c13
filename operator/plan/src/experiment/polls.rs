//! What the polls of one node may have missed.
//!
//! A polled node does not tell when a block became final. netsplit only knows when it last asked and did not get the block.
//!
//! That knowledge ends with the node's process. The old process may have stored blocks after its last answer, and the new one
//! may answer with lower heights while it replays them. They then look exactly like new blocks.

use serde::{Deserialize, Serialize};

use super::{
    is_default,
    limits::{LAG_MS, REPORT_GRACE_MS},
    nodes::Hold,
    observed::{FinalBlock, NodeObserved},
    read_lag::BlockLag,
    span::Span,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Polls {
    /// When a fault last held the node. It finalized nothing then, so that time is no lag.
    #[serde(default, skip_serializing_if = "is_default")]
    held_at_ms: u64,
    /// Whether the polls had a lag when that hold began.
    #[serde(default, skip_serializing_if = "is_default")]
    was_slow_before_hold: bool,
    /// The latest [`NodeObserved::read_until_ms`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    read_until_ms: Option<u64>,
    /// The longest [`BlockLag::poll_ms`] among the node's latest blocks.
    #[serde(default, skip_serializing_if = "is_default", rename = "poll_lag_ms")]
    pub lag_ms: u64,
    /// A shorter lag replaces it only from this time on, because a ruling may wait for the node's next status.
    #[serde(default, skip_serializing_if = "is_default", rename = "poll_lag_until_ms")]
    lag_until_ms: u64,
    /// The node's head at the last step.
    #[serde(default, skip_serializing_if = "is_default")]
    head: u64,
    /// The latest time in which it could make no block, because it was paused or down. The time before the run is the first.
    #[serde(default, skip_serializing_if = "is_default")]
    idle: Span,
    /// Whether that time has ended.
    #[serde(default, skip_serializing_if = "is_default")]
    is_running: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// The blocks that a node's last process may have stored without showing them.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replay {
    /// They are from after this time.
    pub since_ms: u64,
    /// The highest of them.
    pub head: u64,
    /// The new process has had a higher head, so it has finalized whatever the old one had.
    is_over: bool,
}

impl Polls {
    /// To be called when the node's process has ended, before [`Self::see`] takes in answers of the next one.
    pub fn see_end(&mut self, now_ms: u64, block_interval_ms: u64) {
        let Some(read_until_ms) = self.read_until_ms else { return };
        let idle_ms = Span::new(self.idle.from_ms.max(read_until_ms), self.idle.to_ms).lasts_ms();
        let unseen_ms = now_ms.saturating_sub(read_until_ms + idle_ms) + self.lag_ms;
        let head = self.head.saturating_add(1 + unseen_ms / block_interval_ms.max(1));
        let earlier = self.replay.filter(|earlier| !earlier.is_over);
        self.replay = Some(Replay {
            since_ms: earlier.map_or(read_until_ms, |earlier| earlier.since_ms),
            head: earlier.map_or(head, |earlier| earlier.head.max(head)),
            is_over: false,
        });
    }

    /// To be called before [`Self::lag_of`] for the blocks of the same step.
    pub fn see(&mut self, now_ms: u64, seen: &NodeObserved, hold: Hold) {
        self.read_until_ms = self.read_until_ms.max(seen.read_until_ms);
        if seen.read_until_ms.is_some() {
            self.see_head(seen);
            self.see_idleness(now_ms, !seen.up || (hold.is_held && !hold.is_ended));
        }
        if hold.is_held {
            self.held_at_ms = now_ms;
            self.was_slow_before_hold = self.lag_ms > 0;
        } else if let Some(lag_ms) =
            seen.new_blocks.iter().map(|block| lag_since(block, self.held_at_ms)).max()
            && (lag_ms > self.lag_ms || now_ms >= self.lag_until_ms)
        {
            self.lag_until_ms = if lag_ms > 0 { now_ms + REPORT_GRACE_MS } else { 0 };
            self.lag_ms = lag_ms;
        }
    }

    fn see_head(&mut self, seen: &NodeObserved) {
        let head = seen.final_height.saturating_add(seen.unfinal_blocks);
        let head_before = std::mem::replace(&mut self.head, head);
        let Some(replay) = &mut self.replay else { return };
        if seen.up {
            // By the head of the last step, because this step may still bring the last replayed blocks.
            replay.is_over |= head_before > replay.head;
        } else {
            // The last reports of the old process may arrive after its end.
            replay.head = replay.head.max(head.saturating_add(1));
        }
    }

    fn see_idleness(&mut self, now_ms: u64, is_idle: bool) {
        if !self.is_running {
            self.idle.to_ms = now_ms;
        } else if is_idle {
            self.idle = Span::new(now_ms, now_ms);
        }
        self.is_running = !is_idle;
    }

    /// How old a block of this height may be if the node has replayed it, and 0 if it cannot have.
    pub fn replay_lag_ms(&self, height: u64, at_ms: u64, depth: u64) -> u64 {
        let replay =
            self.replay.filter(|replay| !replay.is_over && height.saturating_add(depth) <= replay.head);
        replay.map_or(0, |replay| at_ms.saturating_sub(replay.since_ms))
    }

    /// `depth` is the depth of finality.
    pub fn lag_of(&self, block: &FinalBlock, host_lag_ms: u64, depth: u64) -> BlockLag {
        let poll_ms = lag_since(block, self.held_at_ms);
        let across_hold_ms = host_lag_ms.max(lag_since(block, 0));
        // A slow node may have had a block unread for long when its hold began.
        let read_ms = if self.was_slow_before_hold { across_hold_ms } else { host_lag_ms.max(poll_ms) };
        let replay_ms = self.replay_lag_ms(block.height, block.at_ms, depth);
        BlockLag { read_ms, poll_ms, across_hold_ms: across_hold_ms.max(replay_ms) }
    }

    /// Whether a poll may still show a block that was final at this time.
    pub fn may_show_block_of(&self, at_ms: u64) -> bool {
        self.read_until_ms.is_some_and(|until_ms| until_ms < at_ms)
    }
}

/// The lag that slow or failed polls have caused after `since_ms`, or 0 if it is too short to count.
fn lag_since(block: &FinalBlock, since_ms: u64) -> u64 {
    let lag_ms = block.poll_lag_ms.min(block.at_ms.saturating_sub(since_ms));
    if lag_ms as f64 > LAG_MS { lag_ms } else { 0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK_MS: u64 = 1_000;

    fn answer(at_ms: u64, final_height: u64, head: u64) -> NodeObserved {
        let unfinal_blocks = head - final_height;
        NodeObserved {
            up: true,
            read_until_ms: Some(at_ms),
            final_height,
            unfinal_blocks,
            ..NodeObserved::default()
        }
    }

    fn may_be_replayed(polls: &Polls, height: u64, depth: u64) -> bool {
        let block = FinalBlock { height, at_ms: 100_000, ..FinalBlock::default() };
        polls.lag_of(&block, 0, depth).across_hold_ms > 0
    }

    #[test]
    fn a_node_may_replay_a_block_for_each_block_time_in_which_it_ran_unseen() {
        let highest = |(hold, held_at_ms): (Hold, u64)| {
            let mut polls = Polls::default();
            for (now_ms, hold) in [(1_000, Hold::default()), (held_at_ms, hold), (5_000, hold)] {
                polls.see(now_ms, &answer(1_000, 14, 20), hold);
            }
            polls.see_end(5_100, BLOCK_MS);
            (0..30).rfind(|height| may_be_replayed(&polls, *height, 6))
        };
        let paused = Hold { is_held: true, ..Hold::default() };
        let shutting_down = Hold { is_ended: true, ..paused };
        let cases = [(shutting_down, 1_100), (paused, 1_100), (paused, 3_100)];
        assert_eq!(cases.map(highest), [Some(19), Some(15), Some(17)]);
    }

    #[test]
    fn a_late_report_of_the_old_process_does_not_end_the_replay() {
        let mut polls = Polls::default();
        polls.see(1_000, &answer(1_000, 20, 20), Hold::default());
        polls.see_end(1_100, BLOCK_MS);
        for up in [false, true, true] {
            polls.see(1_100, &NodeObserved { up, ..answer(1_000, 25, 25) }, Hold::default());
        }
        assert_eq!([26, 27].map(|height| may_be_replayed(&polls, height, 0)), [true, false]);
    }

    #[test]
    fn an_epoch_is_not_replayed_once_the_head_has_passed_all_that_the_old_process_may_have_had() {
        let mut polls = Polls::default();
        polls.see(1_000, &answer(1_000, 32, 95), Hold::default());
        polls.see_end(1_100, BLOCK_MS);
        let replayed = [96, 97, 98].map(|head| {
            polls.see(9_000, &answer(9_000, 32, head), Hold::default());
            may_be_replayed(&polls, 64, 0)
        });
        assert_eq!(replayed, [true, true, false]);
    }
}

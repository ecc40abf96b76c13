//! Blocks that a polled node may have made unseen during a fault.
//!
//! A node keeps making blocks while its API is closed for a shutdown, or while a fault suspends the sidecar
//! that serves the API. Afterwards, it may answer with lower heights while it replays its blocks. These
//! blocks look exactly like new ones, so only their heights and the chain's pace can distinguish them.

use netsplit_spec::MAIN_PROCESS;
use serde::{Deserialize, Serialize};

use super::{
    NodeState, Nodes,
    block_time::{Fresh, Hidden},
};
use crate::experiment::{
    NodeObserved,
    limits::UNREAD_MS,
    record::{
        Recorded,
        faults::history::{BeforeStep, Condition, Conditions},
        step::Arrival,
    },
    span::Span,
};

/// After an outage, an API may lag behind its node for this many times as long as the chain ran unseen. That
/// is enough if the API catches up at one and a half times the chain's pace.
const CATCH_UP_FACTOR: u64 = 2;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unseen {
    /// The node's head, and when it got there.
    latest: Mark,
    /// The latest time for which an upper bound of the node's head is known, and that bound.
    known: Mark,
    /// The highest final height that the node has reported.
    known_final: u64,
    /// The latest period in which it could make no block, because it was paused or down. The time before the
    /// run is the first such period.
    idle: Span,
    /// Whether the `idle` period has ended.
    is_running: bool,
    outage: Outage,
    /// The time at which the node's current shutdown began.
    shutdown_since_ms: Option<u64>,
    /// Whether the node's own process has exited while a fault suspends one of its sidecars.
    has_exited: bool,
    pub replay: Option<Replay>,
    /// The last time at which the node was idle, and its peers had shown more blocks than it can have had. It has
    /// hidden no block from before that time.
    pub overtaken_at_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Mark {
    at_ms: u64,
    head: u64,
}

impl Mark {
    fn raise(&mut self, at_ms: u64, head: u64) {
        *self = Self { at_ms: self.at_ms.max(at_ms), head: self.head.max(head) };
    }
}

/// A period in which the API did not answer, because a fault had suspended a sidecar. Afterwards, that
/// sidecar has to fetch the node's blocks.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Outage {
    /// Whether the API still has not answered. It may take a long time to start after the heal.
    goes_on: bool,
    /// The time until which the API may be catching up.
    lags_until_ms: u64,
    /// Whether the chain had no witness during the outage, so that it may be ahead of all nodes' answers.
    has_hidden_chain: bool,
}

/// The blocks that a node may have made unseen, and may show as if they were new.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replay {
    /// The blocks were made after this time.
    pub since_ms: u64,
    /// How long the chain may have made progress unseen.
    pub lasted_ms: u64,
    /// The time up to which the unseen blocks have been counted.
    counted_until_ms: u64,
    /// The highest of these blocks.
    pub head: u64,
    /// The highest of these blocks that can have been final.
    highest_final: u64,
    /// The last step of finality that may be replayed is the first one above this height.
    last_step_above: u64,
    stage: Stage,
    /// Whether netsplit had never caught up with the node or with a witness, so that nothing limits these blocks.
    pub is_unbounded: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    Open,
    /// The node has a higher head. At this time it began to show a step of finality, which may come in
    /// pieces.
    Ending(u64),
    /// Later steps are new, even if they finalize old blocks, as an epoch does.
    Over,
}

/// The bounds on the blocks that a node can have made unseen.
#[derive(Clone, Copy)]
struct Bounds {
    /// The highest head and final height that any node has shown.
    chain_head: u64,
    chain_final: u64,
    depth: u64,
    block_interval_ms: u64,
    /// Whether every quorum includes a node that is being read (a witness), so that the chain cannot advance
    /// unseen.
    has_witness: bool,
}

impl Recorded {
    /// Updates the blocks that each node may have made unseen.
    pub(crate) fn note_unseen(&mut self, arrival: &Arrival<'_>) {
        let (now_ms, observed, before) = (self.now_ms, arrival.input.observed, &arrival.before);
        if !self.nodes.are_polled {
            return;
        }
        let is_hidden = |index: &&usize| {
            let (node, conditions) = (&self.nodes.list[**index], before.of(**index));
            let is_stopping = conditions.is(Condition::Down) || conditions.is_frozen();
            node.unseen.is_running
                && (is_stopping || node.is_unread(now_ms) || node.unseen.is_catching_up(now_ms))
        };
        let hidden_votes = self.finality.votes(self.finality.makers.iter().filter(is_hidden));
        let depth = u64::from(self.finality.depth);
        let heads = self.nodes.list.iter().map(|node| node.unseen.latest.head);
        let has_fault =
            self.faults.iter().any(|fault| fault.is_outstanding() && fault.heal_requested_at_ms.is_none());
        let bounds = Bounds {
            chain_head: heads.fold(self.nodes.height.saturating_add(depth), u64::max),
            chain_final: self.nodes.height,
            depth,
            block_interval_ms: self.pace.block_interval_ms(self.block_time_ms),
            has_witness: hidden_votes < self.finality.quorum.unwrap_or(1),
        };
        let gone = NodeObserved::default();
        for (index, node) in self.nodes.list.iter_mut().enumerate() {
            let conditions = before.of(index);
            let Some(read_until_ms) = node.polls.read_until_ms else { continue };
            let seen = observed.node(index, &node.name).unwrap_or(&gone);
            let has_ended = node.up && (!seen.up || node.has_restarted(seen));
            if bounds.has_witness && node.unseen.is_running {
                // It takes a while to notice that a witness no longer answers.
                node.unseen.record_known_head(now_ms, now_ms.saturating_sub(UNREAD_MS), bounds.chain_head);
            }
            // A node may exit because it has lost its sidecar, and then stays down until the heal.
            let has_exited =
                node.unseen.has_exited || node.newly_exited(seen).any(|process| process == MAIN_PROCESS);
            node.unseen.has_exited = conditions.is_partial() && has_exited;
            let is_silent = node.is_unread(now_ms) || !seen.up || !seen.following;
            let unread = Span::new(read_until_ms, now_ms + node.polls.lag_ms);
            // An API that is slow to return, or to catch up, also hides the blocks of the next fault.
            let is_not_back = node.is_unread(now_ms) && node.unseen.open_replay().is_some();
            let is_still_behind = has_fault && (is_not_back || node.unseen.may_lag(now_ms));
            // A frozen node that answers can hide only the blocks that it had when it stopped.
            let has_just_frozen = conditions.is_frozen() && node.unseen.ran_lately(unread.to_ms);
            if has_ended
                || has_just_frozen
                || (conditions.is(Condition::Suspended) && is_silent)
                || is_still_behind
            {
                node.unseen.extend(unread, bounds);
            }
            let has_lost_sidecar = conditions.is(Condition::Down)
                && node.newly_exited(seen).any(|process| process != MAIN_PROCESS);
            let was_out = conditions.is_partial() || has_lost_sidecar || node.unseen.outage.goes_on;
            node.unseen.outage.goes_on = was_out && is_silent;
            if was_out && node.runs_unread(now_ms) {
                node.unseen.allow_to_catch_up(unread, bounds.has_witness);
            }
            node.unseen.see(now_ms, seen, conditions, depth);
            let is_passed =
                |replay: Replay| !replay.is_unbounded && bounds.chain_final > replay.highest_final;
            if !node.unseen.is_running && is_silent && node.unseen.open_replay().is_some_and(is_passed) {
                node.unseen.overtaken_at_ms = now_ms;
            }
        }
    }
}

impl Nodes {
    /// Widens the intervals of the blocks that may be replays. Any node that reports a block may have fetched it from
    /// a node that replayed it after a fault.
    pub(crate) fn mark_replayed(&self, fresh: &mut [Fresh], before: &BeforeStep) {
        let replaying: Vec<(usize, &NodeState)> =
            self.list.iter().enumerate().filter(|(_, node)| node.unseen.replay.is_some()).collect();
        for block in fresh {
            let is_source = |(index, node): &&(usize, &NodeState)| {
                *index == block.node || (node.up && !before.of(*index).is(Condition::Suspended))
            };
            let hidden = |&(index, node): &(usize, &NodeState)| {
                let replay = node.unseen.replay_of(block.height)?;
                let since_ms = replay.since_ms.max(node.unseen.overtaken_at_ms);
                Some(Hidden { node: index, since_ms, unseen_ms: replay.lasted_ms })
            };
            if let Some(replay) =
                replaying.iter().filter(is_source).filter_map(hidden).min_by_key(|one| one.since_ms)
            {
                let since_ms =
                    block.time.hidden.map_or(replay.since_ms, |own| own.since_ms.min(replay.since_ms));
                block.time.hidden = Some(Hidden { since_ms, ..replay });
            }
        }
    }

    /// Returns whether a slow poll or a replay may still show a head that a node had at `at_ms`.
    pub(crate) fn may_hide_head_of(&self, now_ms: u64, at_ms: u64) -> bool {
        let mut running = self.list.iter().filter(|node| node.up && node.is_honest());
        running.any(|node| node.polls.may_show_block_of(at_ms) || node.unseen.is_replaying(now_ms))
    }

    /// Returns how long the chain may have made progress unseen after its highest known block.
    pub fn unseen_ms(&self) -> u64 {
        let replays =
            self.list.iter().filter_map(|node| node.unseen.replay_of(self.height.saturating_add(1)));
        replays.map(|replay| replay.lasted_ms).max().unwrap_or(0)
    }
}

impl NodeState {
    fn is_unread(&self, now_ms: u64) -> bool {
        self.polls.may_show_block_of(now_ms.saturating_sub(UNREAD_MS))
    }

    /// Returns whether the node may be making blocks that no poll shows.
    pub fn runs_unread(&self, now_ms: u64) -> bool {
        // A sidecar may answer for a node that is shutting down.
        let is_in_long_shutdown =
            self.unseen.shutdown_since_ms.is_some_and(|since_ms| now_ms > since_ms + UNREAD_MS);
        self.unseen.is_running && (self.is_unread(now_ms) || is_in_long_shutdown)
    }
}

impl Unseen {
    fn open_replay(&self) -> Option<Replay> {
        self.replay.filter(|replay| replay.stage == Stage::Open)
    }

    fn allow_to_catch_up(&mut self, unread: Span, has_witness: bool) {
        let since_ms = unread.from_ms.max(self.idle.to_ms);
        let lasted_ms = unread.to_ms.saturating_sub(since_ms);
        // A shorter time may be only the distance between two polls.
        if lasted_ms > 2 * UNREAD_MS {
            self.outage.has_hidden_chain = self.may_lag(unread.to_ms) || !has_witness;
            self.outage.lags_until_ms =
                self.outage.lags_until_ms.max(unread.to_ms + CATCH_UP_FACTOR * lasted_ms);
        }
    }

    /// Returns whether the node's API may still show old blocks after a fault on a sidecar.
    pub fn is_catching_up(&self, now_ms: u64) -> bool {
        now_ms < self.outage.lags_until_ms
    }

    /// Returns whether the API is [catching up](Self::is_catching_up) on blocks that no other node has shown.
    fn may_lag(&self, now_ms: u64) -> bool {
        self.outage.has_hidden_chain && self.is_catching_up(now_ms)
    }

    /// Returns whether the node's head is still moving through blocks that it may have made unseen.
    pub fn is_replaying(&self, now_ms: u64) -> bool {
        self.open_replay().is_some() && now_ms < self.latest.at_ms + UNREAD_MS
    }

    /// Returns whether the node has just passed its replay, and no poll has confirmed its head yet. A fault at
    /// this moment would count the whole time of that replay as unseen again.
    pub fn is_leaving_replay(&self, now_ms: u64) -> bool {
        let stage = self.replay.map(|replay| replay.stage);
        matches!(stage, Some(Stage::Ending(at_ms)) if now_ms < at_ms + 2 * UNREAD_MS)
    }

    /// Records the highest head that answers have shown by `at_ms`. It ignores the answers of a replaying
    /// node, because they do not show how far the node really is.
    fn record_known_head(&mut self, now_ms: u64, at_ms: u64, head: u64) {
        if self.is_replaying(now_ms) || self.may_lag(now_ms) {
            return;
        }
        self.known.raise(at_ms, head);
        if let Some(replay) = self.open_replay() {
            self.known.raise(replay.counted_until_ms, replay.head.saturating_sub(1));
        }
    }

    /// Returns whether the other nodes' reports from this node's last moments may still arrive.
    fn ran_lately(&self, at_ms: u64) -> bool {
        self.is_running || at_ms <= self.idle.from_ms + UNREAD_MS
    }

    /// Adds the blocks that the node can have made by the end of a time in which it was not read.
    fn extend(&mut self, unread: Span, bounds: Bounds) {
        let from_ms = self.known.at_ms;
        let idle_until_ms = if self.is_running { self.idle.to_ms } else { unread.to_ms };
        let idle_ms = Span::new(self.idle.from_ms.max(from_ms), idle_until_ms).lasts_ms();
        let ran_ms = Span::new(from_ms, unread.to_ms).lasts_ms().saturating_sub(idle_ms);
        let lasted_ms = if bounds.has_witness { 0 } else { ran_ms };
        let made = lasted_ms / bounds.block_interval_ms.max(1);
        let new = Replay {
            since_ms: if self.may_lag(unread.to_ms) { from_ms } else { unread.from_ms },
            ..Replay::default()
        };
        let mut replay = self.open_replay().unwrap_or(new);
        replay.lasted_ms = replay.lasted_ms.max(lasted_ms);
        replay.is_unbounded |= from_ms == 0 && !bounds.has_witness;
        if !bounds.has_witness && self.is_running {
            replay.counted_until_ms = unread.to_ms;
        }
        replay.raise(
            self.known.head.saturating_add(made),
            self.known_final.saturating_add(made),
            bounds.depth,
        );
        if self.ran_lately(unread.to_ms) {
            replay.raise(bounds.chain_head, bounds.chain_final, bounds.depth);
        }
        self.replay = Some(replay);
    }

    fn see(&mut self, now_ms: u64, seen: &NodeObserved, conditions: Conditions<'_>, depth: u64) {
        let head = seen.final_height.saturating_add(seen.unfinal_blocks);
        if head != self.latest.head {
            self.latest = Mark { at_ms: now_ms, head };
        }
        if let Some(replay) = &mut self.replay {
            // Some nodes follow the chain without their own process, such as a validator client, and replay nothing.
            let has_no_old_step = conditions.is_frozen() || seen.final_height > replay.last_step_above;
            match replay.stage {
                // The last reports of the old process may arrive after its end.
                Stage::Open if !seen.up => replay.raise(head, seen.final_height, depth),
                Stage::Open if head > replay.head && has_no_old_step => {
                    replay.stage = Stage::Ending(now_ms);
                }
                Stage::Ending(at_ms) if seen.read_until_ms > Some(at_ms) => replay.stage = Stage::Over,
                Stage::Open | Stage::Ending(_) | Stage::Over => {}
            }
        }
        // A sidecar that serves the API may learn of blocks only now and then, and of none once its node
        // shuts down.
        let trusted_ms =
            |read_ms: u64| if conditions.is(Condition::Down) { 0 } else { read_ms.saturating_sub(UNREAD_MS) };
        let current_ms =
            seen.read_until_ms.map(|read_ms| read_ms.min(self.latest.at_ms.max(trusted_ms(read_ms))));
        if let Some(at_ms) = current_ms.filter(|at_ms| *at_ms > self.known.at_ms) {
            self.record_known_head(now_ms, at_ms, head);
        }
        // On a fast chain, the reader may always be a few blocks behind. The node's answer still limits its head,
        // unless it is replaying.
        if let Some((unread_head, answered_ms)) = seen.unread_head.zip(seen.answered_at_ms)
            && self.open_replay().is_none()
            && trusted_ms(answered_ms) > self.known.at_ms
        {
            self.record_known_head(now_ms, trusted_ms(answered_ms), unread_head);
        }
        self.known_final = seen.final_height;
        self.shutdown_since_ms =
            (conditions.is(Condition::Down) && seen.up).then(|| self.shutdown_since_ms.unwrap_or(now_ms));
        let is_idle = conditions.is_frozen() || self.has_exited || (!seen.up && !conditions.is_partial());
        if !self.is_running {
            self.idle.to_ms = now_ms;
        } else if is_idle {
            self.idle = Span::new(now_ms, now_ms);
        }
        self.is_running = !is_idle;
    }

    /// Returns the replay that may include the final block at this height.
    pub fn replay_of(&self, height: u64) -> Option<Replay> {
        self.replay.filter(|replay| replay.stage != Stage::Over && height <= replay.highest_final)
    }
}

impl Replay {
    /// Extends the replay to these heights, plus one more block and one more step of finality.
    fn raise(&mut self, head: u64, final_height: u64, depth: u64) {
        self.head = self.head.max(head.saturating_add(1));
        self.highest_final = self.head.saturating_sub(depth);
        self.last_step_above = self.last_step_above.max(final_height);
    }
}

#[cfg(test)]
mod tests;

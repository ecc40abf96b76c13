//! Blocks that a polled node may have made unseen during a fault.
//!
//! A node goes on while its API is closed for a shutdown, or while a fault holds the sidecar that serves the API. Afterwards it
//! may answer with lower heights while it replays its blocks. These then look exactly like new ones, so only their heights and
//! the chain's pace can tell them apart.

use serde::{Deserialize, Serialize};

use super::{
    State, is_default,
    nodes::{Hold, NodeState},
    observed::{NodeObserved, Observed},
    span::Span,
};

/// A node that has not been read for this long has missed a status.
const UNREAD_MS: u64 = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Unseen {
    /// The node's head at the last step.
    head: u64,
    /// The latest time in which it could make no block, because it was paused or down. The time before the run is the first.
    idle: Span,
    /// Whether that time has ended.
    is_running: bool,
    witnessed: Witnessed,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replay: Option<Replay>,
}

/// The last step at which the node ran, and the chain could not get ahead unseen.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Witnessed {
    at_ms: u64,
    head: u64,
}

/// The blocks that a node may have made unseen, and may show as if they were new.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Replay {
    /// They are from after this time.
    pub since_ms: u64,
    /// For how long the chain may have gone on unseen.
    pub lasted_ms: u64,
    /// The highest of them, and the highest that can have been final.
    pub head: u64,
    highest_final: u64,
    /// The final height that the node had shown before.
    shown: u64,
    #[serde(default, skip_serializing_if = "is_default")]
    stage: Stage,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
enum Stage {
    #[default]
    Open,
    /// The node has a higher head, and has begun at this time to show a step of finality, which may come in pieces.
    Ending(u64),
    /// Later steps are new, even if they finalize old blocks, as an epoch does.
    Over,
}

/// A new block that may be replayed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Replayed {
    /// The node that may have had it.
    pub node: usize,
    /// How old it may be.
    pub age_ms: u64,
    /// See [`Replay::lasted_ms`].
    pub unseen_ms: u64,
}

/// What limits the blocks that a node can have made unseen.
#[derive(Clone, Copy)]
struct Bounds {
    /// The highest head that the final blocks of all nodes imply.
    known_head: u64,
    depth: u64,
    block_interval_ms: u64,
    /// Every quorum includes a node that is being read, so the chain cannot get ahead unseen.
    has_witness: bool,
}

impl State {
    /// To be called before the nodes take in this observation. `holds` is by node.
    pub(super) fn note_unseen(&mut self, now_ms: u64, observed: &Observed, holds: &[Hold]) {
        if !self.nodes.are_polled {
            return;
        }
        let is_unread = |node: &NodeState| node.polls.may_show_block_of(now_ms.saturating_sub(UNREAD_MS));
        let is_hidden = |index: &&usize| {
            let node = &self.nodes.list[**index];
            node.unseen.is_running && (holds[**index].is_ended || is_unread(node))
        };
        let hidden_makers = self.finality.makers.iter().filter(is_hidden).count();
        let depth = u64::from(self.finality.depth);
        let bounds = Bounds {
            known_head: self.nodes.height.saturating_add(depth),
            depth,
            block_interval_ms: self.pace.block_interval_ms(self.block_time_ms),
            has_witness: hidden_makers < self.finality.quorum.unwrap_or(1),
        };
        let gone = NodeObserved::default();
        for ((index, node), hold) in self.nodes.list.iter_mut().enumerate().zip(holds) {
            let Some(read_until_ms) = node.polls.read_until_ms else { continue };
            let seen = observed.node(index, &node.name).unwrap_or(&gone);
            let has_ended = node.up && (!seen.up || node.has_restarted(seen));
            if bounds.has_witness && node.unseen.is_running {
                node.unseen.witnessed = Witnessed { at_ms: now_ms, head: bounds.known_head };
            }
            if has_ended || (hold.is_held && (is_unread(node) || !seen.up || !seen.following)) {
                let unread = Span::new(read_until_ms, now_ms + node.polls.lag_ms);
                node.unseen.extend(unread, node.height, bounds);
            }
            node.unseen.see(now_ms, seen, *hold, depth);
        }
    }
}

impl Unseen {
    /// The node has shown the final height `shown`, and has not been read since.
    fn extend(&mut self, unread: Span, shown: u64, bounds: Bounds) {
        // It takes a while to notice that a witness no longer answers.
        let from_ms = unread.from_ms.max(self.witnessed.at_ms.saturating_sub(UNREAD_MS));
        let idle_until_ms = if self.is_running { self.idle.to_ms } else { unread.to_ms };
        let idle_ms = Span::new(self.idle.from_ms.max(from_ms), idle_until_ms).lasts_ms();
        let ran_ms = Span::new(from_ms, unread.to_ms).lasts_ms().saturating_sub(idle_ms);
        let lasted_ms = if bounds.has_witness { 0 } else { ran_ms };
        let made = lasted_ms / bounds.block_interval_ms.max(1);
        // A node may be one block ahead of all others, whose reports from its last moments arrive a little later.
        let has_just_run = self.is_running || unread.to_ms <= self.idle.from_ms + UNREAD_MS;
        let known_head = if has_just_run { bounds.known_head } else { 0 };
        let head = self.head.max(self.witnessed.head).saturating_add(made).max(known_head).saturating_add(1);
        let new =
            Replay { since_ms: unread.from_ms, lasted_ms, head, highest_final: 0, shown, stage: Stage::Open };
        let mut replay = self.replay.filter(|earlier| earlier.stage == Stage::Open).unwrap_or(new);
        replay.lasted_ms = replay.lasted_ms.max(lasted_ms);
        replay.raise(head, shown, bounds.depth);
        self.replay = Some(replay);
    }

    fn see(&mut self, now_ms: u64, seen: &NodeObserved, hold: Hold, depth: u64) {
        self.head = seen.final_height.saturating_add(seen.unfinal_blocks);
        if let Some(replay) = &mut self.replay {
            match replay.stage {
                // The last reports of the old process may arrive after its end.
                Stage::Open if !seen.up => {
                    replay.raise(self.head.saturating_add(1), seen.final_height, depth);
                }
                Stage::Open if self.head > replay.head && seen.final_height > replay.shown => {
                    replay.stage = Stage::Ending(now_ms);
                }
                Stage::Ending(at_ms) if seen.read_until_ms > Some(at_ms) => replay.stage = Stage::Over,
                Stage::Open | Stage::Ending(_) | Stage::Over => {}
            }
        }
        let is_idle = hold.is_frozen || (!seen.up && !hold.is_partial);
        if !self.is_running {
            self.idle.to_ms = now_ms;
        } else if is_idle {
            self.idle = Span::new(now_ms, now_ms);
        }
        self.is_running = !is_idle;
    }

    /// The replay that may include the final block of this height.
    pub fn replay_of(&self, height: u64) -> Option<Replay> {
        self.replay.filter(|replay| replay.stage != Stage::Over && height <= replay.highest_final)
    }
}

impl Replay {
    fn raise(&mut self, head: u64, shown: u64, depth: u64) {
        self.head = self.head.max(head);
        self.highest_final = self.head.saturating_sub(depth);
        self.shown = self.shown.max(shown);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BOUNDS: Bounds = Bounds { known_head: 0, depth: 0, block_interval_ms: 1_000, has_witness: false };
    const FREE: Hold =
        Hold { is_held: false, is_ended: false, stays_ended: false, is_frozen: false, is_partial: false };
    const HELD: Hold = Hold { is_held: true, ..FREE };

    fn answer(final_height: u64, head: u64) -> NodeObserved {
        let unfinal_blocks = head - final_height;
        NodeObserved {
            up: true,
            read_until_ms: Some(1_000),
            final_height,
            unfinal_blocks,
            ..NodeObserved::default()
        }
    }

    /// The node was last read at 1 s with the head 20, is held from `held_at_ms` on, and is still unread at 5.1 s.
    fn highest_replayed(hold: Hold, held_at_ms: u64, up: bool, bounds: Bounds) -> Option<u64> {
        let mut unseen = Unseen::default();
        unseen.see(1_000, &answer(14, 20), FREE, bounds.depth);
        unseen.see(held_at_ms, &NodeObserved { up, ..answer(14, 20) }, hold, bounds.depth);
        unseen.extend(Span::new(1_000, 5_100), 14, bounds);
        (0..99).rfind(|height| unseen.replay_of(*height).is_some())
    }

    #[test]
    fn a_node_may_replay_a_block_for_each_block_time_in_which_it_ran_unseen() {
        let highest = |(hold, at_ms, up): (Hold, u64, bool)| highest_replayed(hold, at_ms, up, BOUNDS);
        let (ending, frozen) = (Hold { is_ended: true, ..HELD }, Hold { is_frozen: true, ..HELD });
        assert_eq!([(ending, 1_100, true), (ending, 1_100, false)].map(highest), [Some(25), Some(21)]);
        assert_eq!([(frozen, 1_100, true), (frozen, 3_100, true)].map(highest), [Some(21), Some(23)]);
        assert_eq!(highest((Hold { is_partial: true, ..HELD }, 1_100, false)), Some(25));
        assert_eq!(highest_replayed(ending, 1_100, true, Bounds { depth: 6, ..BOUNDS }), Some(19));
    }

    #[test]
    fn a_node_is_at_most_one_block_ahead_of_a_witness() {
        let bounds = Bounds { known_head: 22, has_witness: true, ..BOUNDS };
        assert_eq!(highest_replayed(HELD, 1_100, true, bounds), Some(23));
    }

    fn ended_at(final_height: u64, head: u64) -> Unseen {
        let mut unseen = Unseen::default();
        unseen.see(1_000, &answer(final_height, head), FREE, 0);
        unseen.extend(Span::new(1_000, 1_100), final_height, BOUNDS);
        unseen
    }

    #[test]
    fn a_late_report_of_the_old_process_does_not_end_the_replay() {
        let mut unseen = ended_at(20, 20);
        for up in [false, true, true] {
            unseen.see(1_100, &NodeObserved { up, ..answer(25, 25) }, FREE, 0);
        }
        assert_eq!([26, 27].map(|height| unseen.replay_of(height).is_some()), [true, false]);
    }

    #[test]
    fn the_first_epoch_after_a_restart_may_be_replayed_however_far_the_head_has_got() {
        let mut unseen = ended_at(0, 95);
        let steps = [(0, 8_000), (0, 8_500), (16, 8_500), (32, 8_500), (64, 9_500)];
        let replayed = steps.map(|(final_height, read_until_ms)| {
            let seen = NodeObserved { read_until_ms: Some(read_until_ms), ..answer(final_height, 99) };
            unseen.see(9_000, &seen, FREE, 0);
            unseen.replay_of(final_height).is_some()
        });
        assert_eq!(replayed, [true, true, true, true, false]);
    }
}

//! What the engine tells of its current round.

use malachitebft_core_types::VoteType;
use netsplit_core::{Address, Height};

use super::{Core, Engine};
use crate::{Application, LogStorage, convert};

/// The state of the current height, for status pages and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundState {
    /// The height being decided.
    pub height: Height,
    /// `None` before the height's first round.
    pub round: Option<u32>,
    /// `unstarted`, `propose`, `prevote`, `precommit` or `commit`.
    pub step: &'static str,
    pub proposer: Address,
    /// Power of the prevotes and precommits held for this round, and the set's total.
    pub prevote_power: u64,
    pub precommit_power: u64,
    pub total_power: u64,
    /// Rounds of the locked and the valid block.
    pub locked_round: Option<u32>,
    pub valid_round: Option<u32>,
    /// Neighbours with a session, and the greatest height that one of them has proven to decide.
    pub peers: usize,
    pub best_peer_height: Height,
    /// Times that the sign guard refused a second message. Anything but 0 is a defect.
    pub guard_refusals: u64,
}

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Height, round and step as in [`RoundState`], cheap enough to ask after every input.
    pub fn position(&self) -> (Height, Option<u32>, &'static str) {
        (self.height(), self.core.driver.round().as_u32(), step_name(&self.core))
    }

    pub fn round_state(&self) -> RoundState {
        let (driver, host) = (&self.core.driver, &self.host);
        let round = driver.round();
        let power = |kind| driver.votes().per_round(round).map_or(0, |votes| votes.votes().weight_sum(kind));
        let state = driver.round_state();
        RoundState {
            height: self.height(),
            round: round.as_u32(),
            step: step_name(&self.core),
            proposer: host.members.proposer(self.height(), convert::round(round)),
            prevote_power: power(VoteType::Prevote),
            precommit_power: power(VoteType::Precommit),
            total_power: host.members.set.total_power(),
            locked_round: state.locked.as_ref().and_then(|value| value.round.as_u32()),
            valid_round: state.valid.as_ref().and_then(|value| value.round.as_u32()),
            peers: host.gossip.len(),
            best_peer_height: host.proven_height + 1,
            guard_refusals: host.guard.refused,
        }
    }
}

fn step_name(core: &Core) -> &'static str {
    let driver = &core.driver;
    match () {
        () if driver.step_is_propose() => "propose",
        () if driver.step_is_prevote() => "prevote",
        () if driver.step_is_precommit() => "precommit",
        () if driver.step_is_commit() => "commit",
        () => "unstarted",
    }
}

//! What the engine reports about its current round.

use malachitebft_core_types::VoteType;
use netsplit_core::{Address, Height};

use super::{Core, Engine, Host};
use crate::{Application, LogStorage, convert};

/// The state of the current height, for status pages and metrics.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoundState {
    /// The height being decided.
    pub height: Height,
    /// The current round, or `None` before the height's first round.
    pub round: Option<u32>,
    /// The current step: `unstarted`, `propose`, `prevote`, `precommit` or `commit`.
    pub step: &'static str,
    pub proposer: Address,
    /// The voting power of the prevotes received in this round. The next two fields give the same for the
    /// precommits, and the total power of the validator set.
    pub prevote_power: u64,
    pub precommit_power: u64,
    pub total_power: u64,
    /// The round of the locked block. The next field gives the round of the valid block.
    pub locked_round: Option<u32>,
    pub valid_round: Option<u32>,
    /// The number of neighbours with a session. The next field gives the greatest height that one of them has
    /// proven to be deciding.
    pub peers: usize,
    pub best_peer_height: Height,
    /// The number of times that the sign guard refused to sign a second message. Anything but 0 is a defect.
    pub guard_refusals: u64,
}

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Returns the height, round and step as in [`RoundState`]. It is cheap enough to call after every input.
    pub fn position(&self) -> (Height, Option<u32>, &'static str) {
        (self.height(), self.core.driver.round().as_u32(), step_name(&self.core))
    }

    /// Returns the highest height for which a validator is known to have taken part, or 0. This node's own votes do
    /// not count, because they may never have left it.
    pub fn signed_height(&self, validator: &Address) -> Height {
        self.host.signed_height(validator)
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

impl<A, L> Host<A, L> {
    pub(super) fn signed_height(&self, validator: &Address) -> Height {
        self.signed_heights.get(validator).copied().unwrap_or(0)
    }

    pub(super) fn note_signer(&mut self, validator: Address, height: Height) {
        let known = self.signed_heights.entry(validator).or_default();
        *known = height.max(*known);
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

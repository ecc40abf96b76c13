//! Verified votes and proposals of the current height and the next. They are sent to neighbours that are
//! missing them, and fed to the core once their height begins. The pool is bounded by the number of rounds
//! that the engine admits and by the size of the validator set.

use std::collections::BTreeMap;
use std::time::Duration;

use netsplit_core::sign_bytes::VoteKind;
use netsplit_core::{Commit, Hash, Height, ValidatorSet};

use crate::message::{Proposal, Vote};

/// The key of a vote: its height, round and kind, and the validator's index.
type VoteKey = (Height, u32, VoteKind, usize);

#[derive(Debug)]
struct Entry {
    vote: Vote,
    /// The first vote seen that conflicts with `vote`. Further ones prove no more.
    conflicting: Option<Vote>,
}

#[derive(Debug, Default)]
pub(crate) struct Pool {
    votes: BTreeMap<VoteKey, Entry>,
    /// The proposals by height and round. At most two are kept for a round, since the second one already
    /// proves that the proposer equivocates.
    proposals: BTreeMap<(Height, u32), Vec<Proposal>>,
    /// The latest round of each height, and the time at which that round's first proposal arrived.
    proposed_at: BTreeMap<Height, (u32, Duration)>,
}

/// How a vote relates to those in the pool.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Novelty {
    New,
    /// The pool contains the same vote, with this or another signature.
    Held,
    /// The vote is the first that conflicts with the one in the pool.
    Conflicting,
    /// The vote is a further conflicting one, which proves nothing new.
    Redundant,
}

impl Pool {
    pub fn novelty(&self, vote: &Vote, index: usize) -> Novelty {
        match self.votes.get(&(vote.height, vote.round, vote.kind, index)) {
            None => Novelty::New,
            Some(entry) if entry.vote.block == vote.block => Novelty::Held,
            Some(Entry { conflicting: None, .. }) => Novelty::Conflicting,
            Some(Entry { conflicting: Some(other), .. }) if other.block == vote.block => Novelty::Held,
            Some(_) => Novelty::Redundant,
        }
    }

    /// Returns whether the pool contains exactly this vote, including its signature.
    pub fn holds(&self, vote: &Vote, index: usize) -> bool {
        self.votes
            .get(&(vote.height, vote.round, vote.kind, index))
            .is_some_and(|entry| entry.vote == *vote || entry.conflicting == Some(*vote))
    }

    /// Adds a verified vote.
    pub fn add_vote(&mut self, vote: Vote, index: usize) {
        let entry = self
            .votes
            .entry((vote.height, vote.round, vote.kind, index))
            .or_insert(Entry { vote, conflicting: None });
        if entry.vote.block != vote.block && entry.conflicting.is_none() {
            entry.conflicting = Some(vote);
        }
    }

    /// Returns the votes of a round that are not set in the bitmaps `prevotes` and `precommits`, where bit
    /// `i` stands for validator `i`.
    pub fn missing(
        &self,
        height: Height,
        round: u32,
        prevotes: u128,
        precommits: u128,
    ) -> impl Iterator<Item = Vote> + '_ {
        let first = (height, round, VoteKind::Prevote, 0);
        let last = (height, round, VoteKind::Precommit, usize::MAX);
        self.votes.range(first..=last).filter_map(move |(place, entry)| {
            let held = if place.2 == VoteKind::Prevote { prevotes } else { precommits };
            (held >> place.3 & 1 == 0).then_some(entry.vote)
        })
    }

    pub fn votes_at(&self, height: Height) -> impl Iterator<Item = Vote> + '_ {
        let first = (height, 0, VoteKind::Prevote, 0);
        let last = (height, u32::MAX, VoteKind::Precommit, usize::MAX);
        self.votes
            .range(first..=last)
            .flat_map(|(_, entry)| std::iter::once(entry.vote).chain(entry.conflicting))
    }

    /// Returns a commit for `block` if the precommits for it in one round form a quorum of `validators`.
    pub fn commit_of(&self, height: Height, block: &Hash, validators: &ValidatorSet) -> Option<Commit> {
        let mut rounds: BTreeMap<u32, (u64, Vec<_>)> = BTreeMap::new();
        let precommits = self.votes_at(height).filter(|vote| vote.kind == VoteKind::Precommit);
        for vote in precommits.filter(|vote| vote.block == Some(*block)) {
            let (power, signatures) = rounds.entry(vote.round).or_default();
            *power += validators.get(&vote.validator).map_or(0, |validator| validator.power);
            signatures.push((vote.validator, vote.signature));
        }
        let decided = rounds.into_iter().find(|(_, (power, _))| *power >= validators.quorum());
        decided.map(|(round, (_, signatures))| Commit::new(height, round, *block, signatures))
    }

    pub fn has_proposal(&self, proposal: &Proposal) -> bool {
        self.proposals(proposal.height, proposal.round).contains(proposal)
    }

    /// Returns whether a round already has the maximum number of proposals.
    pub fn proposals_full(&self, height: Height, round: u32) -> bool {
        self.proposals(height, round).len() >= 2
    }

    /// Adds a verified proposal that arrived (or was made) at `now`.
    pub fn add_proposal(&mut self, proposal: Proposal, now: Duration) {
        let held = self.proposals.entry((proposal.height, proposal.round)).or_default();
        if held.len() < 2 && !held.contains(&proposal) {
            held.push(proposal);
        }
        self.note_proposal(proposal.height, proposal.round, now);
    }

    /// Notes when a round's proposal was made or first seen.
    pub fn note_proposal(&mut self, height: Height, round: u32, now: Duration) {
        let latest = self.proposed_at.entry(height).or_insert((round, now));
        if round > latest.0 {
            *latest = (round, now);
        }
    }

    pub fn proposals(&self, height: Height, round: u32) -> &[Proposal] {
        self.proposals.get(&(height, round)).map_or(&[], Vec::as_slice)
    }

    pub fn proposals_at(&self, height: Height) -> impl Iterator<Item = &Proposal> {
        self.proposals.range((height, 0)..=(height, u32::MAX)).flat_map(|(_, held)| held)
    }

    /// Returns the proposal of `block` from the earliest round.
    pub fn proposal_of(&self, height: Height, block: &Hash) -> Option<&Proposal> {
        self.proposals_at(height).find(|proposal| proposal.block == *block)
    }

    /// Returns when the proposal of a height's latest round was first seen.
    pub fn proposed_at(&self, height: Height) -> Option<Duration> {
        self.proposed_at.get(&height).map(|(_, at)| *at)
    }

    /// Forgets heights below `height`.
    pub fn prune(&mut self, height: Height) {
        self.votes.retain(|place, _| place.0 >= height);
        self.proposals.retain(|place, _| place.0 >= height);
        self.proposed_at.retain(|at, _| *at >= height);
    }

    /// Forgets the votes and proposals from `height` on, because its validators differ from the expected
    /// ones.
    pub fn forget_from(&mut self, height: Height) {
        self.votes.retain(|place, _| place.0 < height);
        self.proposals.retain(|place, _| place.0 < height);
    }
}

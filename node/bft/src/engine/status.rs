//! The status exchange, which recovers lost messages. Neighbours send each other their state when they
//! connect and while a block is late. Each then sends what the other is missing, even if it has sent that
//! before.

use malachitebft_core_types::Round;
use malachitebft_core_votekeeper::keeper::PerRound;
use netsplit_core::sign_bytes::VoteKind;
use netsplit_core::{Address, Height};

use super::Engine;
use crate::convert;
use crate::io::PeerId;
use crate::message::{Message, PolkaCertificate, RoundCertificate, Status, SyncResponse};
use crate::search::lacks_quorum;
use crate::timers::Purpose;
use crate::{Application, LogStorage};

/// The number of status intervals that a passive follower waits before it considers a block late. This is
/// longer than a lost round takes. If many followers listened to all their neighbours whenever a block is
/// late, they would make the next block late, too.
const PASSIVE_GRACE: u32 = 3;

/// The validators whose votes have not arrived, grouped by the kind of vote.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingVotes {
    pub prevotes: Vec<Address>,
    pub precommits: Vec<Address>,
}

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Returns whether this node is a passive follower that is merely slow: its height is already decided, or
    /// its feeders still push decisions to it. Votes would slow it down further, along with each neighbour
    /// that fetches them for it. This stops being true when no block arrives, since validators may then need
    /// the node to relay their votes.
    fn needs_no_votes(&self) -> bool {
        let host = &self.host;
        let patience = host.config.block_time + PASSIVE_GRACE * host.config.timeouts.status;
        let is_advancing = host.advanced_at.is_some_and(|at| host.now < at + patience);
        let is_fed = || host.gossip.iter().any(|(_, peer)| peer.pushed_height >= host.last_commit.height);
        host.mutes.is_passive && !self.is_searching() && is_advancing && (self.lag() > 0 || is_fed())
    }

    fn is_searching(&self) -> bool {
        self.host.searches.is_on(self.height())
    }

    fn status(&self, reply: bool) -> Status {
        let (height, round) = (self.height(), self.core.round());
        let host = &self.host;
        // Report the votes in the core, not those in the pool. The core drops a superseded round certificate
        // together with its votes. If the status claimed those votes, no neighbour would send them again, and
        // the height could stall for ever.
        let (mut prevotes, mut precommits) = (0u128, 0u128);
        for vote in self.core.driver.votes().per_round(round).into_iter().flat_map(PerRound::received_votes) {
            if let Some(index) = host.members.set.index_of(&vote.validator.0) {
                match convert::kind(vote.kind) {
                    VoteKind::Prevote => prevotes |= 1 << index,
                    VoteKind::Precommit => precommits |= 1 << index,
                }
            }
        }
        let proposals = round.as_u32().map_or(&[][..], |round| host.pool.proposals(height, round));
        let lacks_polka = |pol: u32, block| {
            self.core.polka_certificate(Round::new(pol), &crate::context::Id(block)).is_none()
        };
        Status {
            height,
            // Neighbours supply nothing to a node without a round.
            round: round.as_u32().filter(|_| !self.needs_no_votes()),
            prevotes,
            precommits,
            has_proposal: proposals.iter().any(|p| host.bodies.get(height, &p.block).is_some()),
            has_polka: self.core.driver.polka_certificates().iter().any(|c| c.round == round),
            needs_polka: proposals.iter().find_map(|p| p.pol_round.filter(|pol| lacks_polka(*pol, p.block))),
            validator: host.config.validator_key.as_ref().map(|_| host.address),
            reply,
        }
    }

    /// Returns the validators whose votes of the current round this node does not have.
    pub fn missing_votes(&self) -> MissingVotes {
        let status = self.status(false);
        let missing = |held: u128| {
            let validators = self.host.members.set.iter().enumerate();
            validators
                .filter(|(index, _)| held & 1 << index == 0)
                .map(|(_, validator)| validator.address)
                .collect()
        };
        MissingVotes { prevotes: missing(status.prevotes), precommits: missing(status.precommits) }
    }

    pub(super) fn send_status(&mut self, peer: PeerId, reply: bool) {
        let status = self.status(reply);
        self.host.gossip.direct(peer, Message::Status(status));
    }

    /// Sends this node's status to all neighbours if a block is late, and sets the timer for the next check.
    /// As long as votes decide each block in time, nothing was lost, and a status would be of no use to any
    /// neighbour.
    pub(super) fn send_status_if_late(&mut self) {
        let host = &self.host;
        let every = host.config.timeouts.status;
        let grace = if host.mutes.is_passive { PASSIVE_GRACE * every } else { every / 2 };
        let late_at = host.decided_at.map(|at| at + host.config.block_time + grace);
        let left = late_at
            .map(|at| at.saturating_sub(host.now))
            .filter(|left| !left.is_zero() && !self.is_searching());
        if left.is_none() {
            if !self.needs_no_votes() {
                self.host.mutes.late(self.height());
            }
            self.host.send_mutes();
            self.send_status_to_all();
        }
        self.host.set_timer(Purpose::Status, left.unwrap_or(every).min(every));
    }

    fn send_status_to_all(&mut self) {
        let status = self.status(false);
        if let Some(round) = status.round.filter(|_| lacks_quorum(&status, &self.host.members.set)) {
            for vote in self.host.pool.missing(status.height, round, 0, 0) {
                self.host.gossip.spread(Message::Vote(vote), None);
            }
        }
        let peers: Vec<PeerId> = self.host.gossip.iter().map(|(id, _)| *id).collect();
        for peer in peers {
            self.host.gossip.direct(peer, Message::Status(status));
        }
    }

    /// Joins a [search](crate::search), if the neighbour's status is part of one.
    fn join_search(&mut self, status: &Status) {
        let height = self.height();
        let host = &mut self.host;
        // A new session exchanges statuses at any time, even in the middle of a healthy round.
        let due_at = host.advanced_at.map(|at| at + host.config.block_time);
        let is_due = due_at.is_some_and(|at| host.now >= at);
        let is_asked = status.height == height && !status.reply && lacks_quorum(status, &host.members.set);
        if host.mutes.is_follower && is_due && is_asked && host.searches.begin(height) {
            self.send_status_if_late();
        }
    }

    pub(super) fn on_status(&mut self, from: PeerId, status: &Status) {
        let now = self.host.now;
        let Some(peer) = self.host.gossip.get_mut(&from) else { return };
        peer.height = status.height;
        peer.validator = status.validator;
        let may_ask = peer.may_ask(now);
        let height = self.height();
        if status.height > height {
            self.request_proof_of_height(from, status.height - 1);
            self.request_blocks();
        }
        if !may_ask {
            return;
        }
        if status.height < height && status.round.is_some() {
            self.host.mutes.behind(&from, height);
            self.host.send_mutes();
        }
        self.join_search(status);
        // A neighbour that is behind has to learn that at once.
        if status.reply || status.height < height {
            self.send_status(from, false);
        }
        if let (true, Some(theirs), Some(ours)) =
            (status.height == height, status.round, self.core.round().as_u32())
        {
            if theirs <= ours {
                self.supply(from, status, theirs, ours);
            } else if !status.reply {
                // The neighbour is ahead, and can send what this node is missing.
                self.send_status(from, false);
            }
        }
    }

    /// Asks a neighbour to prove the height that it claims. A height in a status is only a claim, so this
    /// node counts as behind only once it has seen that block's commit.
    fn request_proof_of_height(&mut self, from: PeerId, claimed: Height) {
        let (height, timeout) = (self.height(), self.host.sync_timeout());
        let host = &mut self.host;
        // A proof costs a whole block, so it must at least double the known lag.
        let lag = |to: Height| to.saturating_sub(height);
        let Some(peer) = host.gossip.get_mut(&from) else { return };
        let is_awaited = peer.proof.is_some_and(|(_, requested)| host.now < requested + timeout);
        if !is_awaited && lag(claimed) > lag(host.proven_height).saturating_mul(2) {
            peer.proof = Some((claimed, host.now));
            host.gossip.direct(from, Message::SyncRequest { from: claimed, count: 1 });
        }
    }

    /// Records a neighbour's height as proven if the response contains the requested commit and enough known
    /// validators have signed it. The peer is not blamed if that check fails, because a later height may have
    /// different validators.
    pub(super) fn on_proof_of_height(&mut self, from: PeerId, response: &SyncResponse) {
        let host = &mut self.host;
        let (Some(peer), Some(commit)) = (host.gossip.get_mut(&from), &response.commit) else { return };
        let was_requested = peer.proof.take_if(|(height, _)| *height == commit.height).is_some();
        if was_requested
            && commit.height > host.proven_height
            && commit.is_vouched_for(&host.config.chain_id, &host.members.set)
        {
            host.proven_height = commit.height;
        }
    }

    /// Sends the missing messages to a neighbour that is at this height, in the same round or an earlier one.
    fn supply(&mut self, to: PeerId, status: &Status, theirs: u32, ours: u32) {
        let height = self.height();
        let host = &self.host;
        let mut messages: Vec<Message> = host
            .pool
            .missing(height, theirs, status.prevotes, status.precommits)
            .map(Message::Vote)
            .collect();
        if theirs < ours {
            // Votes alone do not always move a node to a later round, but the round certificate does.
            let certificate = self.core.round_certificate().map(|entered| &entered.certificate);
            if let Some(certificate) = certificate.filter(|certificate| certificate.height.0 == height) {
                messages.push(Message::RoundCertificate(RoundCertificate::from_core(certificate).into()));
            }
            messages.extend(host.pool.missing(height, ours, 0, 0).map(Message::Vote));
        }
        if theirs < ours || !status.has_proposal {
            for proposal in host.pool.proposals(height, ours) {
                messages.push(Message::Proposal(*proposal));
                if host.bodies.get(height, &proposal.block).is_some() {
                    messages.push(Message::Have { height, id: proposal.block });
                }
            }
        }
        // A node that got the wrong one of two conflicting prevotes can never complete the polka from votes,
        // since the core keeps the first: it needs the whole certificate.
        for polka in self.core.driver.polka_certificates() {
            let round = convert::round(polka.round);
            let lacks = (round == ours && !status.has_polka) || Some(round) == status.needs_polka;
            if theirs == ours && lacks {
                messages.push(Message::PolkaCertificate(PolkaCertificate::from_core(polka).into()));
            }
        }
        for message in messages {
            self.host.gossip.direct(to, message);
        }
    }
}

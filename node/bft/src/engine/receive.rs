//! Handles messages from neighbours. Everything is verified before it is stored or relayed. The pools and the
//! record of what each neighbour has are therefore bounded by what validators can sign.

use std::sync::Arc;

use malachitebft_core_consensus::Input as CoreInput;
use netsplit_core::{Commit, Height};

use super::{Engine, Host};
use crate::context::Ctx;
use crate::gossip::Peer;
use crate::io::{Misbehaviour, PeerId};
use crate::message::{Message, PolkaCertificate, Proposal, RoundCertificate, Vote};
use crate::pool::Novelty;
use crate::{Application, Fatal, LogStorage, VoteKind};

/// The number of rounds that a message may be ahead before it is ignored. The core has the same bound.
const ROUNDS_AHEAD: u32 = 10;

impl<A: Application, L: LogStorage> Engine<A, L> {
    pub(super) fn receive(&mut self, from: PeerId, message: Message) -> Result<(), Fatal> {
        if self.host.gossip.get(&from).is_none() {
            return Ok(());
        }
        match message {
            Message::Vote(vote) => self.on_vote(from, vote),
            Message::Proposal(proposal) => self.on_proposal(from, proposal)?,
            Message::BlockPart(part) => self.on_part(from, part)?,
            Message::PolkaCertificate(certificate) => self.on_polka(from, certificate)?,
            Message::RoundCertificate(certificate) => self.on_round_certificate(from, certificate)?,
            Message::Status(status) => self.on_status(from, &status),
            Message::Have { height, id } => self.on_have(from, height, id),
            Message::Want { height, id, parts } => self.host.on_want(from, height, id, parts)?,
            Message::Outline(outline) => self.on_outline(from, &outline)?,
            Message::Mute { validators, until } => {
                if let Some(peer) = self.host.gossip.get_mut(&from) {
                    peer.mute = (validators, until);
                }
                self.host.send_mutes();
            }
            Message::Follow { until } => self.host.on_follow(from, until),
            Message::Decision(decision) => self.on_decision(from, &decision)?,
            Message::SyncRequest { from: first, count } => self.on_sync_request(from, first, count)?,
            Message::SyncResponse(response) => {
                self.on_proof_of_height(from, &response);
                let (timeout, max) = (self.host.sync_timeout(), self.host.config.max_block_bytes);
                self.host.sync.response(from, &response, self.host.now, timeout, max);
                self.request_blocks();
            }
        }
        Ok(())
    }

    /// Returns whether a message is for the current height or the next, and for a round that is not too far
    /// ahead.
    pub(super) fn is_near(&self, height: Height, round: u32) -> bool {
        let current = self.core.round().as_u32().unwrap_or(0);
        (height == self.height() && round <= current.saturating_add(ROUNDS_AHEAD))
            || (height == self.height() + 1 && round <= ROUNDS_AHEAD)
    }

    fn on_vote(&mut self, from: PeerId, vote: Vote) {
        if !self.is_near(vote.height, vote.round) {
            return self.host.take_late_vote(from, vote);
        }
        let current = vote.height == self.height();
        let host = &mut self.host;
        let message = Message::Vote(vote);
        let Some(index) = host.members.set.index_of(&vote.validator) else {
            // The next height may have other validators.
            if current && host.has_same_validators() {
                host.blame(from, Misbehaviour::ForgedMessage);
            }
            return;
        };
        match host.pool.novelty(&vote, index) {
            Novelty::Redundant => return,
            Novelty::Held => {
                if host.pool.holds(&vote, index) {
                    host.gossip.mark(&from, &message);
                } else if !host.checker().verify_vote(&vote) {
                    return host.blame(from, Misbehaviour::ForgedMessage);
                }
            }
            novelty @ (Novelty::New | Novelty::Conflicting) => {
                if !host.checker().verify_vote(&vote) {
                    return host.blame(from, Misbehaviour::ForgedMessage);
                }
                host.pool.add_vote(vote, index);
                host.gossip.mark(&from, &message);
                // A conflicting vote is evidence, so all neighbours get it regardless of their mutes.
                let muted_by = (novelty == Novelty::New).then_some(index);
                host.gossip.spread_to(message, |_, peer| peer.listens(muted_by, vote.height));
            }
        }
        host.gossip.commend(&from);
        host.mutes.heard(from, index, vote.height);
        host.note_signer(vote.validator, vote.height);
        // Feed the vote even if it was already in the pool, because the core may have dropped it.
        if current {
            let vote = vote.to_core();
            if !self.core.driver.votes().has_vote(&vote) {
                host.queue.push_back(CoreInput::Vote(vote));
            }
        }
    }

    fn on_proposal(&mut self, from: PeerId, proposal: Proposal) -> Result<(), Fatal> {
        let sound = proposal.pol_round.is_none_or(|pol| pol < proposal.round);
        if !self.is_near(proposal.height, proposal.round) || !sound {
            return Ok(());
        }
        let current = proposal.height == self.height();
        let host = &mut self.host;
        let message = Message::Proposal(proposal);
        if host.pool.has_proposal(&proposal) {
            host.gossip.mark(&from, &message);
        } else {
            if host.pool.proposals_full(proposal.height, proposal.round) {
                return Ok(());
            }
            let right = host.members.proposer(proposal.height, proposal.round) == proposal.proposer
                && host.config.verifier.verify(
                    &proposal.proposer,
                    &proposal.sign_bytes(&host.config.chain_id),
                    &proposal.signature,
                );
            if !right {
                if current && host.has_same_validators() {
                    host.blame(from, Misbehaviour::ForgedMessage);
                }
                return Ok(());
            }
            host.pool.add_proposal(proposal, host.now);
            host.gossip.mark(&from, &message);
            let proposer = host.members.set.index_of(&proposal.proposer);
            host.gossip.spread_to(message, |_, peer| peer.listens(proposer, proposal.height));
            self.reconsider(&proposal)?;
        }
        if current {
            self.host.queue.push_back(CoreInput::Proposal(proposal.to_core()));
        }
        self.seek_body(&proposal, true);
        Ok(())
    }

    fn on_polka(&mut self, from: PeerId, certificate: Arc<PolkaCertificate>) -> Result<(), Fatal> {
        if certificate.height != self.height() || !self.is_near(certificate.height, certificate.round) {
            return Ok(());
        }
        let core = certificate.to_core();
        // Ignore a duplicate, since each neighbour relays the certificate. A neighbour that is still missing
        // it reports that in its status.
        if self.core.polka_certificate(core.round, &core.value_id).is_some() {
            return Ok(());
        }
        if !self.host.config.mutations.no_certificate_check && self.host.checker().polka(&core).is_err() {
            self.host.blame(from, Misbehaviour::ForgedCertificate);
            return Ok(());
        }
        self.host.relay(from, Message::PolkaCertificate(certificate));
        self.run_checked(CoreInput::PolkaCertificate(core))
    }

    fn on_round_certificate(
        &mut self,
        from: PeerId,
        certificate: Arc<RoundCertificate>,
    ) -> Result<(), Fatal> {
        // No bound on the round here: f+1 signers vouch for it, and a node that was away may be any number of
        // rounds behind.
        if certificate.height != self.height() {
            return Ok(());
        }
        let core = certificate.to_core();
        if !self.host.config.mutations.no_certificate_check {
            if self.host.checker().round(&core).is_err() {
                self.host.blame(from, Misbehaviour::ForgedCertificate);
                return Ok(());
            }
            for vote in certificate.to_votes() {
                if let Some(index) = self.host.members.set.index_of(&vote.validator) {
                    self.host.pool.add_vote(vote, index);
                }
            }
        }
        self.host.relay(from, Message::RoundCertificate(certificate));
        self.run_checked(CoreInput::RoundCertificate(core))
    }

    /// Feeds the core a certificate that needs no second check.
    fn run_checked(&mut self, input: CoreInput<Ctx>) -> Result<(), Fatal> {
        // Queued inputs arrived earlier.
        while let Some(earlier) = self.host.queue.pop_front() {
            self.feed(earlier)?;
        }
        self.host.certificate_checked = true;
        let result = self.run(input);
        self.host.certificate_checked = false;
        result
    }
}

impl<A: Application, L: LogStorage> Host<A, L> {
    /// Adds a late precommit to the last commit, so that the next block shows that its signer was present.
    /// The vote is also relayed to neighbours that have muted this node for some validators. They did not
    /// receive from it the whole quorum with which it decided, and may need the remaining votes.
    ///
    /// Any other late vote only shows that a distant validator still signs, which takes one vote for each height.
    fn take_late_vote(&mut self, from: PeerId, vote: Vote) {
        let Commit { height, round, block, .. } = self.last_commit;
        let index = self.last_members.as_ref().and_then(|last| last.set.index_of(&vote.validator));
        let needs =
            |id: &PeerId, peer: &Peer| *id != from && peer.muted(height) != 0 && peer.listens(index, height);
        let fits = (vote.kind, vote.height, vote.round, vote.block)
            == (VoteKind::Precommit, height, round, Some(block));
        let signatures = &self.last_commit.signatures;
        let place =
            signatures.binary_search_by_key(&vote.validator, |(signer, _)| *signer).err().filter(|_| fits);
        let is_news = vote.height <= height && vote.height > self.signed_height(&vote.validator);
        if index.is_none() || (place.is_none() && !is_news) {
            return;
        }
        if !self.checker().verify_vote(&vote) {
            return self.blame(from, Misbehaviour::ForgedMessage);
        }
        self.note_signer(vote.validator, vote.height);
        if let Some(place) = place {
            self.last_commit.signatures.insert(place, (vote.validator, vote.signature));
            self.gossip.spread_to(Message::Vote(vote), needs);
        }
    }

    /// Returns whether the current height has the same validators as the previous one. If not, a neighbour
    /// that is one block behind may relay in good faith what a former validator has signed.
    fn has_same_validators(&self) -> bool {
        self.last_commit.height == 0
            || self.last_members.as_ref().is_some_and(|last| last.set == self.members.set)
    }

    fn relay(&mut self, from: PeerId, message: Message) {
        self.gossip.mark(&from, &message);
        self.gossip.spread(message, Some(from));
    }
}

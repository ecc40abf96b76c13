//! How blocks spread: each node pushes a block's outline to the neighbours that listen to it, and sends the whole
//! block on request. Without an outline the proposer pushes the whole block, and other nodes announce it.

use std::sync::Arc;
use std::time::Duration;

use malachitebft_core_consensus::{Input as CoreInput, LocallyProposedValue, ProposedValue};
use malachitebft_core_types::{Round, Validity, ValueOrigin};
use netsplit_core::{Block, Hash, Height, Outline, WholeBlock};

use super::{Engine, Host};
use crate::bodies::{self, Arrived, Body};
use crate::context::{Addr, At, Id};
use crate::gossip::Peer;
use crate::io::{Misbehaviour, PeerId};
use crate::message::{BlockPart, Message, Proposal, SyncResponse, limits};
use crate::timers::Purpose;
use crate::wal::record::Record;
use crate::{Application, Fatal, LogStorage, Verdict};

/// The maximum size of a relayed outline. A larger one is not worth receiving twice, so its block is
/// announced instead.
pub(super) const RELAYED_OUTLINE_BYTES: usize = 32 << 10;
/// The amount that reading a block counts against a peer's rate limit, in addition to the block's size in
/// bytes.
const READ_COST: usize = 16 << 10;

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Builds and proposes a block, if the core is still waiting for one.
    pub(super) fn propose(&mut self, height: Height, round: u32) -> Result<(), Fatal> {
        let host = &mut self.host;
        let current = self.core.height().0 == height && self.core.round() == Round::new(round);
        if !current || host.guard.has_proposed(height, round) {
            return Ok(());
        }
        let block = host.app.propose(height, &host.last_commit)?;
        let (id, bytes) = (block.id(), block.bytes());
        if bytes.len() > host.config.max_block_bytes {
            let (len, max) = (bytes.len(), host.config.max_block_bytes);
            return Err(Fatal::Consensus(format!(
                "the application built a block of {len} bytes, {max} are allowed"
            )));
        }
        if block.header.height != height {
            return Err(Fatal::Consensus("the application built no block of this height".into()));
        }
        host.log.append(&Record::Body { height, id, bytes: bytes.clone() })?;
        host.bodies.hold(height, id, Body { block, valid: Some(true), logged: true });
        // The core returns the proposal only after everything that follows from it, even the decision. The
        // time of the proposal is therefore recorded here.
        host.pool.note_proposal(height, round, host.now);
        let value = LocallyProposedValue::new(At(height), Round::new(round), Id(id));
        host.queue.push_back(CoreInput::Propose(value));
        Ok(())
    }

    /// Fetches the blocks proposed in a round that has begun.
    pub(super) fn seek_round(&mut self, height: Height, round: u32) {
        for proposal in self.host.pool.proposals(height, round).to_vec() {
            self.seek_body(&proposal, false);
        }
    }

    /// Fetches the block of a proposal or, if the block is already here, passes it to the core. Blocks of
    /// rounds further ahead are not fetched until their round begins, because a faulty proposer could offer
    /// many. `fresh` means that the proposal has just arrived, so its proposer may be pushing the block.
    pub(super) fn seek_body(&mut self, proposal: &Proposal, fresh: bool) {
        let (height, id) = (proposal.height, proposal.block);
        let current = self.core.round().as_u32().unwrap_or(0);
        if height == self.core.height().0 && proposal.round > current + 1
            || height > self.core.height().0 && proposal.round > 0
        {
            return;
        }
        let host = &mut self.host;
        if let Some(body) = host.bodies.get(height, &id) {
            let known =
                self.core.get_proposed_value_by_id(At(height), Round::new(proposal.round), &Id(id)).is_some();
            if let (true, false, Some(valid)) = (height == self.core.height().0, known, body.valid) {
                host.feed_value(proposal, valid);
            }
            return;
        }
        if host.bodies.seek(height, id, host.now) {
            let pushed = fresh
                && proposal.pol_round.is_none()
                && host.gossip.neighbour_of(&proposal.proposer).is_some();
            if pushed {
                let timeout = host.config.timeouts.body;
                host.set_timer(Purpose::Body(height, id), timeout);
            } else {
                host.ask_for_body(height, id);
            }
        }
    }

    pub(super) fn on_have(&mut self, from: PeerId, height: Height, id: Hash) {
        let message = Message::Have { height, id };
        if !(height == self.height() || height == self.height() + 1)
            || self.host.bodies.get(height, &id).is_some()
        {
            return;
        }
        let host = &mut self.host;
        host.bodies.announce(height, id, from);
        if host.bodies.fetch(height, &id).is_some() {
            host.gossip.mark(&from, &message);
            if !host.timers.is_set(Purpose::Body(height, id)) {
                host.ask_for_body(height, id);
            }
        }
    }

    pub(super) fn on_part(&mut self, from: PeerId, part: BlockPart) -> Result<(), Fatal> {
        let (height, id) = (part.height, part.id);
        let host = &mut self.host;
        match host.bodies.arrived(part, from, host.now, host.config.max_block_bytes) {
            Arrived::Ignored | Arrived::Stored => Ok(()),
            Arrived::Wrong => {
                host.blame(from, Misbehaviour::WrongBody);
                host.ask_for_body(height, id);
                Ok(())
            }
            Arrived::Complete(block) => self.take_body(from, height, id, block),
        }
    }

    pub(super) fn on_outline(&mut self, from: PeerId, outline: &Outline) -> Result<(), Fatal> {
        let (height, id) = (outline.header().height, outline.header().id());
        let host = &mut self.host;
        if host.bodies.takes_outline(height, id, from) {
            if let Some(block) = outline.fill(host.config.max_block_bytes, |id| host.app.waiting(id)) {
                return self.take_body(from, height, id, block);
            }
            if host.bodies.fetch(height, &id).is_some_and(|fetch| fetch.requested_from.is_none()) {
                // No parts will be pushed.
                host.timers.cancel(Purpose::Body(height, id));
            }
        }
        self.on_have(from, height, id);
        Ok(())
    }

    /// Stores a block that matches its id, and relays it.
    fn take_body(&mut self, from: PeerId, height: Height, id: Hash, block: WholeBlock) -> Result<(), Fatal> {
        let host = &mut self.host;
        host.timers.cancel(Purpose::Body(height, id));
        let have = Message::Have { height, id };
        host.gossip.mark(&from, &have);
        let proposer = host
            .pool
            .proposal_of(height, &id)
            .and_then(|proposal| host.members.set.index_of(&proposal.proposer));
        let listens = |id: &PeerId, peer: &Peer| *id != from && peer.listens(proposer, height);
        host.push_outline(&block, RELAYED_OUTLINE_BYTES, listens);
        host.gossip.spread_to(have, listens);
        host.bodies.hold(height, id, Body { block, valid: None, logged: false });
        if height == self.height() { self.check_body(height, id) } else { Ok(()) }
    }

    /// Lets the application check a block of the current height, and passes the result to the core.
    pub(super) fn check_body(&mut self, height: Height, id: Hash) -> Result<(), Fatal> {
        let host = &mut self.host;
        let Some(proposal) = host.pool.proposal_of(height, &id).copied() else { return Ok(()) };
        let Some(body) = host.bodies.get_mut(height, &id) else { return Ok(()) };
        let block = body.block.clone();
        if !std::mem::replace(&mut body.logged, true) {
            host.log.append(&Record::Body { height, id, bytes: block.bytes().clone() })?;
        }
        let valid = match host.app.check(&block)? {
            Verdict::Valid { id: found } if found == id => true,
            Verdict::Valid { id: found } => {
                return Err(Fatal::Consensus(format!(
                    "the application calls block {id} by another id, {found}"
                )));
            }
            Verdict::Invalid { reason } => {
                tracing::warn!(height, block = %id, proposer = %proposal.proposer, reason, "invalid block proposed");
                false
            }
        };
        if let Some(body) = host.bodies.get_mut(height, &id) {
            body.valid = Some(valid);
        }
        host.feed_value(&proposal, valid);
        Ok(())
    }

    /// Checks a refused block again when it is proposed again, before the core handles that proposal. The
    /// block may only have been ahead of this node's clock, and validators that are locked on it vote for no
    /// other block.
    pub(super) fn reconsider(&mut self, proposal: &Proposal) -> Result<(), Fatal> {
        let (height, id) = (proposal.height, proposal.block);
        let refused = self.host.bodies.get(height, &id).is_some_and(|body| body.valid == Some(false));
        if refused { self.check_body(height, id) } else { Ok(()) }
    }

    /// Serves decided blocks, within the peer's rate limit.
    pub(super) fn on_sync_request(&mut self, from: PeerId, first: Height, count: u8) -> Result<(), Fatal> {
        for height in (first..self.height()).take(usize::from(count)) {
            let host = &mut self.host;
            if !host.gossip.get_mut(&from).is_some_and(|peer| peer.may_serve(READ_COST)) {
                break;
            }
            let Some((bytes, commit)) = host.app.block(height)? else {
                let missing = SyncResponse::nothing(height);
                host.gossip.direct(from, Message::SyncResponse(Arc::new(missing)));
                continue;
            };
            if !host.gossip.get_mut(&from).is_some_and(|peer| peer.may_serve(bytes.len())) {
                break;
            }
            let mut commit = Some(commit);
            for (index, total, bytes) in bodies::cut(&bytes, host.config.part_bytes) {
                let piece = SyncResponse { height, index, total, commit: commit.take(), bytes };
                host.gossip.direct(from, Message::SyncResponse(Arc::new(piece)));
            }
        }
        Ok(())
    }
}

impl<A: Application, L: LogStorage> Host<A, L> {
    fn feed_value(&mut self, proposal: &Proposal, valid: bool) {
        let value = ProposedValue {
            height: At(proposal.height),
            round: Round::new(proposal.round),
            valid_round: Round::Nil,
            proposer: Addr(proposal.proposer),
            value: Id(proposal.block),
            validity: Validity::from_bool(valid),
        };
        self.queue.push_back(CoreInput::ProposedValue(value, ValueOrigin::Consensus));
    }

    /// Pushes this node's own block to the neighbours that `fit` selects.
    pub(super) fn push_body(&mut self, height: Height, id: &Hash, fit: impl Fn(&PeerId, &Peer) -> bool) {
        let Some(body) = self.bodies.get(height, id).map(|body| body.block.clone()) else { return };
        if self.push_outline(&body, limits::PART_BYTES, &fit) {
            return;
        }
        for (index, total, bytes) in bodies::cut(body.bytes(), self.config.part_bytes) {
            let part = Message::BlockPart(BlockPart { height, id: *id, index, total, bytes });
            self.gossip.spread_to(part, &fit);
        }
    }

    /// Pushes the block's outline to the neighbours that `fit` selects. Returns `false` if there are none,
    /// or if the outline is too large.
    fn push_outline(
        &mut self,
        block: &Block,
        max_bytes: usize,
        fit: impl Fn(&PeerId, &Peer) -> bool,
    ) -> bool {
        let Some(outline) = self.outline_for(block, max_bytes, &fit) else { return false };
        self.gossip.spread_to(Message::Outline(Arc::new(outline)), fit);
        true
    }

    /// Builds the block's outline for the neighbours that `fit` selects. Returns `None` if there are none, or
    /// if the outline is too large.
    pub(super) fn outline_for(
        &self,
        block: &Block,
        max_bytes: usize,
        fit: impl Fn(&PeerId, &Peer) -> bool,
    ) -> Option<Outline> {
        let round_trips =
            self.gossip.iter().filter(|(id, peer)| fit(id, peer)).map(|(_, peer)| peer.round_trip);
        let farthest = round_trips.max()?;
        // Rule out an oversized outline before looking up each transaction in the mempool.
        if block.transactions.len() * size_of::<u64>() > max_bytes {
            return None;
        }
        let outline = Outline::of(block.clone(), |id| self.app.has_relayed(id, farthest));
        let fits =
            borsh::object_length(&outline).is_ok_and(|bytes| bytes <= max_bytes.min(self.config.part_bytes));
        fits.then_some(outline)
    }

    /// Requests the missing parts of a block from a neighbour that has it. If there is no such neighbour, the
    /// next announcement triggers the request.
    fn ask_for_body(&mut self, height: Height, id: Hash) {
        let proposer = self.pool.proposal_of(height, &id).map(|proposal| proposal.proposer);
        let pusher = proposer.and_then(|proposer| self.gossip.neighbour_of(&proposer));
        let Some(peer) = self.bodies.next_source(height, &id, pusher) else { return };
        let parts = self.bodies.request(height, &id, peer, self.now);
        self.gossip.direct(peer, Message::Want { height, id, parts });
        let timeout = self.body_timeout(Some(&peer));
        self.set_timer(Purpose::Body(height, id), timeout);
    }

    /// Returns how long to wait for a pushed or requested part of a block.
    fn body_timeout(&self, requested_from: Option<&PeerId>) -> Duration {
        let round_trip = |peer| self.gossip.get(peer).map_or(Duration::ZERO, |peer| peer.round_trip);
        let timeout = self.config.timeouts.body;
        // A request gets twice the time, because it travels both ways.
        requested_from.map_or(timeout, |peer| 2 * timeout + round_trip(peer))
    }

    /// Handles the timeout for the parts of a block. If some have arrived in the meantime, the wait
    /// continues. Otherwise they are requested again.
    pub(super) fn body_overdue(&mut self, height: Height, id: Hash) {
        let Some(fetch) = self.bodies.fetch(height, &id) else { return };
        let timeout = self.body_timeout(fetch.requested_from.as_ref());
        let left = fetch.due(timeout).saturating_sub(self.now);
        if left > Duration::ZERO {
            self.set_timer(Purpose::Body(height, id), left);
        } else {
            self.ask_for_body(height, id);
        }
    }

    pub(super) fn on_want(
        &mut self,
        from: PeerId,
        height: Height,
        id: Hash,
        parts: u128,
    ) -> Result<(), Fatal> {
        let mut body = self.bodies.get(height, &id).map(|body| body.block.bytes().clone());
        let Some(peer) = self.gossip.get_mut(&from) else { return Ok(()) };
        // This node may have decided the block while the request was on its way.
        if id == self.last_commit.block
            && height == self.last_commit.height
            && peer.may_serve(self.config.max_block_bytes)
        {
            body = self.app.block(height)?.map(|(bytes, _)| bytes);
        }
        for (index, total, bytes) in body.iter().flat_map(|body| bodies::cut(body, self.config.part_bytes)) {
            if parts >> index & 1 == 0 {
                continue;
            }
            if !self.gossip.get_mut(&from).is_some_and(|peer| peer.may_serve(bytes.len())) {
                break;
            }
            self.gossip.direct(from, Message::BlockPart(BlockPart { height, id, index, total, bytes }));
        }
        Ok(())
    }
}

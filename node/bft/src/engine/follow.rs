//! Pushes decisions to followers, which then need no votes. [`Mutes`](crate::mutes::Mutes) chooses which
//! neighbours (its feeders) a follower gets them from.

use std::sync::Arc;

use netsplit_core::{Commit, Height, WholeBlock};

use super::bodies::RELAYED_OUTLINE_BYTES;
use super::{Engine, Host};
use crate::gossip::Peer;
use crate::io::{Misbehaviour, PeerId};
use crate::message::{Decision, Message, Vote};
use crate::{Application, Fatal, LogStorage, Verdict};

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Handles a pushed decision. As in value sync, the core is not involved. If the outline cannot be
    /// filled, or the decision is for a later height, the block is fetched by value sync.
    pub(super) fn on_decision(&mut self, from: PeerId, decision: &Decision) -> Result<(), Fatal> {
        let commit = &decision.commit;
        let height = self.height();
        let host = &mut self.host;
        let Some(peer) = host.gossip.get_mut(&from).filter(|_| commit.height >= height) else {
            return Ok(());
        };
        peer.height = commit.height.saturating_add(1);
        peer.pushed_height = commit.height;
        // Verify the commit before filling the outline, which costs more.
        if commit.height == height && !host.is_proof(commit) {
            host.blame(from, Misbehaviour::ForgedCertificate);
            return Ok(());
        }
        let block = if commit.height == height { host.block_of(decision)? } else { None };
        let Some(block) = block else {
            self.request_blocks();
            return Ok(());
        };
        host.gossip.commend(&from);
        host.end_height(&block, commit.clone())
    }
}

impl<A: Application, L: LogStorage> Host<A, L> {
    fn block_of(&mut self, Decision { commit, outline }: &Decision) -> Result<Option<WholeBlock>, Fatal> {
        if let Some(body) = self.bodies.get(commit.height, &commit.block) {
            return Ok(Some(body.block.clone()));
        }
        let outline = outline.as_ref().filter(|outline| outline.header().id() == commit.block);
        let block = outline.and_then(|it| it.fill(self.config.max_block_bytes, |id| self.app.waiting(id)));
        // This call lets the application record the arrival of a new block. It keeps the result for the
        // decision.
        if let Some(block) = &block
            && let Verdict::Invalid { reason } = self.app.check(block)?
        {
            tracing::debug!(reason, "this node would not have voted for a decided block");
        }
        Ok(block)
    }

    pub(super) fn on_follow(&mut self, from: PeerId, until: Height) {
        let Some(peer) = self.gossip.get_mut(&from) else { return };
        peer.follows_until = until;
        // The peer may have muted the votes of a height that this node has decided in the meantime.
        if self.last_commit.height > 0 && peer.follows(self.last_commit.height) && peer.may_ask(self.now) {
            let decision = Decision { commit: self.last_commit.clone(), outline: None };
            self.gossip.direct(from, Message::Decision(Arc::new(decision)));
        }
    }

    /// Pushes a decision to the neighbours that follow this node. It must be called before the block's
    /// transactions leave the mempool.
    pub(super) fn push_decision(&mut self, block: &WholeBlock, commit: &Commit) {
        let waits = |peer: &Peer| peer.follows(commit.height) && peer.height <= commit.height;
        if !self.gossip.iter().any(|(_, peer)| waits(peer)) {
            return;
        }
        let have = Message::Have { height: commit.height, id: commit.block };
        let lacks_block = |_: &PeerId, peer: &Peer| waits(peer) && !peer.knows(&have);
        let with = |outline| Message::Decision(Arc::new(Decision { commit: commit.clone(), outline }));
        let outline = self.outline_for(block, RELAYED_OUTLINE_BYTES, lacks_block);
        self.gossip.spread_to(with(outline), lacks_block);
        self.gossip.spread_to(with(None), |_, peer| waits(peer) && peer.knows(&have));
    }

    /// Relays the votes of a commit, and announces its block. A decision may overtake the votes that this
    /// node is meant to relay, and the node drops those once their height is over.
    pub(super) fn relay_commit(&mut self, commit: &Commit) {
        let listens = |peer: &Peer, index| peer.height <= commit.height && peer.listens(index, commit.height);
        if let Some(proposal) = self.pool.proposal_of(commit.height, &commit.block) {
            let proposer = self.members.set.index_of(&proposal.proposer);
            let have = Message::Have { height: commit.height, id: commit.block };
            self.gossip.spread_to(have, |_, peer| listens(peer, proposer));
        }
        for vote in Vote::all_in(commit) {
            let index = self.members.set.index_of(&vote.validator);
            self.gossip.spread_to(Message::Vote(vote), |_, peer| listens(peer, index));
        }
    }
}

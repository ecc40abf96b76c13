//! Handles decisions: each is made durable and applied, and then the next height starts. A decision comes
//! from the core's votes or from value sync.

use malachitebft_core_consensus::Input as CoreInput;
use malachitebft_core_votekeeper::EvidenceMap;
use netsplit_core::{Commit, Evidence, Height, SignedVote as EvidenceVote, WholeBlock};

use super::{Engine, Host};
use crate::bodies::{self, Body};
use crate::context::{Ctx, Members};
use crate::io::{Misbehaviour, Output};
use crate::message::{Message, Vote};
use crate::sync::Ready;
use crate::timers::Purpose;
use crate::wal::record::Record;
use crate::{Application, Fatal, LogStorage};

/// The maximum number of blocks from value sync that one step applies. Messages and queries have to wait for
/// the step, and a full block takes tens of milliseconds.
pub(super) const SYNCED_PER_STEP: u32 = 4;

impl<A: Application, L: LogStorage> Host<A, L> {
    /// Makes a decision durable, then applies it. No message may reveal the new height before that.
    pub(super) fn decide(&mut self, block: &WholeBlock, commit: Commit) -> Result<(), Fatal> {
        if self.app.height() + 1 != commit.height {
            return Err(Fatal::Consensus(format!(
                "decided height {}, but the application is at {}",
                commit.height,
                self.app.height()
            )));
        }
        self.log_body(commit.height, commit.block, block)?;
        self.log.append(&Record::Decided(commit.clone()))?;
        self.log.sync()?;
        self.advanced_at = Some(self.now);
        self.push_decision(block, &commit);
        if self.slowdown.see(commit.height, block.header.time_ms) {
            self.mutes.lift(commit.height + 1);
        }
        self.apply(block, commit)
    }

    /// Hands a durable decision to the application.
    pub(super) fn apply(&mut self, block: &WholeBlock, commit: Commit) -> Result<(), Fatal> {
        let next = self.app.decide(block, &commit)?;
        let time_ms = block.header.time_ms;
        self.outputs.push(Output::Decided { height: commit.height, id: commit.block, time_ms });
        self.previous_proposal = self.pool.proposed_at(commit.height);
        self.last_members = Some(self.members.clone());
        let own = self.address;
        let others = commit.signatures.iter().map(|(signer, _)| *signer).filter(|signer| *signer != own);
        for signer in others.chain([block.header.proposer]) {
            self.note_signer(signer, commit.height);
        }
        self.last_commit = commit;
        self.next_members = Some(Members::new(next));
        Ok(())
    }

    /// Decides the current height without the core, and queues the start of the next one.
    pub(super) fn end_height(&mut self, block: &WholeBlock, commit: Commit) -> Result<(), Fatal> {
        let next = commit.height + 1;
        // While a node fetches the block of a decision, the next decision may already arrive.
        let is_news =
            self.gossip.iter().any(|(_, peer)| (commit.height..=next).contains(&peer.pushed_height));
        if is_news {
            self.relay_commit(&commit);
        }
        self.decide(block, commit)?;
        self.decided_at = is_news.then_some(self.now);
        let next = self.start_input(next);
        self.queue.push_back(next);
        Ok(())
    }

    fn log_body(&mut self, height: Height, id: netsplit_core::Hash, block: &WholeBlock) -> Result<(), Fatal> {
        match self.bodies.get_mut(height, &id) {
            Some(body) if body.logged => return Ok(()),
            Some(body) => body.logged = true,
            None => {
                self.bodies.hold(height, id, Body { block: block.clone(), valid: Some(true), logged: true });
            }
        }
        self.log.append(&Record::Body { height, id, bytes: block.bytes().clone() })
    }

    /// Outputs evidence of double votes.
    pub(super) fn report(&mut self, evidence: &EvidenceMap<Ctx>) {
        for validator in self.members.set.iter() {
            for (one, other) in evidence.get(&crate::context::Addr(validator.address)).into_iter().flatten() {
                let vote = |vote| {
                    let Vote { kind, height, round, block, validator, signature } = Vote::from_core(vote);
                    EvidenceVote { kind, height, round, block, validator, signature }
                };
                self.outputs.extend(Evidence::new(vote(one), vote(other)).map(Output::Evidence));
            }
        }
    }
}

impl<A: Application, L: LogStorage> Engine<A, L> {
    /// Leaves the decided height behind and begins the next one.
    pub(super) fn start_height(&mut self, height: Height) -> Result<(), Fatal> {
        let host = &mut self.host;
        // If value sync ended the last height, that height's evidence is still in the core.
        let evidence = self.core.driver.take_vote_evidence();
        host.report(&evidence);
        if host.log.is_full() {
            host.app.sync()?;
            host.log.rotate(height)?;
        }
        host.pool.prune(height);
        if let Some(next) = host.next_members.take().filter(|next| next.set != host.members.set) {
            // The pooled messages were checked against a different validator set.
            host.pool.forget_from(height);
            host.members = next;
            host.mutes.lift(height);
        }
        host.mutes.begin_height(height);
        host.send_mutes();
        host.bodies.prune(height);
        host.guard.prune(height);
        host.sync.prune(height);
        host.build = None;
        host.timers.retain(
            |purpose| !matches!(purpose, Purpose::Body(at, _) | Purpose::Build(at, _) if *at < height),
        );
        let start = host.start_input(height);
        self.run(start)?;
        self.feed_pools()?;
        self.request_blocks();
        Ok(())
    }

    /// Feeds the core the messages of this height that arrived during the previous one.
    fn feed_pools(&mut self) -> Result<(), Fatal> {
        let height = self.height();
        let host = &mut self.host;
        let proposals: Vec<_> = host.pool.proposals_at(height).copied().collect();
        let votes: Vec<_> = host.pool.votes_at(height).collect();
        for proposal in proposals {
            host.queue.push_back(CoreInput::Proposal(proposal.to_core()));
        }
        let bodies: Vec<_> = host.bodies.at(height).map(|(id, _)| *id).collect();
        for id in bodies {
            self.check_body(height, id)?;
        }
        for vote in votes {
            self.host.queue.push_back(CoreInput::Vote(vote.to_core()));
        }
        Ok(())
    }

    /// Decides the current height with a block and a commit from value sync.
    ///
    /// The core is not involved, because a commit proves a decision by itself. If the core were fed a commit
    /// of a later round, it would move to that round and vote there. The core does not log commits, so after
    /// a crash it would be back in the earlier round, and could vote differently in the later one. A commit
    /// therefore has no effect until its block has arrived, and then it ends the height in the same step.
    pub(super) fn apply_synced(&mut self) -> Result<(), Fatal> {
        let height = self.height();
        let Some(Ready { bytes, commit, peer }) = self.host.sync.take(height) else { return Ok(()) };
        let host = &mut self.host;
        let proven = bodies::decode(bytes, height, &commit.block)
            .filter(|_| commit.height == height && host.is_proof(&commit));
        let Some(block) = proven else {
            host.sync.blame(peer, host.now);
            host.blame(peer, Misbehaviour::WrongSyncAnswer);
            self.request_blocks();
            return Ok(());
        };
        host.gossip.commend(&peer);
        // The block is not checked like a proposal, because its time may be ahead of this node's clock.
        host.end_height(&block, commit)
    }

    /// Decides the current height with a block that this node refused but the others have decided, and
    /// returns whether there was such a block. This node's clock may be behind theirs, and the core never
    /// decides a block that was reported as invalid.
    pub(super) fn accept_refused(&mut self) -> Result<bool, Fatal> {
        let height = self.height();
        let host = &mut self.host;
        let decided =
            host.bodies.at(height).filter(|(_, body)| body.valid == Some(false)).find_map(|(id, body)| {
                Some((body.block.clone(), host.pool.commit_of(height, id, &host.members.set)?))
            });
        let Some((block, commit)) = decided else { return Ok(false) };
        host.end_height(&block, commit)?;
        Ok(true)
    }

    /// Requests missing blocks from neighbours that are ahead.
    pub(super) fn request_blocks(&mut self) {
        let height = self.height();
        let host = &mut self.host;
        let peers: Vec<_> = host.gossip.iter().map(|(id, peer)| (*id, peer.height)).collect();
        let timeout = host.sync_timeout();
        for request in host.sync.requests(height, peers.into_iter(), host.now, timeout) {
            host.gossip
                .direct(request.peer, Message::SyncRequest { from: request.from, count: request.count });
        }
        if let Some(deadline) = host.sync.deadline()
            && !host.timers.is_set(Purpose::Sync)
        {
            host.set_timer(Purpose::Sync, deadline.saturating_sub(host.now));
        }
    }
}

//! The invariants of every run.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use netsplit_bft::{Message, Verifier, Vote, VoteKind};
use netsplit_core::{Address, Commit, Evidence, Hash, Height, ValidatorSet};

use crate::node::validator;

/// The kinds of messages that a validator may sign only once for each height and round.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Proposal,
    Prevote,
    Precommit,
}

pub struct Checker {
    pub chain_id: Hash,
    pub validators: ValidatorSet,
    pub verifier: Arc<dyn Verifier>,
    byzantine: Option<usize>,
    /// The votes and proposals that each node has sent. A vote that was lost in a crash before it was synced
    /// does not count as cast.
    cast: BTreeMap<(usize, Height, u32, Kind), Option<Hash>>,
    /// The id of the block at each height, as decided by the first node that reached the height.
    pub chain: Vec<Hash>,
    /// The number of heights checked so far for each node. `claimed` is the height that each node has
    /// reported to its peers or its user.
    checked: Vec<usize>,
    claimed: Vec<Height>,
    pub failure: Option<String>,
    pub evidence: u64,
    pub elections: u64,
    elected: Vec<Address>,
}

impl Checker {
    pub fn new(
        chain_id: Hash,
        validators: ValidatorSet,
        verifier: Arc<dyn Verifier>,
        byzantine: Option<usize>,
        nodes: usize,
    ) -> Self {
        Self {
            chain_id,
            validators,
            verifier,
            byzantine,
            cast: BTreeMap::new(),
            chain: Vec::new(),
            checked: vec![0; nodes],
            claimed: vec![0; nodes],
            failure: None,
            evidence: 0,
            elections: 0,
            elected: Vec::new(),
        }
    }

    pub fn fail(&mut self, text: String) {
        self.failure.get_or_insert(text);
    }

    /// Records a message that an honest node sends, and checks that the node has not double-signed.
    pub fn sent(&mut self, from: usize, message: &Message) {
        let me = validator(from);
        let kind = |kind| if kind == VoteKind::Prevote { Kind::Prevote } else { Kind::Precommit };
        let mut cast = Vec::new();
        match message {
            Message::Vote(v) if v.validator == me => cast.push((v.height, v.round, kind(v.kind), v.block)),
            Message::Proposal(p) if p.proposer == me => {
                cast.push((p.height, p.round, Kind::Proposal, Some(p.block)));
            }
            // A certificate casts the votes in it, if their signatures are real.
            Message::PolkaCertificate(c) => {
                for (validator, signature) in c.signatures.iter().filter(|(validator, _)| *validator == me) {
                    let vote = Vote {
                        kind: VoteKind::Prevote,
                        height: c.height,
                        round: c.round,
                        block: Some(c.block),
                        validator: *validator,
                        signature: *signature,
                    };
                    if self.verify(&vote) {
                        cast.push((c.height, c.round, Kind::Prevote, vote.block));
                    }
                }
            }
            Message::RoundCertificate(c) => {
                for v in c.votes.iter().filter(|v| v.validator == me) {
                    let vote = Vote {
                        kind: v.kind,
                        height: c.height,
                        round: c.round,
                        block: v.block,
                        validator: v.validator,
                        signature: v.signature,
                    };
                    if self.verify(&vote) {
                        cast.push((c.height, c.round, kind(v.kind), v.block));
                    }
                }
            }
            Message::Status(status) => self.claimed[from] = self.claimed[from].max(status.height - 1),
            _ => {}
        }
        for (height, round, kind, block) in cast {
            let first = *self.cast.entry((from, height, round, kind)).or_insert(block);
            if first != block {
                self.fail(format!(
                    "double sign: node {from} {kind:?} at {height}/{round}: {first:?} and {block:?}"
                ));
            }
        }
    }

    fn verify(&self, vote: &Vote) -> bool {
        self.verifier.verify(&vote.validator, &vote.sign_bytes(&self.chain_id), &vote.signature)
    }

    /// Checks a block that a node reports to its user as final.
    pub fn reported(&mut self, node: usize, height: Height, id: Hash) {
        self.claimed[node] = self.claimed[node].max(height);
        if self.chain.get(height as usize - 1) != Some(&id) {
            self.fail(format!("node {node} reported block {id} at {height}, which it did not decide"));
        }
    }

    /// Records that a node's chain now begins at height `first`, because the node has lost all its data or
    /// has replaced it with a snapshot.
    pub fn begins_anew(&mut self, node: usize, first: Height) {
        self.claimed[node] = 0;
        self.checked[node] = first as usize - 1;
    }

    /// Checks that a node which booted with a chain of this height has lost no decision that it had reported.
    pub fn booted(&mut self, node: usize, height: Height) {
        if height < self.claimed[node] {
            let claimed = self.claimed[node];
            self.fail(format!("node {node} lost a decision: it has {height} blocks and reported {claimed}"));
        }
        // Decisions that it lost before it reported them may be made again, and are checked again.
        self.checked[node] = self.checked[node].min(height as usize);
    }

    /// Checks the chain of a node, starting at the first height that has not been checked yet.
    pub fn chain_of(
        &mut self,
        node: usize,
        height: Height,
        block: impl Fn(Height) -> Option<(Hash, Commit, Arc<ValidatorSet>)>,
    ) {
        for at in self.checked[node] as u64 + 1..=height {
            let Some((id, commit, validators)) = block(at) else {
                return self.fail(format!("node {node} has no block of height {at}"));
            };
            if self.chain.len() as u64 == at - 1 {
                self.chain.push(id);
                let elected: Vec<_> = validators.iter().map(|one| one.address).collect();
                self.elections += u64::from(at > 1 && elected != self.elected);
                self.elected = elected;
            } else if self.chain[at as usize - 1] != id {
                return self.fail(format!(
                    "fork at height {at}: node {node} has {id}, others {}",
                    self.chain[at as usize - 1]
                ));
            }
            if commit.height != at || commit.block != id || !self.is_proof(&commit, &validators) {
                return self.fail(format!("node {node} decided height {at} without proof"));
            }
        }
        self.checked[node] = self.checked[node].max(height as usize);
    }

    /// Returns whether `commit` has valid signatures of a quorum. This is deliberately independent of the
    /// engine's own check.
    fn is_proof(&self, commit: &Commit, validators: &ValidatorSet) -> bool {
        let mut signers = BTreeSet::new();
        let mut power = 0;
        for (validator, signature) in &commit.signatures {
            let kind = VoteKind::Precommit;
            let height = commit.height;
            let round = commit.round;
            let block = Some(commit.block);
            let vote = Vote { kind, height, round, block, validator: *validator, signature: *signature };
            let Some(known) = validators.get(validator) else { return false };
            if !signers.insert(*validator) || !self.verify(&vote) {
                return false;
            }
            power += known.power;
        }
        3 * power > 2 * validators.total_power()
    }

    pub fn blamed(&mut self, by: usize, peer: usize, reason: &str) {
        if self.byzantine != Some(peer) {
            self.fail(format!("node {by} blamed node {peer}, which is honest: {reason}"));
        }
    }

    pub fn evidence(&mut self, by: usize, evidence: &Evidence) {
        self.evidence += 1;
        let culprit = self.byzantine.map(validator);
        if let Err(error) = evidence.verify(&self.chain_id, &self.validators) {
            self.fail(format!("node {by} reported evidence that proves nothing: {error}"));
        } else if Some(evidence.first.validator) != culprit {
            self.fail(format!("node {by} proved that honest {} voted twice", evidence.first.validator));
        }
    }
}

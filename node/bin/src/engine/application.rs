//! The interface through which consensus uses the chain.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use netsplit_bft::{Application, Fatal, Verdict};
use netsplit_chain::{Chain, CheckError, CheckedBlock, CheckedSnapshot, Draft, Retention};
use netsplit_core::ledger::{Moment, Pace};
use netsplit_core::{
    Address, Block, Commit, Evidence, Hash, Height, Seal, SignedTransaction, ValidatorSet, WholeBlock,
    error_chain,
};
use netsplit_store::{Store, StoreError};
use tracing::warn;

use netsplit_node_relay::pool::Pool;
use netsplit_node_relay::time_to_fetch;
use netsplit_node_runtime::clock::Clock;
use netsplit_node_runtime::feed::{Feed, FinalBlock, Own};
use netsplit_node_runtime::metrics::Metrics;

/// The maximum number of validated blocks that are cached until a decision. Each round adds one, and a height
/// rarely needs many rounds.
const MAX_CHECKED: usize = 4;
/// An upper bound on the bytes of a block other than its transactions: the header, the evidence, and a commit
/// of 128 validators.
const OVERHEAD_BYTES: usize = 32 << 10;

/// A validated block, and this node's uptime when it first had the block.
pub(crate) struct Held {
    checked: CheckedBlock,
    since_ms: u64,
}

pub(crate) struct ChainApplication<S> {
    pub chain: Arc<Chain<S>>,
    pub pool: Arc<Pool>,
    pub feed: Arc<Feed>,
    pub metrics: Arc<Metrics>,
    pub clock: Clock,
    pub started: Instant,
    pub pace: Pace,
    /// The address that receives the fees of the blocks that this node proposes. It is `None` for a full
    /// node, which never proposes.
    pub proposer: Option<Address>,
    pub retention: Retention,
    /// The blocks that have been validated on top of the current head.
    pub checked: Vec<Held>,
    /// One proof of double signing for each validator that was caught.
    pub evidence: BTreeMap<Address, Evidence>,
}

impl<S: Store> ChainApplication<S> {
    /// Validates a block. The callers cache the result, so that a block is validated once for the vote and
    /// not again for the decision.
    fn check_block(&self, block: &WholeBlock, now_ms: u64) -> Result<Result<CheckedBlock, String>, Fatal> {
        let height = block.header.height;
        let verified =
            |id: &Hash, transaction: &SignedTransaction| self.pool.is_verified(id, &transaction.signature);
        match self.chain.check_on(&self.chain.as_parent(), block, now_ms, &verified) {
            Ok(checked) => Ok(Ok(checked)),
            Err(CheckError::Invalid(invalid)) => Ok(Err(error_chain(&invalid))),
            Err(CheckError::Store(error)) => Err(Fatal::application("check", height, error)),
        }
    }

    /// Returns the node's uptime, measured on a monotonic clock that faults cannot change.
    pub(crate) fn uptime_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    fn keep(&mut self, checked: CheckedBlock) {
        if self.checked.len() == MAX_CHECKED {
            self.checked.remove(0);
        }
        self.checked.push(Held { checked, since_ms: self.uptime_ms() });
    }

    /// Stores a final block, and notifies the mempool and the followers.
    pub(crate) fn finalize(&mut self, checked: CheckedBlock, commit: &Commit) -> Result<(), StoreError> {
        for receipt in checked.receipts().values() {
            self.metrics.failed.inc_by(receipt.failure.is_some().into());
            self.metrics.fuel.inc_by(receipt.fuel);
        }
        let failed = netsplit_node_runtime::feed::failed(checked.receipts());
        let size = checked.bytes().len();
        let block = checked.whole().clone();
        let parent_ms = self.chain.head().time_ms;
        let applied =
            self.metrics.store_commit.observe_closure_duration(|| self.chain.commit(checked, commit))?;
        let now_ms = (self.clock)();
        self.pool.decided(commit.height, &applied.transactions, &block.transactions);
        self.measure(&block, size, commit, parent_ms, now_ms);
        let own = Own { final_at_ms: now_ms, executed_root: Some(applied.head.state_root) };
        let finalized = FinalBlock::new(&block.header, commit, size, applied.transactions, own);
        self.feed.publish(FinalBlock { failed, ..finalized });
        self.chain.prune(self.retention)?;
        Ok(())
    }

    /// Records a final block in the metrics.
    fn measure(&self, block: &Block, bytes: usize, commit: &Commit, parent_ms: u64, now_ms: u64) {
        let metrics = &self.metrics;
        let header = &block.header;
        metrics.blocks.inc();
        metrics.transactions.inc_by(block.transactions.len() as u64);
        metrics.block_bytes.observe(bytes as f64);
        metrics.rounds.inc_by(u64::from(commit.round) + 1);
        metrics.proposed.inc_by((self.proposer == Some(header.proposer)).into());
        metrics.finality.observe(seconds_between(header.time_ms, now_ms));
        // Skip the first block, because the time since the genesis says nothing about the block interval.
        if commit.height > 1 {
            metrics.block_interval.observe(seconds_between(parent_ms, header.time_ms));
        }
    }

    /// Replaces the chain's state with a snapshot, and returns the validators of the next height.
    pub(crate) fn restore(&mut self, snapshot: CheckedSnapshot) -> Result<ValidatorSet, Fatal> {
        let (block, commit) = snapshot.last_block();
        let ids = block.transactions.iter().map(|transaction| transaction.id()).collect();
        let mut last = FinalBlock::new(&block.header, commit, block.to_bytes().len(), ids, Own::default());
        self.feed.join_at(last.height);
        self.chain.restore(snapshot).map_err(|error| Fatal::application("restore", last.height, error))?;
        self.checked.clear();
        self.pace.see(last.time_ms, self.uptime_ms());
        self.pool.clear(last.height);
        last.own = Own { final_at_ms: (self.clock)(), executed_root: Some(self.chain.head().state_root) };
        self.feed.publish(last);
        Ok((*self.chain.validators(self.next())).clone())
    }

    fn next(&self) -> Height {
        self.chain.height() + 1
    }
}

impl<S: Store> Application for ChainApplication<S> {
    fn propose(&mut self, height: Height, last_commit: &Commit) -> Result<WholeBlock, Fatal> {
        let proposer = self.proposer.ok_or_else(|| {
            Fatal::application("propose", height, "this node has no validator key".to_owned())
        })?;
        let limits = *self.chain.limits();
        let room = limits.max_block_bytes.saturating_sub(OVERHEAD_BYTES);
        let candidates = self.pool.take(limits.max_block_transactions, room);
        let mut obsolete = Vec::new();
        let moment = Moment {
            now_ms: (self.clock)(),
            parent_ms: self.chain.head().time_ms,
            paced_ms: self.pace.time_at(self.uptime_ms()),
        };
        let draft = Draft {
            proposer,
            time_ms: self.chain.block_time(moment),
            transactions: candidates,
            last_commit: last_commit.clone(),
            evidence: self.evidence.values().cloned().collect(),
            seal: Seal::Bft,
        };
        let (block, checked) = self
            .chain
            .propose(draft, &mut |transaction, _| {
                obsolete.push(transaction.clone());
            })
            .map_err(|error| Fatal::application("propose", height, error))?;
        self.pool.remove(&obsolete);
        if let Some(checked) = checked {
            self.keep(checked);
        }
        Ok(block)
    }

    fn check(&mut self, block: &WholeBlock) -> Result<Verdict, Fatal> {
        let now_ms = (self.clock)();
        match self.check_block(block, now_ms)? {
            Ok(checked) => {
                let id = checked.id();
                if !self.checked.iter().any(|held| held.checked.id() == id) {
                    let header = &checked.block().header;
                    if self.proposer != Some(header.proposer) {
                        self.metrics.block_propagation.observe(seconds_between(header.time_ms, now_ms));
                    }
                    self.keep(checked);
                }
                Ok(Verdict::Valid { id })
            }
            Err(reason) => {
                warn!(height = self.next(), reason, "proposed block is invalid");
                Ok(Verdict::Invalid { reason })
            }
        }
    }

    fn decide(&mut self, block: &WholeBlock, commit: &Commit) -> Result<ValidatorSet, Fatal> {
        let fatal = |error: StoreError| Fatal::application("decide", commit.height, error);
        let held = self.checked.iter().position(|held| held.checked.id() == commit.block);
        let held = held.map(|position| self.checked.swap_remove(position));
        self.pace.see(block.header.time_ms, held.as_ref().map_or(self.uptime_ms(), |held| held.since_ms));
        let checked = match held {
            Some(held) => held.checked,
            // Skip the check against the clock. It only matters for a vote, and this block is already
            // decided.
            None => self.check_block(block, u64::MAX)?.map_err(|reason| {
                Fatal::application("decide", commit.height, format!("the decided block is invalid: {reason}"))
            })?,
        };
        self.checked.clear();
        self.finalize(checked, commit).map_err(fatal)?;
        Ok((*self.chain.validators(self.next())).clone())
    }

    fn block(&self, height: Height) -> Result<Option<(Bytes, Commit)>, Fatal> {
        self.chain.block(height).map_err(|error| Fatal::application("read a block", height, error))
    }

    fn has_relayed(&self, id: &Hash, round_trip: Duration) -> bool {
        self.pool.age(id).is_some_and(|age| age > time_to_fetch(round_trip))
    }

    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>> {
        self.pool.get_by_short_id(short_id)
    }

    fn height(&self) -> Height {
        self.chain.height()
    }

    fn sync(&mut self) -> Result<(), Fatal> {
        self.chain.sync().map_err(|error| Fatal::application("sync", self.chain.height(), error))
    }
}

fn seconds_between(from_ms: u64, to_ms: u64) -> f64 {
    to_ms.saturating_sub(from_ms) as f64 / 1000.0
}

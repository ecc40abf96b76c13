//! Proof of work: a node follows the branch with the most work, and makes a block final once `final_depth`
//! blocks are built on top of it.
//!
//! Each block above the final one keeps its changes to the state as a diff of its own. A reorganisation only
//! selects other diffs, so nothing has to be undone or executed again. The engine has no clock and no socket
//! of its own.

mod mine;
mod peers;
mod tree;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use netsplit_chain::{Chain, CheckError, CheckedBlock, InvalidBlock};
use netsplit_core::ledger::{Revision, WorkRules};
use netsplit_core::{Address, Commit, Hash, Header, Height, PublicKey, SignedTransaction, WholeBlock};
use netsplit_store::{Store, StoreError};

pub use mine::Strategy;
pub use peers::Message;
use tree::{Timing, Tree};

#[derive(Clone, Copy, Debug)]
pub struct Config {
    pub rules: WorkRules,
    pub block_time_ms: u64,
    /// The address that receives the rewards and fees of this node's blocks.
    pub miner: Address,
    pub strategy: Strategy,
}

/// What the engine needs from the node around it.
pub trait Host {
    /// Returns the Unix time in milliseconds.
    fn now_ms(&self) -> u64;

    /// Returns the time of a monotonic clock, which no fault can shift.
    fn uptime_ms(&self) -> u64;

    /// Sends a message to a peer. The message may be dropped.
    fn send(&mut self, to: &PublicKey, message: &Message);

    /// Reports that the peer has sent an invalid block.
    fn blame(&mut self, peer: &PublicKey, error: &InvalidBlock);

    /// Returns verified transactions for the next block.
    fn take(&self) -> Vec<Arc<SignedTransaction>>;

    /// Looks up a verified transaction in the mempool by the [`Hash::short`] of its id.
    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>>;

    /// Returns whether peers have had time to fetch the transaction from this node.
    fn has_relayed(&self, id: &Hash) -> bool;

    /// Reports that the best branch has lost the blocks `undone` and gained the blocks `done`, both listed
    /// parents first. [`Chain::account_at_tip`] already reflects the change.
    fn switched(&mut self, undone: &[&CheckedBlock], done: &[&CheckedBlock]) -> Result<(), StoreError>;

    /// Commits the block to the chain.
    fn finalize(&mut self, block: CheckedBlock, commit: &Commit) -> Result<(), StoreError>;
}

/// Counters of what has happened since the engine started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    pub hashes: u64,
    pub mined: u64,
    pub withheld: u64,
    /// The number of valid blocks that can no longer become final.
    pub stale: u64,
}

/// The proof-of-work engine of one node. Every error that it returns comes from the store, and must stop the
/// node.
#[derive(Debug)]
pub struct Engine<S, H> {
    pub host: H,
    pub counts: Counts,
    config: Config,
    chain: Arc<Chain<S>>,
    tree: Tree,
    /// The tip of the branch with the most work. In a tie, the block that came first wins.
    best: Hash,
    /// The best tip among the blocks that are not withheld. Peers are shown this branch, and finality follows
    /// it.
    public: Hash,
    /// The time at which `best` last changed, according to [`Host::uptime_ms`].
    best_since_ms: u64,
    peers: BTreeMap<PublicKey, peers::Peer>,
    /// The height that most peers had reached when one of them last reported its tip. For a newcomer, it is
    /// the greatest height that any peer had reached.
    peers_height: Height,
    /// Whether this node started without a final block and has not caught up yet. The same may be true of
    /// most of its peers, and they must not outvote the one peer that has the chain.
    is_newcomer: bool,
    template: Option<mine::Template>,
}

impl<S: Store, H: Host> Engine<S, H> {
    pub fn open(config: Config, chain: Arc<Chain<S>>, host: H) -> Result<Self, StoreError> {
        let tree = Tree::new(&chain, &config)?;
        let head = chain.head().id;
        let stored = chain.unfinal()?;
        let mut engine = Self {
            best_since_ms: host.uptime_ms(),
            peers_height: 0,
            is_newcomer: chain.height() == 0,
            host,
            counts: Counts::default(),
            config,
            chain,
            tree,
            best: head,
            public: head,
            peers: BTreeMap::new(),
            template: None,
        };
        // Add all stored blocks before any becomes final, because a losing branch may have more blocks than
        // the best one.
        let mut best = head;
        for block in stored.into_iter().filter_map(|block| WholeBlock::new(block).ok()) {
            // Ignore the clock: a block that was final before a crash must become final again.
            match engine.check(&block, u64::MAX) {
                Ok(Some((checked, timing))) => {
                    engine.tree.add(checked, timing);
                    best = engine.tree.heavier(best, block.id());
                }
                // The block's branch had already lost when the node stopped.
                Ok(None) | Err(CheckError::Invalid(_)) => {}
                Err(CheckError::Store(error)) => return Err(error),
            }
        }
        engine.switch_to(best)?;
        engine.public = best;
        engine.finalize()?;
        Ok(engine)
    }

    /// Returns the tip of the branch that peers are shown, or `None` while that branch ends at the final
    /// block.
    pub fn tip(&self) -> Option<&Header> {
        self.tree.get(&self.public).map(|tip| &tip.block().header)
    }

    /// Returns the blocks above the final one, from all branches.
    pub fn unfinal(&self) -> impl Iterator<Item = &CheckedBlock> {
        self.tree.blocks()
    }

    /// Returns the difficulty of the next block.
    pub fn difficulty(&self) -> u32 {
        self.tree.difficulty_after(&self.best)
    }

    /// Checks a block. Returns `None` if it is already known or cannot be checked at the moment.
    fn check(&self, block: &WholeBlock, now_ms: u64) -> Result<Option<(CheckedBlock, Timing)>, CheckError> {
        let header = &block.header;
        if self.tree.knows(&block.id()) || (self.tree.is_full() && header.parent != self.best) {
            return Ok(None);
        }
        let Some(parent) = self.tree.parent(&header.parent, &self.chain)? else { return Ok(None) };
        work::check(header, self.tree.difficulty_after(&header.parent))?;
        let is_verified = |id: &Hash, transaction: &SignedTransaction| {
            self.host.waiting(id.short()).as_deref() == Some(transaction)
        };
        let timing = self.timing(header.time_ms, parent.head.time_ms, now_ms);
        // This node's own clock may be the wrong one, so no peer is blamed.
        if timing == Timing::Early && self.chain.revision() == Revision::First {
            return Ok(None);
        }
        Ok(Some((self.chain.check_on(&parent, block, u64::MAX, &is_verified)?, timing)))
    }

    fn timing(&self, time_ms: u64, parent_ms: u64, now_ms: u64) -> Timing {
        let limits = self.chain.limits();
        if time_ms <= now_ms.saturating_add(limits.max_time_ahead_ms) {
            Timing::OnTime
        } else if time_ms <= self.chain.revision().latest_time(limits, parent_ms, now_ms) {
            Timing::AsItsParent
        } else {
            Timing::Early
        }
    }

    /// Checks and adds a block, and returns whether it was new and valid. `from` is `None` for a block that
    /// this node mined.
    fn accept(&mut self, block: &WholeBlock, from: Option<&PublicKey>) -> Result<bool, StoreError> {
        let (checked, timing) = match self.check(block, self.host.now_ms()) {
            Ok(Some(found)) => found,
            Ok(None) => return Ok(false),
            Err(CheckError::Store(error)) => return Err(error),
            Err(CheckError::Invalid(error)) => {
                self.host.blame(from.unwrap_or(&self.config.miner), &error);
                return Ok(false);
            }
        };
        let id = checked.id();
        self.chain.keep_unfinal(&checked)?;
        self.tree.add(checked, timing);
        // Announce the block before the switch, which removes its transactions from the mempool.
        if from.is_some() && self.tree.heavier(self.public, id) == id {
            self.announce(&id, from);
            self.public = id;
        }
        let best = self.tree.heavier(self.best, id);
        if self.reveals(best, from.is_none()) {
            for withheld in
                self.tree.fork(&self.public, &best).1.iter().map(|block| block.id()).collect::<Vec<_>>()
            {
                self.announce(&withheld, None);
            }
            self.public = best;
        } else {
            self.counts.withheld += u64::from(from.is_none());
        }
        self.switch_to(best)?;
        self.finalize()?;
        Ok(true)
    }

    fn switch_to(&mut self, best: Hash) -> Result<(), StoreError> {
        if best == self.best {
            return Ok(());
        }
        self.chain.set_tip(self.tree.changes(&best));
        let (undone, done) = self.tree.fork(&self.best, &best);
        self.best = best;
        self.best_since_ms = self.host.uptime_ms();
        self.template = None;
        self.host.switched(&undone, &done)
    }

    fn finalize(&mut self) -> Result<(), StoreError> {
        loop {
            let Some(block) =
                self.tree.branch(&self.public).skip(self.config.rules.final_depth as usize).last().cloned()
            else {
                return Ok(());
            };
            let id = block.id();
            let commit = Commit::new(block.block().header.height, 0, id, Vec::new());
            // Sync the blocks above this one first, so that a restarted node makes it final again.
            self.chain.sync()?;
            self.host.finalize(block, &commit)?;
            let dropped = self.tree.advance_to(id);
            self.counts.stale += dropped.len() as u64 - 1;
            self.chain.drop_unfinal(dropped.iter())?;
        }
    }
}

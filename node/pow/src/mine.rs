//! Mines blocks, and decides when to publish them.

use netsplit_chain::Draft;
use netsplit_core::ledger::{Moment, Pace};
use netsplit_core::{Block, Commit, Hash, Seal, WholeBlock};
use netsplit_store::{Store, StoreError};

use crate::{Engine, Host, work};

/// The number of times per block time that the block template is rebuilt to include new transactions.
const REFRESHES: u64 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    Honest,
    /// Selfish mining after Eyal and Sirer (2014): the miner publishes its branch only when the others are
    /// about to catch up.
    Selfish,
    /// The 51 % attack: the miner lets the others build for half the final depth, and then replaces their
    /// blocks.
    Majority,
}

#[derive(Debug)]
pub(crate) struct Template {
    block: Block,
    /// The time at which the template was built, according to [`Host::uptime_ms`].
    built_ms: u64,
}

impl<S: Store, H: Host> Engine<S, H> {
    /// Returns whether the peers have final blocks above this node's best block. That happens, for example,
    /// to a node without data whose peers have pruned theirs. If such a node mined, it would make a chain of
    /// its own final.
    pub fn is_behind(&self) -> bool {
        self.peers_height > self.tree.height(&self.best) + self.config.rules.final_depth
    }

    /// Tries `hashes` nonces, unless this node [is behind](Self::is_behind).
    pub fn mine(&mut self, hashes: u64) -> Result<(), StoreError> {
        if self.is_behind() {
            return Ok(());
        }
        let uptime_ms = self.host.uptime_ms();
        let lasts_ms = self.config.block_time_ms / REFRESHES;
        self.template.take_if(|template| uptime_ms - template.built_ms > lasts_ms);
        let mut time_ms = self.next_time();
        for _ in 0..hashes {
            if self.template.is_none() {
                time_ms = self.next_time();
                self.template = self.build(time_ms)?;
            }
            let Some(Template { block: Block { header, .. }, .. }) = &mut self.template else { break };
            self.counts.hashes += 1;
            header.time_ms = header.time_ms.max(time_ms);
            header.seal = Seal::Pow { difficulty: work::difficulty(header), nonce: self.counts.hashes };
            if let Some(found) = self.template.take_if(|template| work::is_solved(&template.block.header)) {
                self.counts.mined += 1;
                self.accept(&WholeBlock::with_roots(found.block), None)?;
            }
        }
        Ok(())
    }

    fn next_time(&self) -> u64 {
        let parent_ms = self.tree.time_ms(&self.best);
        // Each branch has a time of its own.
        let paced_ms = Pace::from_block(parent_ms, self.best_since_ms).time_at(self.host.uptime_ms());
        self.chain.block_time(Moment { now_ms: self.host.now_ms(), parent_ms, paced_ms })
    }

    fn build(&self, time_ms: u64) -> Result<Option<Template>, StoreError> {
        let Some(parent) = self.tree.parent(&self.best, &self.chain)? else { return Ok(None) };
        let draft = Draft {
            proposer: self.config.miner,
            time_ms,
            transactions: self.host.take(),
            last_commit: Commit::genesis(self.chain.chain_id()),
            evidence: Vec::new(),
            seal: Seal::Pow { difficulty: self.difficulty(), nonce: 0 },
        };
        // A transaction that does not apply on this branch may apply on another, so it stays in the mempool.
        let block = self.chain.build_on(&parent, draft, &mut |_, _| ())?;
        Ok(Some(Template { block, built_ms: self.host.uptime_ms() }))
    }

    /// Returns whether to publish the branch of `best` now. Attackers behave honestly until the first block
    /// is final.
    pub(crate) fn reveals(&self, best: Hash, has_just_mined: bool) -> bool {
        let (public, private) = self.tree.fork(&self.public, &best);
        let public = public.len() as u64;
        let private = private.len() as u64;
        let depth = self.config.rules.final_depth;
        let is_tied = |other: Hash| {
            other != self.public && other != best && self.tree.heavier(other, self.public) == other
        };
        match self.config.strategy {
            _ if self.chain.height() == 0 || 2 * public >= depth || private >= depth => true,
            Strategy::Honest => true,
            Strategy::Selfish if has_just_mined => {
                private == 1 && self.tree.blocks().any(|other| is_tied(other.id()))
            }
            Strategy::Selfish => private <= public + 1,
            Strategy::Majority => false,
        }
    }
}

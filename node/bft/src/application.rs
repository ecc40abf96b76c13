//! What the engine needs from the chain above it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_core::{Commit, Hash, Height, SignedTransaction, ValidatorSet, WholeBlock};

use crate::Fatal;

/// The answer to a check of a whole block against the chain's head.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The block may be decided. `id` is the hash of its header.
    Valid { id: Hash },
    /// The block breaks a rule of the chain; the engine prevotes nil.
    Invalid { reason: String },
}

/// The chain that the engine decides blocks for. An `Err` is fatal: the node stops, and recovers at its next
/// boot.
///
/// All calls are synchronous and happen inside [`Engine::boot`](crate::Engine::boot) and
/// [`Engine::step`](crate::Engine::step).
pub trait Application {
    /// Builds a block for `height` (always one above [`Self::height`]) on the current head. May return another
    /// block at each call: the engine calls it at most once for a round it proposes in.
    fn propose(&mut self, height: Height, last_commit: &Commit) -> Result<WholeBlock, Fatal>;

    /// Checks a proposed block against the current head, and its time against the clock: whether this
    /// node votes for it. The engine has already matched the block's id and body to its header. A refused
    /// block may be checked again.
    fn check(&mut self, block: &WholeBlock) -> Result<Verdict, Fatal>;

    /// Applies a decided block, also one that [`Self::check`] refused or never saw: its time is valid
    /// whatever the clock shows. A block that breaks another rule is an error. The decision is already
    /// durable in the engine's log, so this need not be: blocks missing at boot (above [`Self::height`]) are
    /// decided again, in order. Returns the validators of the next height.
    fn decide(&mut self, block: &WholeBlock, commit: &Commit) -> Result<ValidatorSet, Fatal>;

    /// A decided block and the commit that decided it; `None` if unknown or pruned. Serves value sync.
    fn block(&self, height: Height) -> Result<Option<(Bytes, Commit)>, Fatal>;

    /// Whether a neighbour at this distance has had the time to fetch the transaction from this node.
    fn has_relayed(&self, id: &Hash, round_trip: Duration) -> bool;

    /// A transaction of the mempool, by [`Hash::short`] of its id.
    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>>;

    /// The height of the last block decided; 0 for genesis alone.
    fn height(&self) -> Height;

    /// Makes every block decided so far durable. Called before the log drops the segments that hold them.
    fn sync(&mut self) -> Result<(), Fatal>;
}

//! What the engine needs from the chain above it.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_core::{Commit, Hash, Height, SignedTransaction, ValidatorSet, WholeBlock};

use crate::Fatal;

/// The result of checking a whole block against the chain's head.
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

    /// Checks a proposed block against the current head, and its time against the clock. The result decides
    /// whether this node votes for the block. The engine has already matched the block's id and body to its
    /// header. A refused block may be checked again.
    fn check(&mut self, block: &WholeBlock) -> Result<Verdict, Fatal>;

    /// Applies a decided block and returns the validators of the next height.
    ///
    /// The block may be one that [`Self::check`] refused or never saw. Its time counts as valid whatever the
    /// clock shows, but a block that breaks any other rule is an error.
    ///
    /// The result need not be durable, because the decision is already durable in the engine's log. Blocks
    /// that are missing at boot (those above [`Self::height`]) are decided again, in order.
    fn decide(&mut self, block: &WholeBlock, commit: &Commit) -> Result<ValidatorSet, Fatal>;

    /// Returns a decided block and the commit that decided it, or `None` if the block is unknown or pruned.
    /// The engine uses this to serve value sync.
    fn block(&self, height: Height) -> Result<Option<(Bytes, Commit)>, Fatal>;

    /// Returns whether a neighbour with this round-trip time has had time to fetch the transaction from this
    /// node.
    fn has_relayed(&self, id: &Hash, round_trip: Duration) -> bool;

    /// Looks up a transaction in the mempool by the [`Hash::short`] of its id.
    fn waiting(&self, short_id: u64) -> Option<Arc<SignedTransaction>>;

    /// Returns the height of the last decided block, or 0 if there is only the genesis.
    fn height(&self) -> Height;

    /// Makes every block decided so far durable. The engine calls this before it deletes the log segments
    /// that contain those blocks.
    fn sync(&mut self) -> Result<(), Fatal>;
}

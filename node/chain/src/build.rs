//! Building the next block.

use std::sync::Arc;

use netsplit_core::ledger::{
    BlockContext, ExecuteError, MAX_BLOCK_FUEL, Overlay, Stacked, TransactionError, execute_transaction,
};
use netsplit_core::{
    Address, Block, Commit, Evidence, Hash, Header, Seal, SignedTransaction, WholeBlock, encode,
};

use crate::check::{Executed, MAX_EVIDENCE};
use crate::{Chain, CheckError, CheckedBlock, Parent, Receipts};
use netsplit_store::Store;
use netsplit_store::StoreError;

/// What a proposer or a miner would like in its block.
#[derive(Debug)]
pub struct Draft {
    pub proposer: Address,
    pub time_ms: u64,
    pub transactions: Vec<Arc<SignedTransaction>>,
    pub last_commit: Commit,
    /// Verified evidence of earlier heights. Evidence is left out of the block unless the accused has stake
    /// to lose.
    pub evidence: Vec<Evidence>,
    pub seal: Seal,
}

impl<S: Store> Chain<S> {
    /// Builds the block after the head. It contains those `transactions` that apply and fit, in their given
    /// order. Their signatures must have been verified. `time_ms` is the proposer's clock. If that clock is
    /// behind, the block's time is raised above its parent's.
    pub fn build(
        &self,
        proposer: Address,
        time_ms: u64,
        transactions: Vec<Arc<SignedTransaction>>,
        last_commit: Commit,
    ) -> Result<Block, StoreError> {
        let draft =
            Draft { proposer, time_ms, transactions, last_commit, evidence: Vec::new(), seal: Seal::Bft };
        self.build_on(&self.as_parent(), draft, &mut |_, _| ())
    }

    /// Builds a block like [`Chain::build`], but on `parent`. Calls `refused` for each transaction that does
    /// not apply, so that the mempool can drop it.
    pub fn build_on(
        &self,
        parent: &Parent,
        draft: Draft,
        refused: &mut dyn FnMut(&Arc<SignedTransaction>, Refused),
    ) -> Result<Block, StoreError> {
        let (mut block, _) = self.fill(parent, draft, refused)?;
        block.set_roots();
        Ok(block)
    }

    /// Builds a block on the head and checks it, like [`Chain::build_on`] followed by [`Chain::check`], but
    /// executes each transaction only once. A block that fails the check is still returned: it costs its
    /// proposer a round, which is no reason to stop the node.
    pub fn propose(
        &self,
        draft: Draft,
        refused: &mut dyn FnMut(&Arc<SignedTransaction>, Refused),
    ) -> Result<(WholeBlock, Option<CheckedBlock>), StoreError> {
        let parent = self.as_parent();
        let (block, executed) = self.fill(&parent, draft, refused)?;
        let block = WholeBlock::with_roots(block);
        match self.check_with(&parent, &block, u64::MAX, || Ok(executed)) {
            Err(CheckError::Store(error)) => Err(error),
            checked => Ok((block, checked.ok())),
        }
    }

    /// Fills a block with transactions and executes them. The roots of the body are not yet set in the
    /// returned header.
    fn fill(
        &self,
        parent: &Parent,
        draft: Draft,
        refused: &mut dyn FnMut(&Arc<SignedTransaction>, Refused),
    ) -> Result<(Block, Executed), StoreError> {
        let Draft { proposer, time_ms, transactions, last_commit, mut evidence, seal } = draft;
        let mut state = Overlay::new(Stacked(&parent.changes, self.state()));
        let slashable = self.slashable(&evidence)?.unwrap_or_default();
        evidence.retain(|proof| slashable.contains(&proof.first.validator));
        evidence.truncate(MAX_EVIDENCE);
        let head = parent.head;
        let validators_hash = self.validators(head.height + 1).hash();
        let header = Header {
            protocol_version: self.revision.number(),
            chain_id: self.id,
            height: head.height + 1,
            parent: head.id,
            time_ms: time_ms.max(head.time_ms.saturating_add(1)),
            proposer,
            tx_root: Hash::ZERO,
            state_root: head.state_root,
            validators_hash,
            next_validators_hash: validators_hash,
            last_commit_hash: Hash::ZERO,
            evidence_root: Hash::ZERO,
            seal,
        };
        let context = self.context(&header);

        let mut room = self
            .limits
            .max_block_bytes
            .saturating_sub(size_of::<u32>() + encode(&(&header, &last_commit, &evidence)).len());
        let mut included = Vec::with_capacity(transactions.len());
        let mut receipts = Receipts::new();
        let mut fuel = 0;
        for transaction in transactions {
            if included.len() == self.limits.max_block_transactions || fuel >= MAX_BLOCK_FUEL {
                break;
            }
            let size = transaction.encoded_len();
            if size > room {
                continue;
            }
            let Ok(body) = transaction.decode_body() else {
                refused(&transaction, Refused::Malformed);
                continue;
            };
            match execute_transaction(&mut state, &context, &self.vm, &transaction.signer(), &body) {
                Ok(receipt) => {
                    fuel += receipt.as_ref().map_or(0, |receipt| receipt.fuel);
                    receipts.extend(receipt.map(|receipt| (included.len() as u32, receipt)));
                    room -= size;
                    included.push(transaction);
                }
                Err(ExecuteError::Transaction(error)) => refused(&transaction, Refused::DoesNotApply(error)),
                Err(ExecuteError::State(error)) => return Err(error.into()),
            }
        }
        let mut block = Block { header, transactions: included, last_commit, evidence };
        let elected = self.rules.end_block(&mut state, &block, self.revision).map_err(StoreError::Reward)?;
        if let Some(elected) = &elected {
            block.header.next_validators_hash = elected.hash();
        }
        Ok((block, Executed { changes: state.into_diff(), receipts, elected }))
    }

    pub(crate) fn context(&self, header: &Header) -> BlockContext {
        BlockContext {
            chain_id: self.id,
            height: header.height,
            time_ms: header.time_ms,
            proposer: header.proposer,
            revision: self.revision,
        }
    }
}

/// Why a transaction was left out of a block for good.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error("the transaction's body cannot be read")]
    Malformed,
    #[error(transparent)]
    DoesNotApply(TransactionError),
}

//! Checks whether a block may follow the head: cheap rules first, then signatures, then execution.

use std::fmt::Display;
use std::sync::Arc;

use bytes::Bytes;
use netsplit_core::ledger::{
    Diff, ExecuteError, MAX_BLOCK_FUEL, Overlay, Stacked, Staking, TransactionError, execute_transaction,
};
use netsplit_core::verify::verify_batch_threaded;
use netsplit_core::{
    Address, Block, BodyMismatch, Commit, CommitError, DecodeError, Evidence, EvidenceError, Hash, Height,
    Seal, SignedTransaction, ValidatorSet, WholeBlock,
};

use crate::{Chain, HeadInfo, Parent, Receipts};
use netsplit_store::Store;
use netsplit_store::StoreError;

/// The maximum number of pieces of evidence in one block.
pub(crate) const MAX_EVIDENCE: usize = 64;

/// A block that may follow the head it was checked against, with what it does to the state.
#[derive(Clone, Debug)]
pub struct CheckedBlock {
    pub(crate) block: WholeBlock,
    pub(crate) id: Hash,
    /// Ids of the transactions, in their order.
    pub(crate) ids: Vec<Hash>,
    pub(crate) changes: Arc<Diff>,
    pub(crate) receipts: Receipts,
    /// The validators of the next block, if they differ from this block's.
    pub(crate) elected: Option<ValidatorSet>,
}

impl CheckedBlock {
    pub fn block(&self) -> &Block {
        &self.block
    }

    pub fn bytes(&self) -> &Bytes {
        self.block.bytes()
    }

    pub fn whole(&self) -> &WholeBlock {
        &self.block
    }

    pub fn changes(&self) -> &Arc<Diff> {
        &self.changes
    }

    pub fn receipts(&self) -> &Receipts {
        &self.receipts
    }

    pub fn id(&self) -> Hash {
        self.id
    }

    /// Ids of the transactions, in their order.
    pub fn transaction_ids(&self) -> &[Hash] {
        &self.ids
    }
}

/// The result of executing a block's transactions and its end-of-block rules.
pub(crate) struct Executed {
    pub changes: Diff,
    pub receipts: Receipts,
    pub elected: Option<ValidatorSet>,
}

/// The first rule that a block breaks.
#[derive(Debug, thiserror::Error)]
pub enum InvalidBlock {
    #[error("the block's {field} is {actual}, it should be {expected}")]
    Field { field: &'static str, expected: String, actual: String },
    #[error("the block is of height {actual}, the next one is {expected}")]
    Height { expected: Height, actual: Height },
    #[error("the block's time {time_ms} is not after its parent's, {parent_ms}")]
    TimeNotAfterParent { time_ms: u64, parent_ms: u64 },
    #[error("the block's time {time_ms} is more than {max_ms} ms ahead of this node's clock, {now_ms}")]
    TimeAhead { time_ms: u64, now_ms: u64, max_ms: u64 },
    #[error("the block has {actual} {what}, the most allowed are {max}")]
    TooLarge { what: &'static str, actual: usize, max: usize },
    #[error("the block's body is not its header's")]
    Body(#[from] BodyMismatch),
    #[error("the block's last commit is wrong")]
    LastCommit(#[from] CommitError),
    #[error("evidence {index} of the block is for height {height}, it must be below the block's")]
    EvidenceHeight { index: usize, height: Height },
    #[error("evidence {index} of the block is wrong")]
    Evidence {
        index: usize,
        #[source]
        source: EvidenceError,
    },
    #[error("the signature of transaction {index} does not verify")]
    Signature { index: usize },
    #[error("the body of transaction {index} cannot be read")]
    Malformed {
        index: usize,
        #[source]
        source: DecodeError,
    },
    #[error("transaction {index} does not apply")]
    Transaction {
        index: usize,
        #[source]
        source: TransactionError,
    },
}

/// Why a check failed: either the block is invalid, or the store failed, which is fatal.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    #[error("the block is invalid")]
    Invalid(#[from] InvalidBlock),
    #[error(transparent)]
    Store(#[from] StoreError),
}

impl<S: Store> Chain<S> {
    /// Checks `block` as the one after the head.
    ///
    /// `now_ms` is this node's clock. Pass `u64::MAX` for a block that is already decided, since only a vote
    /// depends on the clock. `already_verified` returns whether the signature of a transaction was verified
    /// before (see `Mempool::holds`). It takes the transaction as well as its id, since the id does not cover
    /// the signature.
    pub fn check(
        &self,
        block: &Block,
        now_ms: u64,
        already_verified: &dyn Fn(&Hash, &SignedTransaction) -> bool,
    ) -> Result<CheckedBlock, CheckError> {
        let block = WholeBlock::new(block.clone()).map_err(InvalidBlock::Body)?;
        self.check_on(&self.as_parent(), &block, now_ms, already_verified)
    }

    /// Checks a block like [`Chain::check`], but against `parent`. The caller must check the proof of work of
    /// a mined block.
    pub fn check_on(
        &self,
        parent: &Parent,
        block: &WholeBlock,
        now_ms: u64,
        already_verified: &dyn Fn(&Hash, &SignedTransaction) -> bool,
    ) -> Result<CheckedBlock, CheckError> {
        self.check_with(parent, block, now_ms, || {
            self.check_signatures(block, already_verified)?;
            self.execute(parent, block)
        })
    }

    /// Checks all rules except those of the transactions, which are left to `execute`.
    pub(crate) fn check_with(
        &self,
        parent: &Parent,
        block: &WholeBlock,
        now_ms: u64,
        execute: impl FnOnce() -> Result<Executed, CheckError>,
    ) -> Result<CheckedBlock, CheckError> {
        self.check_header(block, &parent.head, now_ms)?;
        self.check_size(block)?;
        self.check_proofs(block, &parent.head)?;
        let Executed { changes, receipts, elected } = execute()?;
        let next = elected.as_ref().map_or(block.header.validators_hash, ValidatorSet::hash);
        expect("next validators hash", &next, &block.header.next_validators_hash)?;
        Ok(CheckedBlock {
            id: block.id(),
            block: block.clone(),
            ids: block.transactions.iter().map(|transaction| transaction.id()).collect(),
            changes: Arc::new(changes),
            receipts,
            elected,
        })
    }

    fn check_header(&self, block: &Block, head: &HeadInfo, now_ms: u64) -> Result<(), InvalidBlock> {
        let header = &block.header;
        if header.height != head.height + 1 {
            return Err(InvalidBlock::Height { expected: head.height + 1, actual: header.height });
        }
        expect("protocol version", &self.revision.number(), &header.protocol_version)?;
        expect("chain id", &self.id, &header.chain_id)?;
        expect("parent", &head.id, &header.parent)?;
        expect("state root", &head.state_root, &header.state_root)?;
        let validators = self.validators(header.height);
        expect("validators hash", &validators.hash(), &header.validators_hash)?;
        let is_mined = self.rules.is_work();
        if is_mined == (header.seal == Seal::Bft) {
            return Err(field("seal", if is_mined { "work" } else { "bft" }, "another one"));
        }
        if !is_mined && validators.get(&header.proposer).is_none() {
            return Err(field("proposer", "a validator", header.proposer));
        }
        if header.time_ms <= head.time_ms {
            return Err(InvalidBlock::TimeNotAfterParent {
                time_ms: header.time_ms,
                parent_ms: head.time_ms,
            });
        }
        let max_ms = self.limits.max_time_ahead_ms;
        if header.time_ms > self.revision.latest_time(&self.limits, head.time_ms, now_ms) {
            return Err(InvalidBlock::TimeAhead { time_ms: header.time_ms, now_ms, max_ms });
        }
        Ok(())
    }

    fn check_size(&self, block: &WholeBlock) -> Result<(), InvalidBlock> {
        at_most("transactions", block.transactions.len(), self.limits.max_block_transactions)?;
        at_most("pieces of evidence", block.evidence.len(), MAX_EVIDENCE)?;
        at_most("bytes", block.bytes().len(), self.limits.max_block_bytes)
    }

    fn check_proofs(&self, block: &Block, head: &HeadInfo) -> Result<(), CheckError> {
        if self.rules.is_work() {
            let is_bare = block.last_commit == Commit::genesis(self.id) && block.evidence.is_empty();
            return if is_bare {
                Ok(())
            } else {
                Err(field("body", "without votes", "one with votes").into())
            };
        }
        let verified = self.verified_commit.read().clone();
        block
            .last_commit
            .verify_beside(verified.as_ref(), &self.id, head.height, &head.id, &self.validators(head.height))
            .map_err(InvalidBlock::LastCommit)?;
        // Decide this from the state, because nodes differ in which past validator sets they keep.
        let slashable = self.slashable(&block.evidence)?;
        for (index, evidence) in block.evidence.iter().enumerate() {
            let height = evidence.first.height;
            if height == 0 || height >= block.header.height {
                return Err(InvalidBlock::EvidenceHeight { index, height }.into());
            }
            let is_validator = |accused: &_| match &slashable {
                Some(slashable) => slashable.contains(accused),
                None => self.validators(height).get(accused).is_some(),
            };
            evidence
                .verify_with(&self.id, is_validator)
                .map_err(|source| InvalidBlock::Evidence { index, source })?;
        }
        Ok(())
    }

    /// Returns the accused validators that have stake to lose, or `None` if the chain has no stake or there
    /// is no evidence.
    pub(crate) fn slashable(&self, evidence: &[Evidence]) -> Result<Option<Vec<Address>>, StoreError> {
        if evidence.is_empty() {
            return Ok(None);
        }
        let Some(staking) = Staking::read(&self.state())? else { return Ok(None) };
        let mut slashable = Vec::new();
        for accused in evidence.iter().map(|proof| proof.first.validator) {
            if staking.can_slash(&self.state(), &accused)? {
                slashable.push(accused);
            }
        }
        Ok(Some(slashable))
    }

    fn check_signatures(
        &self,
        block: &Block,
        already_verified: &dyn Fn(&Hash, &SignedTransaction) -> bool,
    ) -> Result<(), InvalidBlock> {
        let (indexes, unknown): (Vec<usize>, Vec<&SignedTransaction>) = block
            .transactions
            .iter()
            .enumerate()
            .filter(|(_, transaction)| !already_verified(&transaction.id(), transaction))
            .map(|(index, transaction)| (index, &**transaction))
            .unzip();
        let valid = verify_batch_threaded(&unknown, self.threads);
        match valid.iter().position(|valid| !valid) {
            Some(position) => Err(InvalidBlock::Signature { index: indexes[position] }),
            None => Ok(()),
        }
    }

    fn execute(&self, parent: &Parent, block: &Block) -> Result<Executed, CheckError> {
        let context = self.context(&block.header);
        let mut state = Overlay::new(Stacked(&parent.changes, self.state()));
        let mut receipts = Receipts::new();
        let mut fuel = 0;
        for (index, transaction) in block.transactions.iter().enumerate() {
            let body =
                transaction.decode_body().map_err(|source| InvalidBlock::Malformed { index, source })?;
            at_most("units of fuel before a transaction", fuel as usize, MAX_BLOCK_FUEL as usize - 1)?;
            let receipt = execute_transaction(&mut state, &context, &self.vm, &transaction.signer(), &body)
                .map_err(|error| match error {
                ExecuteError::Transaction(source) => InvalidBlock::Transaction { index, source }.into(),
                ExecuteError::State(error) => CheckError::Store(error.into()),
            })?;
            fuel += receipt.as_ref().map_or(0, |receipt| receipt.fuel);
            receipts.extend(receipt.map(|receipt| (index as u32, receipt)));
        }
        let elected = self.rules.end_block(&mut state, block, self.revision).map_err(StoreError::Reward)?;
        Ok(Executed { changes: state.into_diff(), receipts, elected })
    }
}

fn expect<T: PartialEq + Display>(name: &'static str, expected: &T, actual: &T) -> Result<(), InvalidBlock> {
    if expected == actual { Ok(()) } else { Err(field(name, expected, actual)) }
}

fn field(field: &'static str, expected: impl Display, actual: impl Display) -> InvalidBlock {
    InvalidBlock::Field { field, expected: expected.to_string(), actual: actual.to_string() }
}

fn at_most(what: &'static str, actual: usize, max: usize) -> Result<(), InvalidBlock> {
    if actual <= max { Ok(()) } else { Err(InvalidBlock::TooLarge { what, actual, max }) }
}

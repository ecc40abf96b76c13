//! The decided chain on top of a store. It builds, checks, executes and commits blocks, with one atomic batch
//! for each block.
//!
//! One thread builds, checks and commits, while any number of threads read through the same `Chain`. Reads go
//! to the store, and the head is also kept in memory. Building and checking execute on an overlay over the
//! state at the head, so they change nothing.
//!
//! Snapshots of the state are in `snapshot.rs`. The code that fetches them from peers is in `node/sync`.

mod build;
mod check;
mod commit;
mod index;
mod ledger;
mod prune;
mod record;
mod snapshot;
mod tree;
mod unfinal;
mod validators;

use std::num::NonZeroUsize;
use std::sync::Arc;

use bytes::Bytes;
use netsplit_core::ledger::{
    Account, Diff, GenesisParts, Limits, Moment, Revision, Rules, StateError, StateView, read_account,
};
use netsplit_core::{Address, CertifiedHeader, Commit, Hash, Header, Height, ValidatorSet, encode};
use parking_lot::{Mutex, RwLock};

use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

pub use build::{Draft, Refused};
pub use check::{CheckError, CheckedBlock, InvalidBlock};
pub use commit::Applied;
pub use ledger::Receipts;
pub use prune::{Pruned, Retention};
pub use record::SCHEMA_VERSION;
use record::{ChainRecord, HeadRecord, PruneRecord};
pub use snapshot::{CheckedSnapshot, InvalidSnapshot};
pub use tree::ProvenValue;
pub use unfinal::Parent;
use validators::Sets;

/// The last decided block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeadInfo {
    /// The block's height, which is 0 for the genesis block.
    pub height: Height,
    /// The block's id. For the genesis block, this is the genesis hash.
    pub id: Hash,
    pub time_ms: u64,
    /// The state root after this block. The next block's header carries it.
    pub state_root: Hash,
}

/// The decided chain, kept in the store `S`. See the crate's documentation.
#[derive(Debug)]
pub struct Chain<S> {
    store: S,
    /// The genesis hash.
    id: Hash,
    genesis_time_ms: u64,
    revision: Revision,
    limits: Limits,
    rules: Rules,
    vm: netsplit_vm::Vm,
    sets: Mutex<Sets>,
    /// The state changes of the best branch of mined blocks that are not final yet. See [`Chain::set_tip`].
    tip: RwLock<Vec<Arc<Diff>>>,
    /// The maximum number of threads that verify a block's signatures.
    threads: NonZeroUsize,
    head: RwLock<HeadInfo>,
    /// The last commit that this process has stored. The next block repeats most of its signatures, which
    /// then need no second check.
    verified_commit: RwLock<Option<Commit>>,
    /// The lock that is held for the whole of a write, so that two writers cannot both start from the same
    /// head.
    writer: Mutex<Writer>,
}

#[derive(Debug)]
struct Writer {
    pruned: PruneRecord,
}

impl<S: Store> Chain<S> {
    /// Opens the chain in `store`, or starts it there from `genesis`. A store that belongs to another chain
    /// or has a newer schema is refused.
    pub fn open(store: S, genesis: &GenesisParts) -> Result<Self, StoreError> {
        let revision = Revision::of(genesis.protocol_version)
            .ok_or(StoreError::UnknownRules { protocol_version: genesis.protocol_version })?;
        let (head, pruned) = match record::read_schema(&store)? {
            None => start(&store, genesis)?,
            Some(found) => {
                let resumed = resume(&store, genesis)?;
                record::upgrade(&store, found)?;
                resumed
            }
        };
        let threads = std::thread::available_parallelism().unwrap_or(NonZeroUsize::MIN);
        Ok(Self {
            sets: Mutex::new(Sets::read(&store)?),
            store,
            id: genesis.chain_id,
            genesis_time_ms: genesis.time_ms,
            revision,
            limits: genesis.limits,
            rules: genesis.rules,
            vm: netsplit_vm::Vm::default(),
            tip: RwLock::default(),
            threads,
            head: RwLock::new(head),
            verified_commit: RwLock::default(),
            writer: Mutex::new(Writer { pruned }),
        })
    }

    /// Limits the threads that verify signatures; by default there is one for each core.
    #[must_use]
    pub fn with_threads(self, threads: NonZeroUsize) -> Self {
        Self { threads, ..self }
    }

    pub fn store(&self) -> &S {
        &self.store
    }

    pub fn chain_id(&self) -> Hash {
        self.id
    }

    pub fn genesis_time_ms(&self) -> u64 {
        self.genesis_time_ms
    }

    /// Returns the revision of the chain's rules.
    pub fn revision(&self) -> Revision {
        self.revision
    }

    /// Returns the time that a new block gets under the chain's rules.
    pub fn block_time(&self, moment: Moment) -> u64 {
        self.revision.block_time(&self.limits, moment)
    }

    pub fn limits(&self) -> &Limits {
        &self.limits
    }

    /// Returns the height of the last decided block, or 0 at genesis.
    pub fn height(&self) -> Height {
        self.head().height
    }

    pub fn head(&self) -> HeadInfo {
        *self.head.read()
    }

    /// Returns the validators that decide the block at `height`.
    pub fn validators(&self, height: Height) -> Arc<ValidatorSet> {
        self.sets.lock().at(height)
    }

    /// Returns the encoded block at `height` and the commit that decided it, or `None` if `height` is above
    /// the head or was pruned.
    pub fn block(&self, height: Height) -> Result<Option<(Bytes, Commit)>, StoreError> {
        let key = height.to_be_bytes();
        let Some(block) = self.store.get(Column::Blocks, &key)? else { return Ok(None) };
        // Both are deleted in one batch, which may happen between these reads.
        let Some(commit) = self.store.get(Column::Commits, &key)? else { return Ok(None) };
        let commit = Commit::from_bytes(&commit)
            .map_err(|source| StoreError::Corrupt { column: Column::Commits, source })?;
        Ok(Some((block, commit)))
    }

    /// Returns the header at `height`, without decoding the transactions.
    pub fn header(&self, height: Height) -> Result<Option<Header>, StoreError> {
        let block = self.store.get(Column::Blocks, &height.to_be_bytes())?;
        block.map(|bytes| record::decode_header(&bytes)).transpose()
    }

    pub fn certified_header(&self, height: Height) -> Result<Option<CertifiedHeader>, StoreError> {
        let Some((block, commit)) = self.block(height)? else { return Ok(None) };
        Ok(Some(CertifiedHeader {
            header: record::decode_header(&block)?,
            commit,
            validators: (*self.validators(height)).clone(),
        }))
    }

    /// Returns the value of `key` at the head, with a proof. No header contains the head's state root yet, so
    /// a value that the last block has not changed is proven for the previous height.
    pub fn prove(&self, key: &[u8]) -> Result<ProvenValue, StoreError> {
        let _unchanging = self.writer.lock();
        let head = self.height();
        let value = self.store.get(Column::State, key)?.map(Vec::from);
        let before = head.saturating_sub(1);
        if let Some(root) = self.state_root(before)? {
            let proven = ProvenValue::new(&self.store, before, key, value.clone())?;
            if proven.holds(key, &root) {
                return Ok(proven);
            }
        }
        ProvenValue::new(&self.store, head, key, value)
    }

    /// Returns the state root after the block at `height`, as this node computed it when it committed the
    /// block. Returns `None` if `height` is above the head or that version of the state was pruned.
    pub fn state_root(&self, height: Height) -> Result<Option<Hash>, StoreError> {
        tree::kept_root(&self.store, height)
    }

    /// Returns the commit that decided the last block, or the empty commit at genesis.
    pub fn last_commit(&self) -> Result<Commit, StoreError> {
        let head = self.head();
        if head.height == 0 {
            return Ok(Commit::genesis(self.id));
        }
        let missing = || StoreError::Missing {
            column: Column::Commits,
            what: format!("the commit of height {}", head.height),
        };
        let bytes = self.store.get(Column::Commits, &head.height.to_be_bytes())?.ok_or_else(missing)?;
        Commit::from_bytes(&bytes).map_err(|source| StoreError::Corrupt { column: Column::Commits, source })
    }

    /// Returns the lowest height whose block is kept. It is above the head if no block is kept.
    pub fn first_block(&self) -> Height {
        self.writer.lock().pruned.first_block
    }

    /// Returns the account at the head, or the default account if it has never been paid.
    pub fn account(&self, address: &Address) -> Result<Account, StoreError> {
        Ok(read_account(&self.state(), address)?)
    }

    /// Returns the state at the head.
    pub fn state(&self) -> StoredState<'_, S> {
        StoredState(&self.store)
    }

    /// Makes everything committed so far durable.
    pub fn sync(&self) -> Result<(), StoreError> {
        self.store.sync()
    }
}

/// The ledger's state as stored.
#[derive(Debug)]
pub struct StoredState<'a, S>(&'a S);

impl<S: Store> StateView for StoredState<'_, S> {
    fn get(&self, key: &[u8]) -> Result<Option<Bytes>, StateError> {
        self.0.get(Column::State, key).map_err(StateError::new)
    }
}

fn start<S: Store>(store: &S, genesis: &GenesisParts) -> Result<(HeadInfo, PruneRecord), StoreError> {
    let state = genesis.state()?;
    let mut batch = Batch::default();
    let state_root = tree::update(store, 0, &state, &mut batch)?;
    commit::put_state(&mut batch, &state);
    batch.put(Column::Validators, 1_u64.to_be_bytes(), encode(&genesis.first_validators()));
    let head = HeadInfo { height: 0, id: genesis.chain_id, time_ms: genesis.time_ms, state_root };
    let pruned = PruneRecord { first_block: 1 };
    record::put_schema(&mut batch);
    record::put(&mut batch, &ChainRecord { chain_id: genesis.chain_id });
    record::put(&mut batch, &HeadRecord::from(head));
    record::put(&mut batch, &pruned);
    store.commit(batch)?;
    store.sync()?;
    Ok((head, pruned))
}

fn resume<S: Store>(store: &S, genesis: &GenesisParts) -> Result<(HeadInfo, PruneRecord), StoreError> {
    let stored: ChainRecord = record::read(store)?;
    if stored.chain_id != genesis.chain_id {
        return Err(StoreError::OtherChain { stored: stored.chain_id, wanted: genesis.chain_id });
    }
    let head = HeadInfo::from(record::read::<HeadRecord>(store)?);
    let tree = tree::root(store, head.height)?;
    if tree != head.state_root {
        return Err(StoreError::RootMismatch { height: head.height, tree, recorded: head.state_root });
    }
    Ok((head, record::read(store)?))
}

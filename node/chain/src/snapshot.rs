//! Snapshots. A snapshot consists of the last block and the whole state after it, and lets a node continue
//! without the earlier blocks.

use bytes::Bytes;
use netsplit_core::ledger::{Diff, EmptyState, Overlay, Staking};
use netsplit_core::{
    Block, BodyMismatch, CertifiedHeader, Commit, CommitError, DecodeError, Hash, Height, decode, encode,
};

use crate::commit::put_state;
use crate::index::put_index;
use crate::record::{self, HeadRecord, PruneRecord};
use crate::tree;
use crate::{Chain, HeadInfo, Pruned, Retention};
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

type Contents = (Block, Commit, Vec<(Vec<u8>, Vec<u8>)>);

/// A snapshot for which the validators vouch.
#[derive(Debug)]
pub struct CheckedSnapshot {
    block: Block,
    commit: Commit,
    head: HeadInfo,
    batch: Batch,
    staking: Option<Staking>,
}

impl CheckedSnapshot {
    pub fn last_block(&self) -> (&Block, &Commit) {
        (&self.block, &self.commit)
    }
}

#[derive(Debug, thiserror::Error)]
pub enum InvalidSnapshot {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error(transparent)]
    Commit(#[from] CommitError),
    #[error(transparent)]
    Body(#[from] BodyMismatch),
    #[error("its block and its state are not those that header {0} follows")]
    Other(Height),
    #[error("its state makes no tree")]
    Tree(#[from] StoreError),
}

impl<S: Store> Chain<S> {
    /// Returns the snapshot of the head, with its height. Returns `None` at genesis, or if the snapshot would
    /// exceed `max_bytes`. Reading the state does not block commits.
    pub fn snapshot(&self, max_bytes: usize) -> Result<Option<(Height, Bytes)>, StoreError> {
        let unchanging = self.writer.lock();
        let Some((block, commit)) = self.block(self.height())? else { return Ok(None) };
        let state = self.store.cursor(Column::State);
        drop(unchanging);

        // Write the encoding of `Contents` pair by pair, so that the state is in memory only once.
        let mut bytes = [block, encode(&commit)].concat();
        let count_at = bytes.len();
        let mut count = 0_u32;
        bytes.extend(count.to_le_bytes());
        for pair in state {
            let (key, value) = pair?;
            bytes.extend_from_slice(&encode(&(&key[..], &value[..])));
            count += 1;
            if bytes.len() > max_bytes {
                return Ok(None);
            }
        }
        bytes[count_at..][..size_of::<u32>()].copy_from_slice(&count.to_le_bytes());
        Ok(Some((commit.height, bytes.into())))
    }

    /// Verifies a snapshot against `next`, the header after the snapshot's block, which contains the root of
    /// the snapshot's state.
    pub fn check_snapshot(
        &self,
        bytes: &[u8],
        next: &CertifiedHeader,
    ) -> Result<CheckedSnapshot, InvalidSnapshot> {
        next.verify(&self.id, &self.validators(next.header.height))?;
        let (block, commit, pairs): Contents = decode("snapshot", bytes)?;
        let height = next.header.height - 1;
        let id = block.id();

        block.check_body()?;

        let mut state = Diff::default();
        let mut batch = Batch::default();
        for (key, value) in pairs {
            state.set(key, Some(value.into()));
        }
        let state_root = tree::plant(height, &state, &mut batch)?;
        if (id, state_root) != (next.header.parent, next.header.state_root) {
            return Err(InvalidSnapshot::Other(next.header.height));
        }
        let ids: Vec<Hash> = block.transactions.iter().map(|transaction| transaction.id()).collect();
        put_state(&mut batch, &state);
        put_index(&mut batch, height, &ids);
        batch.put(Column::Blocks, height.to_be_bytes(), block.to_bytes());
        batch.put(Column::Commits, height.to_be_bytes(), commit.to_bytes());
        let head = HeadInfo { height, id, time_ms: block.header.time_ms, state_root };
        let staking = Staking::read(&Overlay::with_diff(EmptyState, state)).map_err(StoreError::State)?;
        commit.verify(
            &self.id,
            height,
            &id,
            staking.as_ref().map_or(&next.validators, |staking| &staking.last_validators),
        )?;
        Ok(CheckedSnapshot { block, commit, head, batch, staking })
    }

    /// Replaces all blocks and the state, durably. After a crash the chain has its old head or the new one.
    pub fn restore(&self, snapshot: CheckedSnapshot) -> Result<(), StoreError> {
        let CheckedSnapshot { head, batch: new, staking, .. } = snapshot;
        if head.height <= self.height() {
            return Err(StoreError::AlreadyStored { height: head.height, head: self.height() });
        }
        // Pruning first keeps the final batch small.
        while self.prune(Retention { blocks: 2, states: 1 })? != Pruned::default() {}

        let mut writer = self.writer.lock();
        let mut batch = Batch::default();
        for column in
            Column::ALL.into_iter().filter(|column| !matches!(column, Column::Meta | Column::Validators))
        {
            for pair in self.store.cursor(column) {
                batch.delete(column, pair?.0);
            }
        }
        batch.append(new);
        if let Some(staking) = staking {
            self.sets.lock().add(head.height, staking.last_validators, &mut batch);
            self.sets.lock().add(head.height + 1, staking.validators, &mut batch);
        }
        let pruned = PruneRecord { first_block: head.height };
        record::put(&mut batch, &HeadRecord::from(head));
        record::put(&mut batch, &pruned);
        self.store.commit(batch)?;
        writer.pruned = pruned;
        *self.head.write() = head;
        self.sync()
    }
}

//! Storing a decided block: one atomic batch.

use std::sync::Arc;

use netsplit_core::ledger::Diff;
use netsplit_core::{Commit, Hash, ValidatorSet};

use crate::index::put_index;
use crate::record::{self, HeadRecord};
use crate::tree;
use crate::{Chain, CheckedBlock, HeadInfo};
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// The result of committing a block.
#[derive(Clone, Debug)]
pub struct Applied {
    pub head: HeadInfo,
    /// The validators that decide the next block.
    pub next_validators: Arc<ValidatorSet>,
    /// Ids of the block's transactions, in their order.
    pub transactions: Vec<Hash>,
}

impl<S: Store> Chain<S> {
    /// Stores `checked`, which `commit` decided. The caller must have verified the commit's signatures.
    ///
    /// The batch survives a crash of the process. It survives a crash of the machine only after
    /// [`Chain::sync`], but consensus decides lost blocks again from its log. A block that does not follow
    /// the head is refused without changing anything. Any other error is fatal.
    pub fn commit(&self, checked: CheckedBlock, commit: &Commit) -> Result<Applied, StoreError> {
        let _writer = self.writer.lock();
        let head = self.head();
        let header = &checked.block.header;
        let height = header.height;
        if height <= head.height {
            return Err(StoreError::AlreadyStored { height, head: head.height });
        }
        // Check the height as well, because a block of a much greater height could name any parent.
        if height != head.height + 1 || header.parent != head.id {
            return Err(StoreError::MissingParent { height, head: head.height, head_id: head.id });
        }
        if commit.height != height || commit.block != checked.id {
            return Err(StoreError::OtherCommit {
                height,
                block: checked.id,
                commit_height: commit.height,
                commit: commit.block,
            });
        }
        let mut batch = Batch::default();
        let state_root = tree::update(&self.store, height, &checked.changes, &mut batch)?;
        put_state(&mut batch, &checked.changes);
        if let Some(elected) = checked.elected {
            self.sets.lock().add(height + 1, elected, &mut batch);
        }
        put_index(&mut batch, height, &checked.ids);
        super::ledger::put_receipts(&mut batch, height, &checked.receipts);
        batch.put(Column::Blocks, height.to_be_bytes(), checked.block.bytes().clone());
        batch.put(Column::Commits, height.to_be_bytes(), commit.to_bytes());
        let head = HeadInfo { height, id: checked.id, time_ms: header.time_ms, state_root };
        record::put(&mut batch, &HeadRecord::from(head));
        self.store.commit(batch)?;
        *self.head.write() = head;
        *self.verified_commit.write() = Some(commit.clone());
        Ok(Applied { head, next_validators: self.validators(height + 1), transactions: checked.ids })
    }
}

pub(crate) fn put_state(batch: &mut Batch, changes: &Diff) {
    for (key, value) in changes.iter() {
        match value {
            Some(value) => batch.put(Column::State, key, value.clone()),
            None => batch.delete(Column::State, key),
        }
    }
}

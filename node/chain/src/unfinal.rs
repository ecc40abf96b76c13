//! Mined blocks that may still be replaced. They are stored, since other nodes may hold them final already.

use std::sync::{Arc, PoisonError};

use netsplit_core::ledger::{Account, Diff, Stacked, read_account};
use netsplit_core::{Address, Block, SignedTransaction};

use crate::{Chain, CheckedBlock, HeadInfo};
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// In the column `Meta`, before height and id.
const PREFIX: &[u8] = b"unfinal/";
const AFTER_PREFIX: &[u8] = b"unfinal0";

/// What a block is built on, or checked against.
#[derive(Clone, Debug)]
pub struct Parent {
    /// With the state root that the next header is to carry.
    pub head: HeadInfo,
    /// Of the blocks from there down to the chain's head.
    pub changes: Vec<Arc<Diff>>,
}

fn key(checked: &CheckedBlock) -> Vec<u8> {
    [PREFIX, &checked.block.header.height.to_be_bytes(), checked.id.as_ref()].concat()
}

impl<S: Store> Chain<S> {
    pub fn as_parent(&self) -> Parent {
        Parent { head: self.head(), changes: Vec::new() }
    }

    pub fn keep_unfinal(&self, checked: &CheckedBlock) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        batch.put(Column::Meta, key(checked), checked.bytes().clone());
        self.store.commit(batch)
    }

    pub fn drop_unfinal<'a>(&self, blocks: impl Iterator<Item = &'a CheckedBlock>) -> Result<(), StoreError> {
        let mut batch = Batch::default();
        blocks.for_each(|checked| batch.delete(Column::Meta, key(checked)));
        self.store.commit(batch)
    }

    /// Parents first.
    pub fn unfinal(&self) -> Result<Vec<Block>, StoreError> {
        let corrupt = |source| StoreError::Corrupt { column: Column::Meta, source };
        self.store
            .scan(Column::Meta, PREFIX, AFTER_PREFIX, usize::MAX)?
            .iter()
            .map(|(_, bytes)| Block::from_bytes(bytes).map_err(corrupt))
            .collect()
    }

    /// Those of all branches, which may repeat one. It reads every block that is not final.
    pub fn unfinal_transactions(
        &self,
    ) -> Result<impl Iterator<Item = Arc<SignedTransaction>> + use<S>, StoreError> {
        Ok(self.unfinal()?.into_iter().flat_map(|block| block.transactions))
    }

    /// `changes` are those of the best branch, the newest first.
    pub fn set_tip(&self, changes: Vec<Arc<Diff>>) {
        *self.tip.write().unwrap_or_else(PoisonError::into_inner) = changes;
    }

    /// The account as the next block finds it.
    pub fn account_at_tip(&self, address: &Address) -> Result<Account, StoreError> {
        let changes = self.tip.read().unwrap_or_else(PoisonError::into_inner);
        Ok(read_account(&Stacked(&changes, self.state()), address)?)
    }
}

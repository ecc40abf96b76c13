//! Mined blocks that may still be replaced. They are stored, since other nodes may already consider them
//! final.

use std::sync::Arc;

use netsplit_core::ledger::{Account, Diff, Stacked, read_account};
use netsplit_core::{Address, Block, SignedTransaction};

use crate::{Chain, CheckedBlock, HeadInfo};
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// The prefix of these blocks' keys in the `Meta` column. The height and the id follow it.
const PREFIX: &[u8] = b"unfinal/";
const AFTER_PREFIX: &[u8] = b"unfinal0";

/// What a block is built on, or checked against.
#[derive(Clone, Debug)]
pub struct Parent {
    /// The parent block, with the state root that the next header must carry.
    pub head: HeadInfo,
    /// The state changes of the blocks from the parent down to the chain's head, newest first.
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

    /// Returns the stored blocks that are not final yet, parents first.
    pub fn unfinal(&self) -> Result<Vec<Block>, StoreError> {
        let corrupt = |source| StoreError::Corrupt { column: Column::Meta, source };
        self.store
            .scan(Column::Meta, PREFIX, AFTER_PREFIX, usize::MAX)?
            .iter()
            .map(|(_, bytes)| Block::from_bytes(bytes).map_err(corrupt))
            .collect()
    }

    /// Returns the transactions of all blocks that are not final yet. A transaction appears more than once if
    /// several branches contain it. This reads every such block.
    pub fn unfinal_transactions(
        &self,
    ) -> Result<impl Iterator<Item = Arc<SignedTransaction>> + use<S>, StoreError> {
        Ok(self.unfinal()?.into_iter().flat_map(|block| block.transactions))
    }

    /// Sets the state changes of the best branch, newest first, for [`Chain::account_at_tip`].
    pub fn set_tip(&self, changes: Vec<Arc<Diff>>) {
        *self.tip.write() = changes;
    }

    /// Returns the account as the next block will find it.
    pub fn account_at_tip(&self, address: &Address) -> Result<Account, StoreError> {
        let changes = self.tip.read();
        Ok(read_account(&Stacked(&changes, self.state()), address)?)
    }
}

//! Deleting old blocks and old versions of the state, a bounded amount at a time.

use netsplit_core::Height;

use crate::Chain;
use crate::record::{self, PruneRecord};
use crate::tree;
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// The maximum number of blocks that one call deletes. Each height adds only one, so pruning catches up after
/// the retention is shortened.
const BLOCKS_A_CALL: u64 = 4;
/// The maximum number of state tree nodes that one call deletes. A block of 5,000 transfers makes about
/// 20,000 nodes stale.
const NODES_A_CALL: usize = 25_000;

/// The number of blocks and of state versions that are kept, counted back from the head and including it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    pub blocks: u64,
    pub states: u64,
}

/// What one call deleted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pruned {
    pub blocks: u64,
    pub nodes: usize,
}

impl<S: Store> Chain<S> {
    /// Deletes a bounded part of what `retention` does not cover, in one atomic batch. Calling this once for
    /// each height is enough to keep up. The last block and its state are always kept.
    pub fn prune(&self, retention: Retention) -> Result<Pruned, StoreError> {
        let mut writer = self.writer.lock();
        let head = self.height();
        let keep_from = |kept: u64| (head + 1).saturating_sub(kept.max(1));
        let mut batch = Batch::default();
        let from = writer.pruned.first_block;
        let until = keep_from(retention.blocks).min(from.saturating_add(BLOCKS_A_CALL)).max(from);
        for height in from..until {
            self.delete_block(height, &mut batch)?;
        }
        let nodes = tree::prune(&self.store, keep_from(retention.states), NODES_A_CALL, &mut batch)?;
        self.sets.lock().prune(until, &mut batch);
        if batch.is_empty() {
            return Ok(Pruned::default());
        }
        let pruned = PruneRecord { first_block: until };
        record::put(&mut batch, &pruned);
        self.store.commit(batch)?;
        writer.pruned = pruned;
        Ok(Pruned { blocks: until - from, nodes })
    }

    fn delete_block(&self, height: Height, batch: &mut Batch) -> Result<(), StoreError> {
        let key = height.to_be_bytes();
        self.delete_index(height, batch)?;
        batch.delete(Column::Blocks, key);
        batch.delete(Column::Commits, key);
        self.delete_receipts(height, batch)
    }
}

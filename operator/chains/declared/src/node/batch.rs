//! Fetches many blocks in one request, with a Chain's `block.batch`.
//!
//! A block's height comes from the block itself, never from its position in the answer. Callers fetch each
//! block that an answer leaves out with `block.get`, so a batch can neither skip a block nor move it.

use std::{
    collections::BTreeMap,
    ops::RangeInclusive,
    sync::{Arc, atomic::Ordering},
};

use futures::future::try_join_all;
use minijinja::Value;
use netsplit_chain_api::{BlocksQuery, ClientError};

use super::{
    Node, With,
    blocks::{BARE, Fetched},
    history::{AT_ONCE, Fields},
    values,
};
use crate::language::{BatchExpressions, Expression, Expressions};

/// Blocks by their heights.
type Batch = BTreeMap<u64, Fetched>;

impl Node {
    /// Returns the most heights that one call of [`Self::batches`] covers, if the Chain has `block.batch`.
    pub(super) fn batched_heights(&self) -> Option<u64> {
        self.chain.expressions.batch.as_ref().map(|batch| batch.size * AT_ONCE as u64)
    }

    /// Returns whether a block from a batch may need further requests for its fields.
    pub(super) fn has_calls_per_block(&self) -> bool {
        let Expressions { id, parent, transactions, results, count, state, .. } = &self.chain.expressions;
        let evidence = self.chain.misbehaviour.as_ref().map(|misbehaviour| &misbehaviour.evidence);
        let optional = [parent, transactions, results, count, state].into_iter().flatten();
        optional.chain(evidence).chain([id]).any(Expression::has_call)
    }

    /// Returns those blocks from `first` to `last` that a few concurrent batches contain, which may be none.
    pub(super) async fn batches(&self, first: u64, last: u64) -> Result<Batch, ClientError> {
        let Some(batch) = self.chain.expressions.batch.as_ref().filter(|_| first < last) else {
            return Ok(Batch::new());
        };
        let starts = (first..=last).step_by(batch.size as usize).take(AT_ONCE);
        let requests: Vec<_> =
            starts.map(|start| self.batch(batch, start, last.min(start + batch.size - 1))).collect();
        let blocks: Batch = try_join_all(requests).await?.into_iter().flatten().collect();
        // If the two ways of reading differ, that error in the Chain would look like a fork.
        if !self.is_batch_checked.load(Ordering::Relaxed)
            && let Some((height, fetched)) = blocks.last_key_value()
        {
            self.compare_with_single(batch, *height, fetched, BARE).await?;
            self.is_batch_checked.store(true, Ordering::Relaxed);
        }
        Ok(blocks)
    }

    /// See [`Declared::check_batches`](crate::Declared::check_batches).
    pub async fn check_batch(&self, heights: RangeInclusive<u64>) -> Result<(), ClientError> {
        let Some(batch) = &self.chain.expressions.batch else { return Ok(()) };
        let query = BlocksQuery { transaction_ids: true, state_roots: true, ..BARE };
        // The second range shows an expression that ignores `first`.
        for first in [*heights.start(), heights.start() + 1] {
            let last = (first + batch.size - 1).min(*heights.end());
            let blocks = self.batch(batch, first, last).await?;
            if blocks.is_empty() {
                let what = format!("it gives none of the blocks {first} to {last}, although they are final");
                return Err(self.inconsistent(batch.get.field, what));
            }
            for (height, fetched) in &blocks {
                self.compare_with_single(batch, *height, fetched, query).await?;
            }
        }
        Ok(())
    }

    async fn batch(&self, batch: &BatchExpressions, first: u64, last: u64) -> Result<Batch, ClientError> {
        let range = [("first", Value::from(first)), ("last", Value::from(last))];
        let (items, source) =
            self.read(&batch.get, With { own: &range, ..With::default() }, values::items).await?;
        let source = Arc::new(source);
        let mut blocks = Batch::new();
        for item in items {
            let own = [("it", item.clone())];
            let with = With { own: &own, source: Some(&*source), ..With::default() };
            let (height, _) = self.read(&batch.height, with, values::number).await?;
            let is_repeated =
                blocks.insert(height, Fetched::new(height, item, Arc::clone(&source))).is_some();
            if is_repeated || !(first..=last).contains(&height) {
                let what = format!(
                    "asked for the blocks {first} to {last}, it gives block {height}{}: check how it uses `first` \
                     and `last`, and check `block.batch.height`",
                    if is_repeated { " twice" } else { "" }
                );
                return Err(self.inconsistent(batch.get.field, what));
            }
        }
        Ok(blocks)
    }

    async fn compare_with_single(
        &self,
        batch: &BatchExpressions,
        height: u64,
        fetched: &Fetched,
        query: BlocksQuery,
    ) -> Result<(), ClientError> {
        let single = Fields::of(&self.block(height, query).await?);
        let batched = Fields::of(&self.block_from(height, fetched, query).await?);
        if single == batched {
            return Ok(());
        }
        let remedy = if single.id == batched.id {
            "both must return the same fields"
        } else {
            "the IDs differ, so check `block.batch.height`"
        };
        let what = format!("its block {height} is not the one that `block.get` gives: {remedy}");
        Err(self.inconsistent(batch.get.field, what))
    }
}

#[cfg(test)]
mod tests;

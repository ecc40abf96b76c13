//! Compact blocks, after BIP 152: transactions that the receiver has in its mempool travel as short ids.

use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::{Block, Hash, Header, SignedTransaction, WholeBlock};

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outline {
    /// With only those transactions that travel whole.
    partial: Block,
    /// For each transaction of the block its short id, or `None` for the next one of `partial`.
    places: Vec<Option<u64>>,
}

impl Outline {
    pub fn of(mut block: Block, is_known: impl Fn(&Hash) -> bool) -> Self {
        let mut places = Vec::with_capacity(block.transactions.len());
        block.transactions.retain(|transaction| {
            let place = Some(transaction.id()).filter(&is_known).map(|id| id.short());
            places.push(place);
            place.is_none()
        });
        Self { partial: block, places }
    }

    pub fn header(&self) -> &Header {
        &self.partial.header
    }

    /// The block of the header. `None` if a transaction is missing, or if `find` has another one under its
    /// short id or with another signature: neither is the sender's fault.
    pub fn fill(
        &self,
        max_bytes: usize,
        find: impl Fn(u64) -> Option<Arc<SignedTransaction>>,
    ) -> Option<WholeBlock> {
        let mut block = self.partial.clone();
        let mut whole = std::mem::take(&mut block.transactions).into_iter();
        // A small outline can name one large transaction many times.
        let mut room = max_bytes;
        for place in &self.places {
            let transaction = place.map_or_else(|| whole.next(), &find)?;
            room = room.checked_sub(transaction.encoded_len())?;
            block.transactions.push(transaction);
        }
        WholeBlock::new(block).ok()
    }
}

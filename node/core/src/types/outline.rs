//! Compact blocks, after BIP 152: transactions that the receiver has in its mempool travel as short ids.

use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};

use crate::{Block, Hash, Header, SignedTransaction, WholeBlock};

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Outline {
    /// The block with only the transactions that are sent in full.
    partial: Block,
    /// One entry for each transaction of the block: its short id, or `None` for the next transaction of
    /// `partial`.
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

    /// Reconstructs the block by looking up short ids with `find`. Returns `None` if the transactions exceed
    /// `max_bytes` or do not match the header. That is not the sender's fault if a transaction is missing, or
    /// if `find` returns one with the same short id but another body or signature.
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

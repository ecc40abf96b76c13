//! The index that finds a transaction by its id.
//!
//! A small block has one key for each transaction. A large block has a single key, whose value lists four
//! bytes of each id. Writing that list costs next to nothing. A search reads the lists from newest to oldest,
//! 4 MB for each million transactions.

use netsplit_core::{Block, DecodeError, Hash, Height};

use crate::Chain;
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

const LARGE: usize = 64;
const LISTS_AT_A_TIME: usize = 32;

/// Returns the key of a large block's list. It sorts before the transaction ids.
fn list_key(height: Height) -> Vec<u8> {
    [&[0; 32][..], &(!height).to_be_bytes()].concat()
}

fn fingerprint(id: &Hash) -> [u8; 4] {
    (id.short() as u32).to_le_bytes()
}

pub(crate) fn put_index(batch: &mut Batch, height: Height, ids: &[Hash]) {
    if ids.len() >= LARGE {
        return batch.put(
            Column::Transactions,
            list_key(height),
            ids.iter().flat_map(fingerprint).collect::<Vec<_>>(),
        );
    }
    for (index, id) in (0_u32..).zip(ids) {
        batch.put(Column::Transactions, id.as_ref(), encode_place(height, index));
    }
}

impl<S: Store> Chain<S> {
    /// Returns the height of a decided transaction and its index in the block. Returns `None` if it is
    /// unknown or its block was pruned.
    pub fn transaction(&self, id: &Hash) -> Result<Option<(Height, u32)>, StoreError> {
        if let Some(place) = self.store.get(Column::Transactions, id.as_ref())? {
            return decode_place(&place).map(Some);
        }
        let wanted = fingerprint(id);
        let mut height = Height::MAX;
        loop {
            let lists = self.store.scan(
                Column::Transactions,
                &list_key(height.saturating_sub(1)),
                &list_key(0),
                LISTS_AT_A_TIME,
            )?;
            for (key, list) in &lists {
                height = key.last_chunk().map_or(0, |inverted| !Height::from_be_bytes(*inverted));
                if list.as_chunks().0.contains(&wanted)
                    && let Some(index) = self.ids(height)?.iter().position(|other| other == id)
                {
                    return Ok(Some((height, index as u32)));
                }
            }
            if lists.len() < LISTS_AT_A_TIME {
                return Ok(None);
            }
        }
    }

    pub(crate) fn delete_index(&self, height: Height, batch: &mut Batch) -> Result<(), StoreError> {
        if self.store.get(Column::Transactions, &list_key(height))?.is_some() {
            batch.delete(Column::Transactions, list_key(height));
        } else {
            self.ids(height)?.iter().for_each(|id| batch.delete(Column::Transactions, id.as_ref()));
        }
        Ok(())
    }

    /// Returns the ids of a block's transactions, or an empty list if the block was pruned.
    fn ids(&self, height: Height) -> Result<Vec<Hash>, StoreError> {
        let Some(bytes) = self.store.get(Column::Blocks, &height.to_be_bytes())? else {
            return Ok(Vec::new());
        };
        let block = Block::from_bytes(&bytes)
            .map_err(|source| StoreError::Corrupt { column: Column::Blocks, source })?;
        Ok(block.transactions.iter().map(|transaction| transaction.id()).collect())
    }
}

/// Encodes a transaction's height and index in 12 bytes.
fn encode_place(height: Height, index: u32) -> Vec<u8> {
    [&height.to_be_bytes()[..], &index.to_be_bytes()].concat()
}

fn decode_place(bytes: &[u8]) -> Result<(Height, u32), StoreError> {
    let place: Option<(&[u8; 8], &[u8; 4])> =
        bytes.split_first_chunk().and_then(|(height, rest)| Some((height, rest.try_into().ok()?)));
    let (height, index) = place.ok_or_else(|| StoreError::Corrupt {
        column: Column::Transactions,
        source: DecodeError::invalid("place of a transaction", "it has not 12 bytes"),
    })?;
    Ok((Height::from_be_bytes(*height), u32::from_be_bytes(*index)))
}

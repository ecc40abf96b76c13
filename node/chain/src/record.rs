//! The records of the `Meta` column, and small encodings of other columns. Changing any of these, or a key,
//! changes the schema.

use borsh::{BorshDeserialize, BorshSerialize};
use netsplit_core::{DecodeError, Hash, Header, Height, decode, encode};

use crate::HeadInfo;
use netsplit_store::StoreError;
use netsplit_store::{Batch, Column, Store};

/// The version of the layout that this program writes. A store with a higher version is refused.
pub const SCHEMA_VERSION: u32 = 2;

const SCHEMA_KEY: &[u8] = b"schema";

/// A value of the Meta column.
pub(crate) trait Record: BorshSerialize + BorshDeserialize {
    const KEY: &'static str;
}

#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct ChainRecord {
    pub chain_id: Hash,
}

impl Record for ChainRecord {
    const KEY: &'static str = "chain";
}

#[derive(BorshSerialize, BorshDeserialize)]
pub(crate) struct HeadRecord {
    height: Height,
    id: Hash,
    time_ms: u64,
    state_root: Hash,
}

impl Record for HeadRecord {
    const KEY: &'static str = "head";
}

impl From<HeadInfo> for HeadRecord {
    fn from(HeadInfo { height, id, time_ms, state_root }: HeadInfo) -> Self {
        Self { height, id, time_ms, state_root }
    }
}

impl From<HeadRecord> for HeadInfo {
    fn from(HeadRecord { height, id, time_ms, state_root }: HeadRecord) -> Self {
        Self { height, id, time_ms, state_root }
    }
}

#[derive(Clone, Copy, Debug, BorshSerialize, BorshDeserialize)]
pub(crate) struct PruneRecord {
    /// Lowest height whose block is kept.
    pub first_block: Height,
}

impl Record for PruneRecord {
    const KEY: &'static str = "pruned";
}

pub(crate) fn put<R: Record>(batch: &mut Batch, record: &R) {
    batch.put(Column::Meta, R::KEY, encode(record));
}

pub(crate) fn read<R: Record>(store: &impl Store) -> Result<R, StoreError> {
    let bytes = store.get(Column::Meta, R::KEY.as_bytes())?.ok_or_else(|| StoreError::Missing {
        column: Column::Meta,
        what: format!("the record {:?}", R::KEY),
    })?;
    decode("record", &bytes).map_err(|source| StoreError::Corrupt { column: Column::Meta, source })
}

pub(crate) fn put_schema(batch: &mut Batch) {
    batch.put(Column::Meta, SCHEMA_KEY, SCHEMA_VERSION.to_be_bytes().to_vec());
}

/// Upgrades an older store to the current schema. Format 2 only adds kinds of entries, and reads those of
/// format 1 in place. Only the version number has to change, which stops older programs from opening the
/// store.
pub(crate) fn upgrade(store: &impl Store, found: u32) -> Result<(), StoreError> {
    if found < SCHEMA_VERSION {
        let mut batch = Batch::default();
        put_schema(&mut batch);
        store.commit(batch)?;
    }
    Ok(())
}

/// Returns the schema version of a store, or `None` if the store is empty. A version newer than this
/// program's is an error.
pub(crate) fn read_schema(store: &impl Store) -> Result<Option<u32>, StoreError> {
    let Some(bytes) = store.get(Column::Meta, SCHEMA_KEY)? else { return Ok(None) };
    let corrupt = |_| StoreError::Corrupt {
        column: Column::Meta,
        source: DecodeError::invalid("schema version", "it has not four bytes"),
    };
    let found = u32::from_be_bytes(bytes.as_ref().try_into().map_err(corrupt)?);
    if found > SCHEMA_VERSION {
        return Err(StoreError::NewerSchema { found, known: SCHEMA_VERSION });
    }
    Ok(Some(found))
}

/// Decodes the header at the start of an encoded block.
pub(crate) fn decode_header(block: &[u8]) -> Result<Header, StoreError> {
    let mut rest = block;
    Header::deserialize(&mut rest).map_err(|error| StoreError::Corrupt {
        column: Column::Blocks,
        source: DecodeError::invalid("header", error.to_string()),
    })
}

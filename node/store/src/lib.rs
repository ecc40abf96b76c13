//! Storage for a chain.
//!
//! [`Store`] is an ordered key-value store with columns and atomic batches. [`MemoryStore`] keeps the data in
//! memory and can lose what was not synced, like a machine that loses power. `RocksStore` keeps the data on
//! disk.
//!
//! A failed write leaves the store in an unknown state: every error of [`Store::commit`] and [`Store::sync`]
//! must stop the node.

mod error;
mod memory;
#[cfg(feature = "rocksdb")]
mod recent;
#[cfg(feature = "rocksdb")]
mod rocksdb;
mod store;

pub use error::StoreError;
pub use memory::MemoryStore;
#[cfg(feature = "rocksdb")]
pub use rocksdb::RocksStore;
pub use store::{Batch, Column, Cursor, Pairs, Store};

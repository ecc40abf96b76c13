//! The part of a Chain that reads many blocks in one request.

use serde::{Deserialize, Serialize};

use crate::form::{Written, between};
use crate::read::declaration::source;

const DEFAULT_SIZE: u32 = 100;
pub(crate) const MIN_SIZE: u32 = 2;
pub(crate) const MAX_SIZE: u32 = 1_000;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct BatchFields {
    /// An expression for the list of the blocks from height `first` to height `last`, in any order. Each has
    /// the same form as the result of `block.get`, which reads any block that the list leaves out.
    #[field(need = "get: rpc('getblocks', first, last)", form = source(), or = String::new())]
    pub get: String,
    /// An expression for the height of the block `it` from that list.
    #[field(need = "height: it.number", form = source(), or = String::new())]
    pub height: String,
    /// The largest number of blocks to request at once. The default is 100.
    #[field(form = between(MIN_SIZE, MAX_SIZE), or = DEFAULT_SIZE)]
    pub size: u32,
}

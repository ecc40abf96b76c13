//! A block together with its encoding, so that a node decodes, hashes and encodes it only once, at the point
//! where the block is first complete.

use std::ops::Deref;
use std::sync::Arc;

use bytes::Bytes;

use crate::{Block, BodyMismatch, DecodeError};

/// A block whose body is the one that its header commits to, with its encoding. Cheap to clone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WholeBlock {
    block: Arc<Block>,
    bytes: Bytes,
}

impl WholeBlock {
    pub fn new(block: Block) -> Result<Self, BodyMismatch> {
        block.check_body()?;
        Ok(Self { bytes: block.to_bytes(), block: Arc::new(block) })
    }

    /// Finishes a block that is being built by writing the roots of its body into its header.
    pub fn with_roots(mut block: Block) -> Self {
        block.set_roots();
        Self { bytes: block.to_bytes(), block: Arc::new(block) }
    }

    /// Decodes a block and checks its body against its header. `bytes` is kept as the encoding: decoding is
    /// strict, so a block has no other.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        let block = Block::from_bytes(&bytes)?;
        block.check_body().map_err(|mismatch| DecodeError::invalid("block", mismatch.to_string()))?;
        Ok(Self { block: Arc::new(block), bytes })
    }

    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }
}

impl Deref for WholeBlock {
    type Target = Block;

    fn deref(&self) -> &Block {
        &self.block
    }
}

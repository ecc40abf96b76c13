//! The types that nodes exchange and store.

pub mod block;
pub mod commit;
pub mod evidence;
pub mod hash;
pub mod key;
pub mod outline;
pub mod transaction;
pub mod validator;
pub mod whole;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

/// Distance from the genesis block, which is height 0 and has no body; the first decided block is 1.
pub type Height = u64;

/// Bytes that are not the strict encoding of the type they were read as.
#[derive(Debug, thiserror::Error)]
#[error("{what} cannot be decoded")]
pub struct DecodeError {
    what: &'static str,
    #[source]
    source: std::io::Error,
}

impl DecodeError {
    /// Creates the error for an encoding that is well formed but breaks a rule of `what`.
    pub fn invalid(what: &'static str, rule: impl Into<String>) -> Self {
        Self { what, source: std::io::Error::new(std::io::ErrorKind::InvalidData, rule.into()) }
    }
}

/// Returns the borsh encoding of `value`.
pub fn encode(value: &impl BorshSerialize) -> Bytes {
    // Allocate the exact size, because `Bytes` keeps a vector's spare capacity.
    let write = |length| {
        let mut bytes = Vec::with_capacity(length);
        value.serialize(&mut bytes).map(|()| bytes)
    };
    borsh::object_length(value)
        .and_then(write)
        .expect("writing to memory fails only for sequences above 4 GiB")
        .into()
}

/// Decodes `bytes`, all of which must belong to the value. `what` names the value in errors.
pub fn decode<T: BorshDeserialize>(what: &'static str, bytes: &[u8]) -> Result<T, DecodeError> {
    borsh::from_slice(bytes).map_err(|source| DecodeError { what, source })
}

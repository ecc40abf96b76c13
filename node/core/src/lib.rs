//! The chain's types and rules, without any input or output: keys, hashes, transactions, blocks, commits,
//! validator sets, the rules of the ledger and the mempool. The clock, randomness and stored state are passed
//! as arguments, so that every result can be reproduced.
//!
//! Encodings are borsh, fixed in their field order and decoded strictly: a trailing byte is an error. What is
//! hashed or signed is the bytes as they were sent, never a re-encoding.
//!
//! The rules in `ledger/` define what a transaction does, and `ledger/stake.rs` decides which validators are
//! elected.

pub mod ledger;
pub mod mempool;
pub mod merkle;
pub mod sign_bytes;
mod types;
pub mod verify;

pub use types::block::{Block, BodyMismatch, CertifiedHeader, Header, Seal};
pub use types::commit::{Commit, CommitError};
pub use types::evidence::{Evidence, EvidenceError, SignedVote};
pub use types::hash::{Domain, Hash};
pub use types::key::{Address, KeyError, KeyType, PublicKey, SecretKey, Signature};
pub use types::outline::Outline;
pub use types::transaction::{Action, MAX_TRANSACTION_BYTES, Operation, SignedTransaction, TransactionBody};
pub use types::validator::{MAX_TOTAL_POWER, MAX_VALIDATORS, Validator, ValidatorSet, ValidatorSetError};
pub use types::whole::WholeBlock;
pub use types::{DecodeError, Height, decode, encode};
pub use verify::verify_batch;

/// The newest protocol version that this node speaks. It travels in headers and handshakes.
pub const PROTOCOL_VERSION: u32 = ledger::Revision::NEWEST.number();

/// Formats an error and its causes, outermost first and separated by `: `.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

//! Submits signed transactions to a node, and classifies its refusals.

use async_trait::async_trait;
use bytes::Bytes;

use crate::client::{ChainClient, ClientError, Id};

/// The phrases with which common nodes refuse a duplicate. This list and the next contain whole phrases,
/// because a single word would also match an answer that quotes the transaction or names another problem.
/// That would hide the refusals that the chain itself causes.
const DUPLICATE: [&str; 9] = [
    "already known",
    "already seen",
    "already imported",
    "already in mempool",
    "already in the mempool",
    "already in block chain",
    "already exists in cache",
    "duplicate transaction",
    "duplicate tx",
];
const WRONG_NONCE: [&str; 8] = [
    "nonce too low",
    "nonce too high",
    "invalid nonce",
    "incorrect nonce",
    "wrong nonce",
    "nonce mismatch",
    "sequence mismatch",
    "replacement transaction underpriced",
];

/// The phrases with which a node says that it is full. They take precedence, because such a node may also
/// list statistics that contain one of the phrases above.
const NO_ROOM: [&str; 3] = ["is full", "pool full", "out of memory"];

/// The calls that the load generator needs from a node, in addition to its blocks.
#[async_trait]
pub trait Submitter: ChainClient {
    /// Submits transactions and returns one result for each, in the same order. If the call fails, any of
    /// them may have been accepted.
    async fn submit(&self, transactions: Vec<Bytes>) -> Result<Vec<Submission>, ClientError>;

    /// Returns the nonce that the next transaction from this address must have, as of the newest final block.
    async fn next_nonce(&self, address: &str) -> Result<u64, ClientError>;

    /// Returns the maximum number of transactions for one call of [`submit`](Self::submit).
    fn max_batch(&self) -> usize;
}

/// What a node did with one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Submission {
    /// The transaction is waiting for a block.
    Accepted(Id),
    Refused(Refusal),
}

/// Why a node refused a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub kind: RefusalKind,
    /// The node's own message.
    pub message: String,
}

/// The category of a refusal, which determines how a sender reacts to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RefusalKind {
    /// The node cannot accept more transactions now. The same transaction may be sent again later.
    Full,
    /// The node already has the transaction.
    Duplicate,
    /// The nonce was used by an earlier transaction.
    StaleNonce,
    /// The nonce is too far ahead.
    FutureNonce,
    Funds,
    Fee,
    Signature,
    WrongChain,
    Malformed,
    Other,
}

impl RefusalKind {
    /// Classifies a refusal of which only the node's message is known.
    pub fn of_message(answer: &str) -> Self {
        let answer = answer.to_lowercase().replace(['-', '_'], " ");
        let has_any = |phrases: &[&str]| phrases.iter().any(|phrase| answer.contains(phrase));
        if has_any(&NO_ROOM) {
            Self::Other
        } else if has_any(&DUPLICATE) {
            Self::Duplicate
        } else if has_any(&WRONG_NONCE) {
            Self::StaleNonce
        } else if has_any(&["insufficient funds"]) {
            Self::Funds
        } else {
            Self::Other
        }
    }

    /// Returns whether the load itself caused the refusal, in which case it says nothing about the chain.
    pub fn is_caused_by_load(self) -> bool {
        matches!(self, Self::Duplicate | Self::StaleNonce | Self::FutureNonce | Self::Funds)
    }

    /// Returns a short name for tables and JSON.
    pub fn label(self) -> &'static str {
        match self {
            Self::Full => "full",
            Self::Duplicate => "duplicate",
            Self::StaleNonce => "stale nonce",
            Self::FutureNonce => "future nonce",
            Self::Funds => "insufficient funds",
            Self::Fee => "fee too low",
            Self::Signature => "bad signature",
            Self::WrongChain => "wrong chain",
            Self::Malformed => "malformed",
            Self::Other => "other",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_in_another_sense_does_not_blame_the_load() {
        for (answer, kind) in [
            ("txn-already-in-mempool", RefusalKind::Duplicate),
            ("tx already exists in cache", RefusalKind::Duplicate),
            ("tx already seen", RefusalKind::Duplicate),
            ("account sequence mismatch, expected 3", RefusalKind::StaleNonce),
            (r#"mempool is full: {"nonce": 7}"#, RefusalKind::Other),
            ("cannot read the nonce: database is closed", RefusalKind::Other),
            ("a compaction is already in progress", RefusalKind::Other),
            ("duplicate key in the index", RefusalKind::Other),
            ("mempool is full; duplicate transactions dropped: 0", RefusalKind::Other),
        ] {
            assert_eq!(RefusalKind::of_message(answer), kind, "{answer}");
        }
    }
}

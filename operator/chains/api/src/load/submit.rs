//! A node that takes signed transactions.

use async_trait::async_trait;
use bytes::Bytes;

use crate::client::{ChainClient, ClientError, Id};

/// Whole phrases of common nodes. A single word would also match an answer that quotes the transaction or names another
/// problem, and would hide the chain's own refusals.
const DUPLICATE: [&str; 8] = [
    "already known",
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

/// A node that is out of room may list statistics, in which one of the phrases above is not the reason.
const NO_ROOM: [&str; 3] = ["is full", "pool full", "out of memory"];

/// What the load needs of a node beside its blocks.
#[async_trait]
pub trait Submitter: ChainClient {
    /// Submits transactions; one result each, in the same order. On an error any of them may have been
    /// accepted.
    async fn submit(&self, transactions: Vec<Bytes>) -> Result<Vec<Submission>, ClientError>;

    /// The nonce that the next transaction of that address has to carry, as of the newest final block.
    async fn next_nonce(&self, address: &str) -> Result<u64, ClientError>;

    /// Most transactions that one [`submit`](Self::submit) may carry.
    fn max_batch(&self) -> usize;
}

/// What a node did with one transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Submission {
    /// It waits for a block now.
    Accepted(Id),
    Refused(Refusal),
}

/// Why a node refused a transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refusal {
    pub kind: RefusalKind,
    /// One sentence, as the node gave it.
    pub message: String,
}

/// Why a node refused a transaction, for a sender that reacts to it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[non_exhaustive]
pub enum RefusalKind {
    /// The node cannot take more now; the same transaction may be sent again later.
    Full,
    /// The node has it already.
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
    /// The kind of a refusal that is known only by the node's message.
    pub(super) fn of_message(message: &str) -> Self {
        // The message may begin with the request, whose fields must not be taken for the reason.
        let answer = message.rsplit_once(" was answered with ").map_or(message, |(_, answer)| answer);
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

    /// Whether the load itself has caused it, so that it says nothing about the chain.
    pub(super) fn is_caused_by_load(self) -> bool {
        matches!(self, Self::Duplicate | Self::StaleNonce | Self::FutureNonce | Self::Funds)
    }

    /// A short name for tables and JSON.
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

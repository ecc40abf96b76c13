//! One byte that names protocol and version, then strict borsh.

use std::time::Duration;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_chain::ProvenValue;
use netsplit_core::{CertifiedHeader, Height, decode, encode};

/// Proofs share a connection with value sync, whose versions count up from 1.
const VERSION: u8 = 0xE1;
/// Of a snapshot's chunk, and about that of the headers in one answer.
pub(crate) const CHUNK_BYTES: usize = 192 << 10;
/// A snapshot is held in memory until all of it is proven: two million accounts.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 128 << 20;
/// Questions of one peer that are answered at a time; others are dropped.
pub(crate) const MAX_OPEN: usize = 16;
/// How long a question waits for a header that is not final yet.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(2);

/// An answer has the number of its question.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum ProofMessage {
    Question(u64, Question),
    Answer(u64, Answer),
}

/// What a node asks a full node.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum Question {
    /// Answered with the newest header if that of `from` is pruned.
    Headers {
        from: Height,
    },
    Value {
        key: Vec<u8>,
    },
    Snapshot,
    Chunk {
        height: Height,
        index: u32,
    },
}

/// Unchecked: the asker verifies it.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum Answer {
    Nothing,
    Headers(Vec<CertifiedHeader>),
    Value(ProvenValue),
    Snapshot { height: Height, chunks: u32 },
    Chunk(Vec<u8>),
}

/// Whether a frame of the class `Bulk` belongs to this protocol.
pub fn is_proof(frame: &[u8]) -> bool {
    frame.first() == Some(&VERSION)
}

impl ProofMessage {
    /// One frame.
    pub fn to_bytes(&self) -> Bytes {
        encode(&(VERSION, self))
    }

    /// `None` for another protocol and for what is malformed.
    pub fn from_bytes(frame: &[u8]) -> Option<Self> {
        decode("proof message", frame.strip_prefix(&[VERSION])?).ok()
    }
}

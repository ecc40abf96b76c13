//! The messages of the proof protocol. Each is one byte that identifies the protocol and its version,
//! followed by strict Borsh.

use std::time::Duration;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;
use netsplit_chain::ProvenValue;
use netsplit_core::{CertifiedHeader, Height, decode, encode};

/// The first byte of every message. Proofs share a connection with value sync, whose versions count up
/// from 1.
const VERSION: u8 = 0xE1;
/// The size of a snapshot's chunk, and the approximate limit on the size of the headers in one answer.
pub(crate) const CHUNK_BYTES: usize = 192 << 10;
/// The maximum size of a snapshot, which is enough for two million accounts. A snapshot stays in memory until
/// all of it has been verified.
pub(crate) const MAX_SNAPSHOT_BYTES: usize = 128 << 20;
/// The maximum number of one peer's questions that are handled at a time. Further questions are dropped.
pub(crate) const MAX_OPEN: usize = 16;
/// How long a question waits for a header that is not final yet.
pub(crate) const LONG_POLL: Duration = Duration::from_secs(2);

/// A question or an answer. An answer has the same number as its question.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum ProofMessage {
    Question(u64, Question),
    Answer(u64, Answer),
}

/// A question that a node asks a full node.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum Question {
    /// A request for the headers from the height `from` onwards. If that header has been pruned, the answer
    /// contains the newest header instead.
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

/// A full node's answer. It is not trusted, so the node that asked has to verify it.
#[derive(Debug, BorshSerialize, BorshDeserialize)]
pub enum Answer {
    Nothing,
    Headers(Vec<CertifiedHeader>),
    Value(ProvenValue),
    Snapshot { height: Height, chunks: u32 },
    Chunk(Vec<u8>),
}

/// Returns whether a frame of the class `Bulk` belongs to this protocol.
pub fn is_proof(frame: &[u8]) -> bool {
    frame.first() == Some(&VERSION)
}

impl ProofMessage {
    /// Encodes the message as one frame.
    pub fn to_bytes(&self) -> Bytes {
        encode(&(VERSION, self))
    }

    /// Decodes a frame. Returns `None` if it is malformed or belongs to another protocol.
    pub fn from_bytes(frame: &[u8]) -> Option<Self> {
        decode("proof message", frame.strip_prefix(&[VERSION])?).ok()
    }
}

#[cfg(test)]
mod tests {
    use netsplit_chain::Chain;
    use netsplit_core::ledger::{GenesisParts, Limits, Rules, account_key};
    use netsplit_core::{Address, Commit, Hash, Validator, ValidatorSet};
    use netsplit_store::MemoryStore;

    use super::*;

    #[test]
    fn no_frame_breaks_the_decoder() {
        let address = |number| Address::ed25519([number; 32]);
        let validators = ValidatorSet::new(vec![Validator { address: address(1), power: 1 }]).unwrap();
        let genesis = GenesisParts {
            chain_id: Hash::ZERO,
            time_ms: 0,
            protocol_version: 1,
            limits: Limits { max_block_bytes: 1 << 20, max_block_transactions: 1, max_time_ahead_ms: 1 },
            rules: Rules::Fixed,
            validators: validators.clone(),
            accounts: (1..9).map(|number| (address(number), 5)).collect(),
        };
        let chain = Chain::open(MemoryStore::default(), &genesis).unwrap();
        let commit = Commit::genesis(Hash::ZERO);
        let header = chain.build(address(1), 1, Vec::new(), commit.clone()).unwrap().header;
        let key = account_key(&address(1));
        let messages = [
            ProofMessage::Question(1, Question::Headers { from: 2 }),
            ProofMessage::Question(2, Question::Value { key: key.clone() }),
            ProofMessage::Question(3, Question::Chunk { height: 4, index: 5 }),
            ProofMessage::Answer(1, Answer::Headers(vec![CertifiedHeader { header, commit, validators }])),
            ProofMessage::Answer(2, Answer::Value(chain.prove(&key).unwrap())),
            ProofMessage::Answer(2, Answer::Value(chain.prove(b"absent").unwrap())),
            ProofMessage::Answer(3, Answer::Snapshot { height: 4, chunks: 5 }),
            ProofMessage::Answer(4, Answer::Chunk(vec![1, 2])),
        ];
        let root = chain.head().state_root;
        netsplit_testkit::decoders::check(&messages.map(|message| message.to_bytes()), |frame| {
            let message = ProofMessage::from_bytes(frame)?;
            if let ProofMessage::Answer(_, Answer::Value(proven)) = &message {
                let is_true = proven.value == chain.prove(&key).unwrap().value;
                assert!(!proven.holds(&key, &root) || is_true, "a false value is proven");
            }
            Some(message.to_bytes())
        });
    }
}

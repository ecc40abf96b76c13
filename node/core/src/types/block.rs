//! Headers and blocks. A block's id is the hash of its header, and the header commits to every byte of the
//! body: signatures, last commit and evidence included. Two bodies with one id would let a proposer show each
//! validator a different block.

use std::io;
use std::sync::Arc;

use borsh::{BorshDeserialize, BorshSerialize};
use bytes::Bytes;

use super::commit::{Commit, CommitError};
use super::evidence::Evidence;
use super::hash::{Domain, Hash};
use super::key::Address;
use super::transaction::SignedTransaction;
use super::validator::ValidatorSet;
use super::{DecodeError, Height, decode, encode};
use crate::merkle;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Header {
    pub protocol_version: u32,
    /// The genesis hash.
    pub chain_id: Hash,
    pub height: Height,
    /// The id of the previous block, or the genesis hash at height 1.
    pub parent: Hash,
    /// Milliseconds since the Unix epoch; strictly greater than the parent's.
    pub time_ms: u64,
    /// The block's proposer or miner, which receives the fees.
    pub proposer: Address,
    /// Merkle root over the signed transactions.
    pub tx_root: Hash,
    /// The state root after the parent block, so that votes need not wait for this block's state to be
    /// hashed.
    pub state_root: Hash,
    pub validators_hash: Hash,
    pub next_validators_hash: Hash,
    pub last_commit_hash: Hash,
    pub evidence_root: Hash,
    pub seal: Seal,
}

/// What makes a header expensive to forge.
#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Seal {
    /// A commit of the validators, carried by the block after.
    Bft,
    /// Proof of work: the block's id is so low that finding it takes `difficulty` hashes on average.
    Pow { difficulty: u32, nonce: u64 },
}

impl Header {
    pub fn id(&self) -> Hash {
        Hash::of(Domain::Header, &encode(self))
    }
}

/// A header with the commit that made it final.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct CertifiedHeader {
    pub header: Header,
    pub commit: Commit,
    pub validators: ValidatorSet,
}

impl CertifiedHeader {
    /// Checks that the commit proves the header final. `trusted` are the validators of this height or an
    /// earlier one. If they differ from the header's validators, more than a third of their power must have
    /// signed.
    pub fn verify(&self, chain_id: &Hash, trusted: &ValidatorSet) -> Result<(), CommitError> {
        // The genesis has no header, and its commit needs no signature.
        let height = self.header.height.max(1);
        if self.validators.hash() != self.header.validators_hash {
            return Err(CommitError::Validators(height));
        }
        self.commit.verify(chain_id, height, &self.header.id(), &self.validators)?;
        let is_known = self.validators == *trusted || self.commit.is_vouched_for(chain_id, trusted);
        if is_known { Ok(()) } else { Err(CommitError::Strangers(height)) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Block {
    pub header: Header,
    pub transactions: Vec<Arc<SignedTransaction>>,
    /// The precommits for the parent; empty at height 1.
    pub last_commit: Commit,
    pub evidence: Vec<Evidence>,
}

/// A body that is not the one its header commits to.
#[derive(Debug, thiserror::Error)]
#[error("the header's {field} is {stated}, its body makes {actual}")]
pub struct BodyMismatch {
    pub field: &'static str,
    pub stated: Hash,
    pub actual: Hash,
}

impl Block {
    pub fn id(&self) -> Hash {
        self.header.id()
    }

    pub fn to_bytes(&self) -> Bytes {
        encode(self)
    }

    /// Decodes a block strictly. Only the encoding is checked; see [`Block::check_body`] for the roots.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode("block", bytes)
    }

    /// Returns the Merkle root over the whole transactions, so that the block's id also commits to their
    /// signatures.
    pub fn tx_root(transactions: &[Arc<SignedTransaction>]) -> Hash {
        merkle::root(transactions.iter().map(|transaction| {
            // The id already covers the body and the signer, so only 96 bytes are hashed instead of the whole
            // transaction.
            merkle::leaf(&[transaction.id().as_ref(), transaction.signature.as_bytes()])
        }))
    }

    pub fn evidence_root(evidence: &[Evidence]) -> Hash {
        merkle::root(evidence.iter().map(|item| merkle::leaf(&[&encode(item)])))
    }

    /// Makes the header commit to this body.
    pub fn set_roots(&mut self) {
        self.header.tx_root = Self::tx_root(&self.transactions);
        self.header.last_commit_hash = self.last_commit.hash();
        self.header.evidence_root = Self::evidence_root(&self.evidence);
    }

    /// Checks that the body is the one that the header commits to.
    pub fn check_body(&self) -> Result<(), BodyMismatch> {
        let compare = |field, stated: Hash, actual: Hash| {
            if stated == actual { Ok(()) } else { Err(BodyMismatch { field, stated, actual }) }
        };
        compare("transaction root", self.header.tx_root, Self::tx_root(&self.transactions))?;
        compare("last commit hash", self.header.last_commit_hash, self.last_commit.hash())?;
        compare("evidence root", self.header.evidence_root, Self::evidence_root(&self.evidence))
    }
}

impl BorshSerialize for Block {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        self.header.serialize(writer)?;
        let count = u32::try_from(self.transactions.len())
            .map_err(|_| io::Error::new(io::ErrorKind::InvalidInput, "more than 2^32 transactions"))?;
        count.serialize(writer)?;
        for transaction in &self.transactions {
            transaction.serialize(writer)?;
        }
        self.last_commit.serialize(writer)?;
        self.evidence.serialize(writer)
    }
}

impl BorshDeserialize for Block {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        let header = Header::deserialize_reader(reader)?;
        let count = u32::deserialize_reader(reader)?;
        // The count is not trusted: memory grows with the transactions that are read.
        let mut transactions = Vec::with_capacity((count as usize).min(1024));
        for _ in 0..count {
            transactions.push(Arc::new(SignedTransaction::deserialize_reader(reader)?));
        }
        Ok(Self {
            header,
            transactions,
            last_commit: Commit::deserialize_reader(reader)?,
            evidence: Vec::deserialize_reader(reader)?,
        })
    }
}

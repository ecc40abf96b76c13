//! BLAKE3 with a domain tag for each type, so that the bytes of one type never hash to the identity of
//! another.

use std::fmt;
use std::io::Write as _;
use std::str::FromStr;

use borsh::{BorshDeserialize, BorshSerialize};
use hex::FromHex as _;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

/// 32 bytes of BLAKE3. Shown as 64 lower-case hexadecimal digits.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, BorshSerialize, BorshDeserialize)]
pub struct Hash([u8; 32]);

/// The type of the value that is hashed. Its tag is hashed before the value's bytes. All tags have the same
/// length, so different pairs of tag and bytes never form the same input.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Domain {
    Genesis,
    Header,
    Transaction,
    Commit,
    ValidatorSet,
    /// A leaf of a Merkle tree, see [`crate::merkle`].
    MerkleLeaf,
    /// An inner node of a Merkle tree.
    MerkleNode,
    /// The key of a value in the state tree.
    StateKey,
    /// The seed of a pseudo-random stream.
    Seed,
    /// The id of a newly created offer, lock or contract.
    Created,
    Code,
    /// The secret that opens a lock.
    Secret,
}

impl Domain {
    /// Returns the domain's tag, 16 bytes that differ for every variant. Changing a tag changes every hash of
    /// that type, which is a hard fork.
    pub const fn tag(self) -> &'static [u8; 16] {
        match self {
            Self::Genesis => b"netsplit/genesis",
            Self::Header => b"netsplit/header.",
            Self::Transaction => b"netsplit/transac",
            Self::Commit => b"netsplit/commit.",
            Self::ValidatorSet => b"netsplit/val-set",
            Self::MerkleLeaf => b"netsplit/mk-leaf",
            Self::MerkleNode => b"netsplit/mk-node",
            Self::StateKey => b"netsplit/statkey",
            Self::Seed => b"netsplit/seed...",
            Self::Created => b"netsplit/created",
            Self::Code => b"netsplit/code...",
            Self::Secret => b"netsplit/secret.",
        }
    }
}

impl Hash {
    /// The hash that stands for "nothing", such as the state root before any state or the block of an empty
    /// commit.
    pub const ZERO: Self = Self([0; 32]);

    pub const fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    pub const fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }

    /// Returns the first 64 bits, for uses in which a collision costs only time.
    pub fn short(&self) -> u64 {
        u64::from_le_bytes(std::array::from_fn(|place| self.0[place]))
    }

    /// Returns the hash of `bytes` as a value of `domain`.
    pub fn of(domain: Domain, bytes: &[u8]) -> Self {
        Self::of_parts(domain, &[bytes])
    }

    /// Hashes the concatenated parts like [`Hash::of`]. The parts' lengths are not hashed, so the caller's
    /// encoding must determine them.
    pub fn of_parts(domain: Domain, parts: &[&[u8]]) -> Self {
        // Setting up a hasher takes as long as hashing a transfer.
        let mut short = [0; 256];
        let mut rest = &mut short[..];
        if rest.write_all(domain.tag()).is_ok() && parts.iter().all(|part| rest.write_all(part).is_ok()) {
            let unused = rest.len();
            return Self(blake3::hash(&short[..short.len() - unused]).into());
        }
        let mut hasher = blake3::Hasher::new();
        hasher.update(domain.tag());
        for part in parts {
            hasher.update(part);
        }
        Self(*hasher.finalize().as_bytes())
    }
}

impl AsRef<[u8]> for Hash {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Display for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&hex::encode(self.0))
    }
}

/// Text that is not 64 hexadecimal digits.
#[derive(Debug, thiserror::Error)]
#[error("a hash is 64 hexadecimal digits, not {0:?}")]
pub struct HashError(String);

impl FromStr for Hash {
    type Err = HashError;

    fn from_str(text: &str) -> Result<Self, HashError> {
        <[u8; 32]>::from_hex(text).map(Self).map_err(|_| HashError(text.chars().take(80).collect()))
    }
}

impl Serialize for Hash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for Hash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        <String as Deserialize>::deserialize(deserializer)?.parse().map_err(de::Error::custom)
    }
}

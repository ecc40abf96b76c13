//! A commit: the precommits of more than two thirds of the power for one block.

use borsh::{BorshDeserialize, BorshSerialize};

use super::hash::{Domain, Hash};
use super::key::{Address, Signature};
use super::validator::ValidatorSet;
use super::{DecodeError, Height, decode, encode};
use crate::sign_bytes::{self, VoteKind};
use crate::verify::{Check, all_valid};

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Commit {
    pub height: Height,
    pub round: u32,
    pub block: Hash,
    /// The signatures, in strictly ascending order of address. This gives each set of signatures one
    /// encoding, and lets no signer count twice.
    pub signatures: Vec<(Address, Signature)>,
}

/// A commit that does not prove its block final.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum CommitError {
    #[error("the commit is for height {actual}, not {expected}")]
    Height { expected: Height, actual: Height },
    #[error("the commit is for block {actual}, not {expected}")]
    Block { expected: Hash, actual: Hash },
    #[error("the signers of the commit for height {0} are not in strictly ascending order")]
    Order(Height),
    #[error("{signer} signed the commit for height {height} and is no validator of it")]
    UnknownSigner { height: Height, signer: Address },
    #[error("a signature in the commit for height {0} does not verify")]
    Signature(Height),
    #[error("the commit for height {height} has power {power}, a quorum needs {quorum}")]
    Power { height: Height, power: u64, quorum: u64 },
    #[error("the commit before the first block must be empty")]
    NotEmpty,
    #[error("the validators of height {0} are not those that its header names")]
    Validators(Height),
    #[error("too few validators that are known here have signed height {0}")]
    Strangers(Height),
}

impl Commit {
    /// Creates a commit and sorts its signatures. Duplicates are kept, and make [`Commit::verify`] fail.
    pub fn new(height: Height, round: u32, block: Hash, mut signatures: Vec<(Address, Signature)>) -> Self {
        signatures.sort_by_key(|(address, _)| *address);
        Self { height, round, block, signatures }
    }

    /// Returns the commit of the genesis block, which has no signatures. `chain_id` is the genesis hash,
    /// which is also that block's id.
    pub fn genesis(chain_id: Hash) -> Self {
        Self { height: 0, round: 0, block: chain_id, signatures: Vec::new() }
    }

    /// Returns the hash of the whole encoded commit, including the signatures.
    pub fn hash(&self) -> Hash {
        Hash::of(Domain::Commit, &encode(self))
    }

    pub fn to_bytes(&self) -> bytes::Bytes {
        encode(self)
    }

    /// Decodes a commit strictly. Only the encoding is checked.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, DecodeError> {
        decode("commit", bytes)
    }

    /// Returns whether more than a third of the power of `trusted`, the validators of an earlier height, has
    /// signed this commit. If so, at least one honest validator has signed it.
    pub fn is_vouched_for(&self, chain_id: &Hash, trusted: &ValidatorSet) -> bool {
        let message =
            sign_bytes::vote(chain_id, VoteKind::Precommit, self.height, self.round, Some(&self.block));
        let signed = trusted.iter().filter(|validator| {
            let signature = self.signatures.iter().find(|(signer, _)| *signer == validator.address);
            signature.is_some_and(|(signer, signature)| signer.verify(&message, signature))
        });
        signed.map(|validator| validator.power).sum::<u64>() > trusted.total_power() / 3
    }

    /// Checks that this commit proves `block` final at `height` under `validators`, the set of that height.
    /// Every signature must verify, even those beyond the quorum, because a block must not carry invalid
    /// bytes.
    pub fn verify(
        &self,
        chain_id: &Hash,
        height: Height,
        block: &Hash,
        validators: &ValidatorSet,
    ) -> Result<(), CommitError> {
        self.verify_beside(None, chain_id, height, block, validators)
    }

    /// Checks the commit like [`Self::verify`], but trusts the signatures that it shares with an already
    /// `verified` commit of the same chain.
    pub fn verify_beside(
        &self,
        verified: Option<&Self>,
        chain_id: &Hash,
        height: Height,
        block: &Hash,
        validators: &ValidatorSet,
    ) -> Result<(), CommitError> {
        if self.height != height {
            return Err(CommitError::Height { expected: height, actual: self.height });
        }
        if self.block != *block {
            return Err(CommitError::Block { expected: *block, actual: self.block });
        }
        if height == 0 {
            let empty = self.round == 0 && self.signatures.is_empty();
            return if empty { Ok(()) } else { Err(CommitError::NotEmpty) };
        }
        if !self.signatures.is_sorted_by(|a, b| a.0 < b.0) {
            return Err(CommitError::Order(height));
        }
        let mut power = 0;
        for (signer, _) in &self.signatures {
            let validator =
                validators.get(signer).ok_or(CommitError::UnknownSigner { height, signer: *signer })?;
            // No overflow: each validator counts once, and a set's total is bounded.
            power += validator.power;
        }
        if power < validators.quorum() {
            return Err(CommitError::Power { height, power, quorum: validators.quorum() });
        }
        let message = sign_bytes::vote(chain_id, VoteKind::Precommit, height, self.round, Some(block));
        let signs_the_same =
            |other: &&Self| other.height == height && other.round == self.round && other.block == *block;
        let trusted = verified.filter(signs_the_same).map_or(&[][..], |other| &other.signatures);
        let checks: Vec<Check<'_>> = self
            .signatures
            .iter()
            .filter(|signed| !trusted.contains(signed))
            .map(|(key, signature)| Check { key, message: &message, signature })
            .collect();
        if all_valid(&checks) { Ok(()) } else { Err(CommitError::Signature(height)) }
    }
}

//! Validator sets. Both in memory and in every encoding, a set is sorted by address, has no duplicates, and
//! has a bounded total power.

use std::io;

use borsh::{BorshDeserialize, BorshSerialize};

use super::encode;
use super::hash::{Domain, Hash};
use super::key::Address;

/// The maximum number of validators in a set. A block carries up to one signature for each, and peers
/// describe their votes as a `u128` with one bit for each.
pub const MAX_VALIDATORS: usize = 128;

/// The maximum total power. Three times this value still fits an `i64`, the type that other implementations
/// use for power.
pub const MAX_TOTAL_POWER: u64 = u64::MAX / 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Validator {
    /// The validator's key, which is not its node's key.
    pub address: Address,
    /// The weight of the validator's vote, which is at least 1.
    pub power: u64,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum ValidatorSetError {
    #[error("a validator set needs at least one validator")]
    Empty,
    #[error("a validator set has at most {MAX_VALIDATORS} validators, not {0}")]
    TooMany(usize),
    #[error("validator {0} is in the set twice")]
    Duplicate(Address),
    #[error("validator {0} has power 0; the least is 1")]
    NoPower(Address),
    #[error("the total power exceeds the limit of {MAX_TOTAL_POWER}")]
    TooMuchPower,
}

/// The validators of one height.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ValidatorSet {
    sorted: Vec<Validator>,
    total_power: u64,
}

impl ValidatorSet {
    /// Sorts `validators` by address and checks the rules of a set.
    pub fn new(mut validators: Vec<Validator>) -> Result<Self, ValidatorSetError> {
        validators.sort_by_key(|validator| validator.address);
        if validators.is_empty() {
            return Err(ValidatorSetError::Empty);
        }
        if validators.len() > MAX_VALIDATORS {
            return Err(ValidatorSetError::TooMany(validators.len()));
        }
        if let Some(pair) = validators.windows(2).find(|pair| pair[0].address == pair[1].address) {
            return Err(ValidatorSetError::Duplicate(pair[0].address));
        }
        let mut total_power = 0_u64;
        for validator in &validators {
            if validator.power == 0 {
                return Err(ValidatorSetError::NoPower(validator.address));
            }
            total_power = total_power
                .checked_add(validator.power)
                .filter(|total| *total <= MAX_TOTAL_POWER)
                .ok_or(ValidatorSetError::TooMuchPower)?;
        }
        Ok(Self { sorted: validators, total_power })
    }

    pub fn hash(&self) -> Hash {
        Hash::of(Domain::ValidatorSet, &encode(self))
    }

    pub fn total_power(&self) -> u64 {
        self.total_power
    }

    /// Returns the smallest power that is more than two thirds of the total.
    pub fn quorum(&self) -> u64 {
        self.total_power * 2 / 3 + 1
    }

    pub fn get(&self, address: &Address) -> Option<&Validator> {
        self.index_of(address).map(|index| &self.sorted[index])
    }

    /// Returns the validator's index in the set, which is sorted by address.
    pub fn index_of(&self, address: &Address) -> Option<usize> {
        self.sorted.binary_search_by_key(address, |validator| validator.address).ok()
    }

    /// Returns the index of a round's proposer in the set, which is sorted by address.
    ///
    /// Element `height + round` of a golden-ratio sequence, which fills `[0, 1)` evenly, is looked up in the
    /// running sum of the powers. As a result, each validator proposes in proportion to its power, and its
    /// turns are evenly spread. After a failed round the proposer changes, unless it has more than 38 % of
    /// the power. Every node computes the same result from the set alone.
    pub fn proposer_index(&self, height: u64, round: u32) -> usize {
        /// 2^64 divided by the golden ratio, made odd.
        const GOLDEN: u64 = 0x9E37_79B9_7F4A_7C15;
        let point = height.wrapping_add(u64::from(round)).wrapping_mul(GOLDEN);
        let at = ((u128::from(point) * u128::from(self.total_power())) >> 64) as u64;
        let mut sum = 0;
        self.iter()
            .position(|validator| {
                sum += validator.power;
                at < sum
            })
            .expect("a point below the total power falls on a validator")
    }

    /// Returns the proposer of a round. See [`Self::proposer_index`].
    pub fn proposer(&self, height: u64, round: u32) -> Address {
        self.as_slice()[self.proposer_index(height, round)].address
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Validator> {
        self.sorted.iter()
    }

    pub fn as_slice(&self) -> &[Validator] {
        &self.sorted
    }

    pub fn len(&self) -> usize {
        self.sorted.len()
    }

    /// Always returns `false`, because a set has at least one validator.
    pub fn is_empty(&self) -> bool {
        self.sorted.is_empty()
    }
}

impl<'a> IntoIterator for &'a ValidatorSet {
    type Item = &'a Validator;
    type IntoIter = std::slice::Iter<'a, Validator>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl BorshSerialize for ValidatorSet {
    fn serialize<W: io::Write>(&self, writer: &mut W) -> io::Result<()> {
        self.sorted.serialize(writer)
    }
}

impl BorshDeserialize for ValidatorSet {
    fn deserialize_reader<R: io::Read>(reader: &mut R) -> io::Result<Self> {
        let invalid = |reason: String| io::Error::new(io::ErrorKind::InvalidData, reason);
        let read = Vec::<Validator>::deserialize_reader(reader)?;
        let set = Self::new(read.clone()).map_err(|error| invalid(error.to_string()))?;
        // Refuse any other order, so that each set has exactly one encoding.
        if set.sorted == read { Ok(set) } else { Err(invalid("validators are not sorted by address".into())) }
    }
}

//! Delegated stake. Delegators own shares of their candidate's stake, so a reward or a penalty changes one
//! number, however many they are.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};

use super::execute::credit;
use super::{ExecuteError, Overlay, StakeRules, StateError, StateView, TransactionError};
use crate::{Address, Block, Validator, ValidatorSet, decode, encode};

const STAKING_KEY: &[u8] = b"s";
const DELEGATION_PREFIX: u8 = b'd';
/// All of them are read and written for each block.
pub const MAX_CANDIDATES: usize = 256;
/// The proposer keeps one part in so many of a reward; the rest adds to its stake.
const COMMISSION: u64 = 10;
/// One part in so many is burnt for signing twice.
const PENALTY: u64 = 20;
/// A validator is away after a whole epoch and so many blocks without it: a stalled chain sets none aside.
const AWAY_BLOCKS: u32 = 10;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Staking {
    pub rules: StakeRules,
    pub epoch: u64,
    pub candidates: BTreeMap<Address, Candidate>,
    /// They have decided the last block.
    pub last_validators: ValidatorSet,
    /// They decide the next one.
    pub validators: ValidatorSet,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Candidate {
    pub stake: u64,
    pub standing: Standing,
    shares: u64,
    /// Blocks in a row without its signature, and the time of the first.
    missed: (u32, u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Standing {
    #[default]
    Eligible,
    /// It was away, and is not elected until it stakes again.
    SetAside,
    /// It has signed twice, and is never elected again.
    Slashed { at_ms: u64 },
}

/// What one account has with one candidate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Delegation {
    pub shares: u64,
    pub unbonding: u64,
    pub free_at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum StakeAction {
    /// Adds to the candidate's stake. With itself as the candidate, an account stands for election.
    Bond { amount: u64 },
    /// The amount stops counting at once. All that is unbonding is free after the unbonding time from now.
    Unbond { amount: u64 },
    /// Moves what is free to the account.
    Withdraw,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum StakeError {
    #[error("this chain has no stake")]
    NoStake,
    #[error("{0} is no candidate")]
    NoCandidate(Address),
    #[error("{0} has signed twice, and takes no stake")]
    Slashed(Address),
    #[error("there are {MAX_CANDIDATES} candidates, the most allowed")]
    Full,
    #[error("the amount is less than one share of the stake")]
    TooLittle,
    #[error("{amount} is more than the {bonded} that the account has with this candidate")]
    TooMuch { amount: u64, bonded: u64 },
    #[error("the stake is bound for another {0} ms")]
    Bound(u64),
}

impl From<StakeError> for ExecuteError {
    fn from(error: StakeError) -> Self {
        TransactionError::Stake(error).into()
    }
}

fn read<T: BorshDeserialize>(state: &impl StateView, key: &[u8]) -> Result<Option<T>, StateError> {
    state.get(key)?.map(|bytes| decode("stake", &bytes).map_err(StateError::new)).transpose()
}

impl Staking {
    /// `None` on a chain without stake.
    pub fn read(state: &impl StateView) -> Result<Option<Self>, StateError> {
        read(state, STAKING_KEY)
    }

    /// Each of `founders` has its power as its own stake.
    pub(super) fn new(rules: StakeRules, founders: &ValidatorSet) -> Self {
        let candidate = |one: &Validator| {
            (one.address, Candidate { stake: one.power, shares: one.power, ..Candidate::default() })
        };
        let mut staking = Self {
            rules,
            epoch: 0,
            candidates: founders.iter().map(candidate).collect(),
            last_validators: founders.clone(),
            validators: founders.clone(),
        };
        staking.elect();
        staking
    }

    pub(super) fn found<V: StateView>(&self, state: &mut Overlay<V>) {
        for (address, candidate) in &self.candidates {
            Delegation { shares: candidate.shares, ..Delegation::default() }.write(state, address, address);
        }
        self.write(state);
    }

    fn write<V: StateView>(&self, state: &mut Overlay<V>) {
        state.set(STAKING_KEY.to_vec(), Some(encode(self)));
    }

    pub fn can_slash(&self, accused: &Address) -> bool {
        self.candidates.get(accused).is_some_and(|candidate| !candidate.is_slashed())
    }

    /// Of equal stakes the smaller address wins. Without any eligible candidate the validators stay.
    fn elect(&mut self) {
        let eligible =
            self.candidates.iter().filter(|(_, one)| one.standing == Standing::Eligible && one.stake > 0);
        let mut ranked: Vec<_> =
            eligible.map(|(address, one)| Validator { address: *address, power: one.stake }).collect();
        ranked.sort_by_key(|validator| Reverse(validator.power));
        ranked.truncate(self.rules.validators as usize);
        if let Ok(elected) = ValidatorSet::new(ranked) {
            self.validators = elected;
        }
    }
}

impl Candidate {
    pub fn worth(&self, shares: u64) -> u64 {
        (u128::from(shares) * u128::from(self.stake)).checked_div(self.shares.into()).unwrap_or(0) as u64
    }

    fn is_slashed(&self) -> bool {
        matches!(self.standing, Standing::Slashed { .. })
    }

    /// Rounding always favours those who stay.
    fn shares_for(&self, amount: u64, divide: fn(u128, u128) -> u128) -> u64 {
        if self.stake == 0 || self.shares == 0 {
            amount
        } else {
            divide(u128::from(amount) * u128::from(self.shares), self.stake.into()) as u64
        }
    }
}

impl Delegation {
    pub fn read(state: &impl StateView, candidate: &Address, owner: &Address) -> Result<Self, StateError> {
        Ok(read(state, &Self::key(candidate, owner))?.unwrap_or_default())
    }

    fn write<V: StateView>(&self, state: &mut Overlay<V>, candidate: &Address, owner: &Address) {
        state.set(Self::key(candidate, owner), Some(encode(self)));
    }

    fn key(candidate: &Address, owner: &Address) -> Vec<u8> {
        encode(&(DELEGATION_PREFIX, candidate, owner)).into()
    }
}

/// A bond has been debited already.
pub(super) fn execute<V: StateView>(
    state: &mut Overlay<V>,
    (owner, with): (&Address, &Address),
    action: StakeAction,
    now_ms: u64,
) -> Result<(), ExecuteError> {
    let mut staking = Staking::read(state)?.ok_or(StakeError::NoStake)?;
    let stands = owner == with && matches!(action, StakeAction::Bond { .. });
    if stands {
        staking.candidates.entry(*with).or_default();
    }
    if staking.candidates.len() > MAX_CANDIDATES {
        return Err(StakeError::Full.into());
    }
    let candidate = staking.candidates.get_mut(with).ok_or(StakeError::NoCandidate(*with))?;
    let mut own = Delegation::read(state, with, owner)?;
    // Unbonding is no escape from a penalty that comes before its end.
    if let Standing::Slashed { at_ms } = candidate.standing
        && (at_ms + 1..=at_ms + staking.rules.unbonding_ms).contains(&own.free_at_ms)
    {
        own.unbonding -= own.unbonding / PENALTY;
    }
    match action {
        StakeAction::Bond { .. } if candidate.is_slashed() => return Err(StakeError::Slashed(*with).into()),
        StakeAction::Bond { amount } => {
            let shares = candidate.shares_for(amount, |a, b| a / b);
            if shares == 0 {
                return Err(StakeError::TooLittle.into());
            }
            candidate.stake = candidate.stake.checked_add(amount).ok_or(TransactionError::Overflow(*with))?;
            // No overflow: until a penalty, a share is worth at least 1.
            candidate.shares += shares;
            own.shares += shares;
            if stands && candidate.standing == Standing::SetAside {
                (candidate.standing, candidate.missed) = Default::default();
            }
        }
        StakeAction::Unbond { amount } => {
            let bonded = candidate.worth(own.shares);
            if amount > bonded {
                return Err(StakeError::TooMuch { amount, bonded }.into());
            }
            let shares = candidate.shares_for(amount, u128::div_ceil);
            candidate.stake -= amount;
            candidate.shares -= shares;
            own = Delegation {
                shares: own.shares - shares,
                unbonding: own.unbonding.saturating_add(amount),
                free_at_ms: now_ms.saturating_add(staking.rules.unbonding_ms),
            };
        }
        StakeAction::Withdraw if now_ms < own.free_at_ms => {
            return Err(StakeError::Bound(own.free_at_ms - now_ms).into());
        }
        StakeAction::Withdraw => credit(state, owner, std::mem::take(&mut own.unbonding))?,
    }
    own.write(state, with, owner);
    staking.write(state);
    Ok(())
}

pub(super) fn end_block<V: StateView>(
    state: &mut Overlay<V>,
    block: &Block,
) -> Result<Option<ValidatorSet>, ExecuteError> {
    let mut staking = Staking::read(state)?.ok_or(StakeError::NoStake)?;
    let (rules, now_ms, proposer) = (staking.rules, block.header.time_ms, block.header.proposer);
    for (address, candidate) in &mut staking.candidates {
        if *address == proposer {
            let shared = if candidate.shares == 0 { 0 } else { rules.reward - rules.reward / COMMISSION };
            candidate.stake = candidate.stake.saturating_add(shared);
            credit(state, address, rules.reward - shared)?;
        }
        let has_signed =
            *address == proposer || block.last_commit.signatures.iter().any(|(signer, _)| signer == address);
        let (blocks, since_ms) = match candidate.missed {
            _ if has_signed || staking.last_validators.get(address).is_none() => (0, 0),
            (0, _) => (1, now_ms),
            (blocks, since_ms) => (blocks.saturating_add(1), since_ms),
        };
        candidate.missed = (blocks, since_ms);
        if candidate.is_slashed() {
            continue;
        }
        if block.evidence.iter().any(|evidence| evidence.first.validator == *address) {
            candidate.stake -= candidate.stake / PENALTY;
            candidate.standing = Standing::Slashed { at_ms: now_ms };
        } else if blocks >= AWAY_BLOCKS && now_ms - since_ms >= rules.epoch_ms {
            candidate.standing = Standing::SetAside;
        }
    }
    staking.last_validators = staking.validators.clone();
    let epoch = now_ms / rules.epoch_ms;
    if std::mem::replace(&mut staking.epoch, epoch) != epoch {
        staking.elect();
    }
    staking.write(state);
    Ok((staking.validators != staking.last_validators).then_some(staking.validators))
}

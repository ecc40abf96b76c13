//! Delegated stake. Delegators own shares of their candidate's stake, so a reward or a penalty changes one
//! number, however many they are.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use borsh::{BorshDeserialize, BorshSerialize};

use super::execute::credit;
use super::{
    BlockContext, ExecuteError, Overlay, Record, Revision, StakeRules, StateError, StateView,
    TransactionError,
};
use crate::{Address, Block, Commit, Validator, ValidatorSet, decode, encode};

const STAKING_KEY: &[u8] = b"s";
const DELEGATION_PREFIX: u8 = b'd';
/// All of them are read and written for each block.
pub const MAX_CANDIDATES: usize = 256;
/// The proposer keeps one part in so many of a reward; the rest adds to its stake.
const COMMISSION: u64 = 10;
/// One part in so many is burnt for signing twice.
const SLASH_DIVISOR: u64 = 20;
/// A validator is away after a whole epoch and so many blocks without its signature: a stalled chain sets none aside.
const AWAY_BLOCKS: u32 = 10;
/// From the second rules on it must also have missed so many turns to propose. A commit holds the first two thirds
/// of the votes, so the signature of a distant validator is in none.
const AWAY_TURNS: u32 = 2;
/// The failed rounds of one height that count, at most.
const COUNTED_ROUNDS: u32 = 256;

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
    absence: Absence,
}

/// A candidate that a stronger one has pushed out of the list. Its delegators still unbond and withdraw, it can
/// still be slashed, and it returns by a bond of its own.
impl Record for Candidate {
    const PREFIX: u8 = b'r';
    type Key = Address;
}

/// The blocks in a row that a validator has neither signed nor proposed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Absence {
    /// Their number. From the second rules on that is in the lower half, and the upper half counts the turns to
    /// propose that it has missed in them: the encoding of a candidate is the same under all rules.
    missed: u32,
    /// The time of the first; 0 while it is present.
    since_ms: u64,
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
    #[error(
        "there are {MAX_CANDIDATES} candidates: a new one needs more stake than the weakest, which has {0}"
    )]
    TooWeak(u64),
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

    /// The candidate, whether it is in the list or was pushed out.
    pub fn candidate(
        &self,
        state: &impl StateView,
        address: &Address,
    ) -> Result<Option<Candidate>, StateError> {
        match self.candidates.get(address) {
            Some(listed) => Ok(Some(*listed)),
            None => Candidate::read(state, address),
        }
    }

    /// Whether proof that this validator has signed twice would cost it stake.
    pub fn can_slash(&self, state: &impl StateView, accused: &Address) -> Result<bool, StateError> {
        Ok(self.candidate(state, accused)?.is_some_and(|candidate| !candidate.is_slashed()))
    }

    /// Adds a candidate to the list. If that is full, the weakest one without a seat makes room.
    fn enlist<V: StateView>(
        &mut self,
        state: &mut Overlay<V>,
        address: Address,
        candidate: Candidate,
        revision: Revision,
    ) -> Result<(), StakeError> {
        if self.candidates.len() >= MAX_CANDIDATES {
            let has_seat =
                |one: &Address| self.validators.get(one).or(self.last_validators.get(one)).is_some();
            let unseated = self.candidates.iter().filter(|(one, _)| !has_seat(one));
            let weakest =
                unseated.min_by_key(|(_, one)| one.strength()).filter(|_| revision > Revision::First);
            let (&leaves, &weakest) = weakest.ok_or(StakeError::Full)?;
            if candidate.stake <= weakest.strength() {
                return Err(StakeError::TooWeak(weakest.strength()));
            }
            self.candidates.remove(&leaves);
            weakest.write(state, &leaves);
        }
        if revision > Revision::First {
            Candidate::remove(state, &address);
        }
        self.candidates.insert(address, candidate);
        Ok(())
    }

    /// How many of the rounds before the deciding one this validator should have proposed.
    fn missed_turns(&self, validator: &Address, commit: &Commit) -> u32 {
        let failed = 0..commit.round.min(COUNTED_ROUNDS);
        failed.map(|round| u32::from(self.last_validators.proposer(commit.height, round) == *validator)).sum()
    }

    /// The absence of a candidate after this block.
    fn absence(&self, address: &Address, before: Absence, block: &Block, revision: Revision) -> Absence {
        let commit = &block.last_commit;
        let is_present = *address == block.header.proposer
            || commit.signatures.iter().any(|(signer, _)| signer == address);
        if is_present || self.last_validators.get(address).is_none() {
            return Absence::default();
        }
        let blocks = before.blocks(revision).saturating_add(1);
        let missed = if revision == Revision::First {
            blocks
        } else {
            let turns = before.turns() + self.missed_turns(address, commit);
            (turns.min(Absence::HALF) << 16) | blocks.min(Absence::HALF)
        };
        let since_ms = if before == Absence::default() { block.header.time_ms } else { before.since_ms };
        Absence { missed, since_ms }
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

impl Absence {
    /// The most that either half of `missed` counts.
    const HALF: u32 = 0xFFFF;

    fn blocks(self, revision: Revision) -> u32 {
        if revision == Revision::First { self.missed } else { self.missed & Self::HALF }
    }

    fn turns(self) -> u32 {
        self.missed >> 16
    }

    fn is_too_long(self, now_ms: u64, epoch_ms: u64, revision: Revision) -> bool {
        let has_missed_turns = revision == Revision::First || self.turns() >= AWAY_TURNS;
        has_missed_turns && self.blocks(revision) >= AWAY_BLOCKS && now_ms - self.since_ms >= epoch_ms
    }
}

impl Candidate {
    pub fn worth(&self, shares: u64) -> u64 {
        (u128::from(shares) * u128::from(self.stake)).checked_div(self.shares.into()).unwrap_or(0) as u64
    }

    fn is_slashed(&self) -> bool {
        matches!(self.standing, Standing::Slashed { .. })
    }

    /// The stake that keeps it in a full list.
    fn strength(&self) -> u64 {
        if self.is_slashed() { 0 } else { self.stake }
    }

    fn slash(&mut self, at_ms: u64) {
        if !self.is_slashed() {
            self.stake -= self.stake / SLASH_DIVISOR;
            self.standing = Standing::Slashed { at_ms };
        }
    }

    fn make_eligible(&mut self) {
        self.standing = Standing::Eligible;
        self.absence = Absence::default();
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
    owner: &Address,
    with: &Address,
    action: StakeAction,
    block: &BlockContext,
) -> Result<(), ExecuteError> {
    let now_ms = block.time_ms;
    let mut staking = Staking::read(state)?.ok_or(StakeError::NoStake)?;
    let stands = owner == with && matches!(action, StakeAction::Bond { .. });
    let known = staking.candidate(state, with)?;
    let mut candidate = known.or(stands.then(Candidate::default)).ok_or(StakeError::NoCandidate(*with))?;
    let mut own = Delegation::read(state, with, owner)?;
    // Unbonding is no escape from a penalty that comes before its end.
    if let Standing::Slashed { at_ms } = candidate.standing
        && (at_ms + 1..=at_ms + staking.rules.unbonding_ms).contains(&own.free_at_ms)
    {
        own.unbonding -= own.unbonding / SLASH_DIVISOR;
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
                candidate.make_eligible();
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
    match staking.candidates.get_mut(with) {
        Some(listed) => *listed = candidate,
        None if stands => staking.enlist(state, *with, candidate, block.revision)?,
        None => candidate.write(state, with),
    }
    own.write(state, with, owner);
    staking.write(state);
    Ok(())
}

pub(super) fn end_block<V: StateView>(
    state: &mut Overlay<V>,
    block: &Block,
    revision: Revision,
) -> Result<Option<ValidatorSet>, ExecuteError> {
    let mut staking = Staking::read(state)?.ok_or(StakeError::NoStake)?;
    let rules = staking.rules;
    let now_ms = block.header.time_ms;
    let mut candidates = std::mem::take(&mut staking.candidates);
    for (address, candidate) in &mut candidates {
        if *address == block.header.proposer {
            let shared = if candidate.shares == 0 { 0 } else { rules.reward - rules.reward / COMMISSION };
            candidate.stake = candidate.stake.saturating_add(shared);
            credit(state, address, rules.reward - shared)?;
        }
        candidate.absence = staking.absence(address, candidate.absence, block, revision);
        if !candidate.is_slashed() && candidate.absence.is_too_long(now_ms, rules.epoch_ms, revision) {
            candidate.standing = Standing::SetAside;
        }
    }
    staking.candidates = candidates;
    for accused in block.evidence.iter().map(|evidence| &evidence.first.validator) {
        if let Some(listed) = staking.candidates.get_mut(accused) {
            listed.slash(now_ms);
        } else if let Some(mut pushed_out) = Candidate::read(state, accused)? {
            pushed_out.slash(now_ms);
            pushed_out.write(state, accused);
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

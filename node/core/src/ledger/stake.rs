//! Delegated stake. Delegators own shares of their candidate's stake, so a reward or a penalty changes only
//! one number, however many delegators there are.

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
/// The maximum number of candidates. All of them are read and written for each block.
pub const MAX_CANDIDATES: usize = 256;
/// The divisor of a reward that gives the proposer's commission. The rest of the reward is added to its
/// stake.
const COMMISSION: u64 = 10;
/// The divisor of a stake that gives the amount burnt for double signing.
const SLASH_DIVISOR: u64 = 20;
/// The number of consecutive blocks that a validator must miss to count as absent. A whole epoch must also
/// have passed. Counting blocks ensures that a stalled chain sets no validator aside.
const AWAY_BLOCKS: u32 = 10;
/// The number of turns to propose that an absent validator must also have missed, from the second revision
/// on. A commit contains only the first two thirds of the votes, so the signature of a distant validator may
/// be in no commit at all.
const AWAY_TURNS: u32 = 2;
/// The maximum number of failed rounds of one height that are counted as missed turns.
const COUNTED_ROUNDS: u32 = 256;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Staking {
    pub rules: StakeRules,
    pub epoch: u64,
    pub candidates: BTreeMap<Address, Candidate>,
    /// The validators that decided the last block.
    pub last_validators: ValidatorSet,
    /// The validators that decide the next block.
    pub validators: ValidatorSet,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Candidate {
    pub stake: u64,
    pub standing: Standing,
    shares: u64,
    absence: Absence,
}

/// A candidate is stored as a record of its own once a stronger one has pushed it out of the list. Its
/// delegators can still unbond and withdraw, and it can still be slashed. It returns to the list by bonding
/// stake itself.
impl Record for Candidate {
    const PREFIX: u8 = b'r';
    type Key = Address;
}

/// The blocks in a row that a validator has neither signed nor proposed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
struct Absence {
    /// The number of missed blocks. From the second revision on, that number is in the lower 16 bits, and the
    /// upper 16 bits count the turns to propose that the validator missed in those blocks. This keeps the
    /// encoding of a candidate the same in all revisions.
    missed: u32,
    /// The time of the first missed block, or 0 while the validator is present.
    since_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Standing {
    #[default]
    Eligible,
    /// The candidate was absent, and cannot be elected until it bonds stake again.
    SetAside,
    /// The candidate has double-signed, and is never elected again.
    Slashed { at_ms: u64 },
}

/// The stake that one account has delegated to one candidate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Delegation {
    pub shares: u64,
    pub unbonding: u64,
    pub free_at_ms: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum StakeAction {
    /// Adds to the candidate's stake. An account stands for election by naming itself as the candidate.
    Bond { amount: u64 },
    /// Starts to unbond the amount, which stops counting as stake at once. This restarts the unbonding time
    /// for everything that the delegation is unbonding.
    Unbond { amount: u64 },
    /// Moves the stake whose unbonding time has passed back to the account.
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
    /// Reads the staking state. Returns `None` on a chain without stake.
    pub fn read(state: &impl StateView) -> Result<Option<Self>, StateError> {
        read(state, STAKING_KEY)
    }

    /// Creates the initial staking state, in which each of `founders` has its power as its own stake.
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

    /// Returns the candidate at `address`, whether it is in the list or was pushed out.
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

    /// Returns whether proof that this validator has double-signed would cost it stake.
    pub fn can_slash(&self, state: &impl StateView, accused: &Address) -> Result<bool, StateError> {
        Ok(self.candidate(state, accused)?.is_some_and(|candidate| !candidate.is_slashed()))
    }

    /// Adds a candidate to the list. If the list is full, the weakest candidate that is not a validator makes
    /// room for a stronger one, from the second revision on.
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

    /// Returns in how many of the rounds before the deciding one this validator should have proposed.
    fn missed_turns(&self, validator: &Address, commit: &Commit) -> u32 {
        let failed = 0..commit.round.min(COUNTED_ROUNDS);
        failed.map(|round| u32::from(self.last_validators.proposer(commit.height, round) == *validator)).sum()
    }

    /// Returns the absence of a candidate after this block.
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

    /// Elects the eligible candidates with the most stake. If stakes are equal, the smaller address wins. If
    /// no candidate is eligible, the validators stay the same.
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
    /// The maximum value of either half of `missed`.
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

    /// Returns the stake that counts when candidates compete for a place in a full list.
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

    /// Converts an amount into shares. Callers choose `divide` so that rounding always favours the other
    /// delegators.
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

/// Executes a stake action. The amount of a bond must already have been debited.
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
    // Stake that was still unbonding when the candidate was slashed is penalized, too.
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

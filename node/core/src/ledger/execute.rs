//! Executes transactions. Each one changes the state either completely or not at all.

use super::account::{Account, read_account, write_account};
use super::overlay::{Overlay, StateError, StateView};
use super::stake::{self, StakeError};
use super::{Diff, FUEL_A_COIN, Failure, Machine, Receipt, Revision, Run, contract, lock, market, token};
use crate::{Action, Address, Hash, Height, Operation, TransactionBody};

/// The information about a block that each of its transactions can use.
#[derive(Clone, Copy, Debug)]
pub struct BlockContext {
    pub chain_id: Hash,
    pub height: Height,
    pub time_ms: u64,
    /// The block's proposer, which receives the fees.
    pub proposer: Address,
    /// The rules that the genesis names.
    pub revision: Revision,
}

/// Why a transaction does not apply to the state. A block that contains such a transaction is invalid.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum TransactionError {
    #[error("the transaction is for chain {actual}, this is chain {expected}")]
    Chain { expected: Hash, actual: Hash },
    #[error("the transaction has nonce {actual}, the account's next is {expected}")]
    Nonce { expected: u64, actual: u64 },
    #[error("the transaction costs {cost}, the account holds {balance}")]
    Balance { cost: u128, balance: u64 },
    #[error("the balance or nonce of {0} would exceed 64 bits")]
    Overflow(Address),
    #[error(transparent)]
    Stake(StakeError),
}

/// Why execution stopped: either the transaction does not apply, or the store failed.
#[derive(Debug, thiserror::Error)]
pub enum ExecuteError {
    #[error(transparent)]
    Transaction(#[from] TransactionError),
    #[error(transparent)]
    State(#[from] StateError),
}

/// Applies a transaction whose signature was verified. On an error `state` is as it was before.
pub fn execute_transaction<V: StateView>(
    state: &mut Overlay<V>,
    block: &BlockContext,
    machine: &dyn Machine,
    signer: &Address,
    body: &TransactionBody,
) -> Result<Option<Receipt>, ExecuteError> {
    if body.chain_id != block.chain_id {
        return Err(TransactionError::Chain { expected: block.chain_id, actual: body.chain_id }.into());
    }
    // Each step reads what the step before wrote: signer, receiver and proposer may be one account.
    let mut own = Overlay::new(&*state);
    debit(&mut own, signer, body)?;
    let mut receipt = None;
    match &body.action {
        Action::Transfer { to, amount } => credit(&mut own, to, *amount)?,
        Action::Stake { candidate, action } => {
            stake::execute(&mut own, signer, candidate, *action, block)?;
        }
        Action::Operation(operation) => {
            let (done, changes) =
                perform(&own, block, machine, (signer, body.nonce), operation, body.fuel())?;
            own.merge(changes);
            let price = done.fuel.div_ceil(FUEL_A_COIN);
            credit(&mut own, &block.proposer, price)?;
            credit(&mut own, signer, body.fuel().div_ceil(FUEL_A_COIN) - price)?;
            receipt = Some(done);
        }
    }
    credit(&mut own, &block.proposer, body.fee)?;
    let diff = own.into_diff();
    state.merge(diff);
    Ok(receipt)
}

/// Executes an operation, without handling the nonce and the fees. Returns its receipt and its changes, which
/// are empty if it fails.
pub fn perform(
    state: &dyn StateView,
    block: &BlockContext,
    machine: &dyn Machine,
    sender @ (signer, _): (&Address, u64),
    operation: &Operation,
    fuel: u64,
) -> Result<(Receipt, Diff), StateError> {
    /// The maximum number of characters in the reason for a failure. A reason may quote a contract or a
    /// sender, and is shown in terminals.
    const MAX_REASON: usize = 300;
    let mut run = Run { state: Overlay::new(state), block, fuel, events: Vec::new() };
    let ended = match operation {
        Operation::Token(action) => token::execute(&mut run.state, signer, action).map(|()| None),
        Operation::Market(action) => {
            market::execute(&mut run.state, sender, action, block.time_ms).map(|()| None)
        }
        Operation::Lock(action) => lock::execute(&mut run.state, signer, action, block).map(|()| None),
        Operation::Contract(action) => contract::execute(&mut run, machine, sender, action),
    };
    let fuel = fuel - run.fuel;
    match ended {
        Ok(returned) => {
            Ok((Receipt { failure: None, fuel, returned, events: run.events }, run.state.into_diff()))
        }
        Err(Failure::State(error)) => Err(error),
        Err(failure) => {
            let reason =
                failure.to_string().chars().filter(|letter| !letter.is_control()).take(MAX_REASON).collect();
            Ok((Receipt { failure: Some(reason), fuel, ..Receipt::default() }, Diff::default()))
        }
    }
}

fn debit<V: StateView>(
    state: &mut Overlay<V>,
    signer: &Address,
    body: &TransactionBody,
) -> Result<(), ExecuteError> {
    let account = read_account(state, signer)?;
    if body.nonce != account.nonce {
        return Err(TransactionError::Nonce { expected: account.nonce, actual: body.nonce }.into());
    }
    let cost = body.cost();
    let balance = u64::try_from(cost)
        .ok()
        .and_then(|cost| account.balance.checked_sub(cost))
        .ok_or(TransactionError::Balance { cost, balance: account.balance })?;
    let nonce = account.nonce.checked_add(1).ok_or(TransactionError::Overflow(*signer))?;
    write_account(state, signer, &Account { balance, nonce });
    Ok(())
}

pub(super) fn credit<V: StateView>(
    state: &mut Overlay<V>,
    to: &Address,
    amount: u64,
) -> Result<(), ExecuteError> {
    // An amount of 0 changes nothing, so that a free transaction does not create its proposer's account.
    if amount == 0 {
        return Ok(());
    }
    let account = read_account(state, to)?;
    let balance = account.balance.checked_add(amount).ok_or(TransactionError::Overflow(*to))?;
    write_account(state, to, &Account { balance, ..account });
    Ok(())
}

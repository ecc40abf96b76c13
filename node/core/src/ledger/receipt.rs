//! Receipts, which record the outcome of an action that can fail in its block. No header covers them: each
//! node computes its own.

use borsh::{BorshDeserialize, BorshSerialize};

use super::{StateError, Value};
use crate::{Address, Hash};

#[derive(Clone, Debug, Default, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Receipt {
    /// The reason why the action failed, if it did. A failed action only uses up its nonce and pays the fee
    /// and the price of the fuel.
    pub failure: Option<String>,
    pub fuel: u64,
    pub returned: Option<Value>,
    pub events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Event {
    pub contract: Address,
    pub name: String,
    pub values: Vec<Value>,
}

#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The node's store or machine failed, and the transaction is not to blame. This never appears in a
    /// receipt.
    #[error(transparent)]
    State(#[from] StateError),
    /// The holder's balance is too low. The amounts are formatted by [`super::Token::text`].
    #[error("{holder} has {held}, and needs {needed}")]
    TooLittle { holder: Address, held: String, needed: String },
    #[error("an amount would exceed 64 bits")]
    Overflow,
    #[error("there is no token {0}")]
    NoToken(String),
    #[error("the symbol {0} is taken")]
    SymbolTaken(String),
    #[error("offer {0} is sold out or cancelled, or was never made")]
    NoOffer(Hash),
    #[error("the offer has only {0} left")]
    TooFewLeft(String),
    #[error("there is no contract {0}")]
    NoContract(Address),
    #[error("the fuel has run out")]
    OutOfFuel,
    #[error("the code is refused: {0}")]
    Code(String),
    #[error("the contract has failed: {0}")]
    Contract(String),
    #[error("`{0}` takes no money: call it without sending any")]
    TakesNoMoney(String),
    #[error("{0}")]
    Rule(&'static str),
}

impl Failure {
    pub fn unless(holds: bool, rule: &'static str) -> Result<(), Self> {
        if holds { Ok(()) } else { Err(Self::Rule(rule)) }
    }
}

//! The borsh-encoded messages between a contract and the node. `A` is an address, 33 bytes on both sides.
//!
//! A contract exports `memory`, and its methods as functions without parameters and results. It imports from the
//! module `netsplit`: `request(pointer, length) -> length` hands over a [`Request`], and `answer(pointer)` copies
//! the answer into its memory.
//!
//! A call that sends money fails unless the method asks for its [`Context`].

use std::{convert::Infallible, fmt, str::FromStr};

use borsh::{BorshDeserialize, BorshSerialize};

/// The symbol of the chain's own money.
pub const COIN: &str = "COIN";

/// An amount of a token, in its smallest units.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Amount {
    pub symbol: String,
    pub units: u64,
}

impl Amount {
    pub fn new(units: u64, symbol: &str) -> Self {
        Self { symbol: symbol.to_owned(), units }
    }
}

/// An argument, a result, or a part of an event.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Value<A> {
    Number(u64),
    Text(String),
    Address(A),
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Call<A> {
    pub contract: A,
    pub method: String,
    pub arguments: Vec<Value<A>>,
    /// The money that is transferred from the caller to the contract before the method runs.
    pub send: Option<Amount>,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Context<A> {
    /// The signer, or the contract that calls.
    pub caller: A,
    pub contract: A,
    pub sent: Option<Amount>,
    pub height: u64,
    /// The block's Unix time.
    pub time_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum Request<A> {
    /// Asks for the call's arguments. The answer is a `Vec<Value>`.
    Arguments,
    /// Asks for the call's context. The answer is a [`Context`].
    Context,
    /// Reads a stored value. The answer is an `Option<Vec<u8>>`.
    Get {
        key: Vec<u8>,
    },
    Set {
        key: Vec<u8>,
        value: Option<Vec<u8>>,
    },
    Emit {
        name: String,
        values: Vec<Value<A>>,
    },
    Pay {
        to: A,
        amount: Amount,
    },
    /// Calls another contract. The answer is an `Option<Value>`.
    Call(Call<A>),
    Return(Value<A>),
    Fail(String),
}

impl<A: fmt::Display> fmt::Display for Value<A> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(number) => number.fmt(f),
            Self::Text(text) => write!(f, "{text:?}"),
            Self::Address(address) => address.fmt(f),
        }
    }
}

/// Parses a word as text if it is in double quotes, or if it is neither a number nor an address.
impl<A: FromStr> FromStr for Value<A> {
    type Err = Infallible;

    fn from_str(word: &str) -> Result<Self, Infallible> {
        let text = word.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')).unwrap_or(word);
        let other = word.parse().map(Self::Number).or_else(|_| word.parse().map(Self::Address));
        Ok(other.unwrap_or_else(|_| Self::Text(text.to_owned())))
    }
}

//! Tokens. Each symbol can be registered only once, so no token can pose as another. A token's supply is
//! always the sum of all its balances, offers and locks.

use borsh::{BorshDeserialize, BorshSerialize};

use super::account::write_account;
use super::{Account, Amount, COIN, Failure, Overlay, Record, StateError, StateView, read_account};
use crate::Address;

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Token {
    pub name: String,
    pub decimals: u8,
    pub supply: u64,
    pub minter: Option<Address>,
}

impl Record for Token {
    const PREFIX: u8 = b't';
    type Key = String;
}

/// The units of a token that one holder has, keyed by holder and symbol. A holding of 0 is never stored.
#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub struct Holding(pub u64);

impl Record for Holding {
    const PREFIX: u8 = b'b';
    type Key = (Address, String);
}

#[derive(Clone, Debug, PartialEq, Eq, BorshSerialize, BorshDeserialize)]
pub enum TokenAction {
    /// Creates a token. The signer gets its whole supply.
    Create {
        symbol: String,
        token: Token,
    },
    Mint {
        to: Address,
        amount: Amount,
    },
    Transfer {
        to: Address,
        amount: Amount,
    },
    Burn(Amount),
}

impl Token {
    /// The maximum number of decimals. With this many, one whole token still fits 64 bits.
    pub const MAX_DECIMALS: u8 = 18;

    /// Formats an amount for people, with the decimals that its token has in this state, such as `12.5 GOLD`.
    pub fn text(state: &impl StateView, amount: &Amount) -> Result<String, StateError> {
        let decimals = Self::read(state, &amount.symbol)?.map_or(0, |token| token.decimals);
        Ok(Self::text_with_decimals(amount, decimals))
    }

    /// Formats an amount like [`Self::text`], but for a token that may not exist yet.
    pub fn text_with_decimals(amount: &Amount, decimals: u8) -> String {
        let decimals = usize::from(decimals);
        let digits = format!("{:0width$}", amount.units, width = decimals + 1);
        let (whole, fraction) = digits.split_at(digits.len() - decimals);
        let fraction = fraction.trim_end_matches('0');
        let point = if fraction.is_empty() { "" } else { "." };
        format!("{whole}{point}{fraction} {}", amount.symbol.escape_debug())
    }

    pub(super) fn find(state: &impl StateView, symbol: &String) -> Result<Self, Failure> {
        Self::read(state, symbol)?.ok_or_else(|| Failure::NoToken(symbol.clone()))
    }

    fn check(&self, symbol: &str) -> Result<(), Failure> {
        Failure::unless(is_symbol(symbol), "a symbol is 1 to 12 of the letters A to Z")?;
        Failure::unless(
            self.name.len() <= 64 && !self.name.contains(char::is_control),
            "a token's name is one line of at most 64 bytes",
        )?;
        Failure::unless(self.decimals <= Self::MAX_DECIMALS, "a token has at most 18 decimals")
    }
}

pub(super) fn is_symbol(symbol: &str) -> bool {
    (1..=12).contains(&symbol.len()) && symbol.bytes().all(|letter| letter.is_ascii_uppercase())
}

pub(super) fn execute(
    state: &mut Overlay<impl StateView>,
    signer: &Address,
    action: &TokenAction,
) -> Result<(), Failure> {
    match action {
        TokenAction::Create { symbol, token } => {
            token.check(symbol)?;
            if symbol == COIN || Token::read(state, symbol)?.is_some() {
                return Err(Failure::SymbolTaken(symbol.clone()));
            }
            token.write(state, symbol);
            give(state, signer, &Amount::new(token.supply, symbol))
        }
        TokenAction::Mint { to, amount } => {
            let token = Token::find(state, &amount.symbol)?;
            Failure::unless(token.minter == Some(*signer), "this account may not mint the token")?;
            let supply = token.supply.checked_add(amount.units).ok_or(Failure::Overflow)?;
            Token { supply, ..token }.write(state, &amount.symbol);
            give(state, to, amount)
        }
        TokenAction::Transfer { to, amount } => pay(state, signer, to, amount),
        TokenAction::Burn(amount) => {
            let token = Token::find(state, &amount.symbol)?;
            take(state, signer, amount)?;
            let supply = token.supply.checked_sub(amount.units).ok_or(Failure::Overflow)?;
            Token { supply, ..token }.write(state, &amount.symbol);
            Ok(())
        }
    }
}

/// Returns the holder's balance of `symbol`. Like all functions below, it works for both coins and tokens.
pub fn balance(state: &impl StateView, holder: &Address, symbol: &str) -> Result<u64, StateError> {
    if symbol == COIN {
        return Ok(read_account(state, holder)?.balance);
    }
    Ok(Holding::read(state, &(*holder, symbol.to_owned()))?.map_or(0, |held| held.0))
}

pub fn pay(
    state: &mut Overlay<impl StateView>,
    from: &Address,
    to: &Address,
    amount: &Amount,
) -> Result<(), Failure> {
    take(state, from, amount)?;
    give(state, to, amount)
}

pub(super) fn take(
    state: &mut Overlay<impl StateView>,
    holder: &Address,
    amount: &Amount,
) -> Result<(), Failure> {
    let held = balance(state, holder, &amount.symbol)?;
    let Some(rest) = held.checked_sub(amount.units) else {
        return Err(Failure::TooLittle {
            holder: *holder,
            held: Token::text(state, &Amount::new(held, &amount.symbol))?,
            needed: Token::text(state, amount)?,
        });
    };
    if rest != held {
        set_balance(state, holder, &amount.symbol, rest)?;
    }
    Ok(())
}

pub(super) fn give(
    state: &mut Overlay<impl StateView>,
    holder: &Address,
    amount: &Amount,
) -> Result<(), Failure> {
    let held = balance(state, holder, &amount.symbol)?;
    let sum = held.checked_add(amount.units).ok_or(Failure::Overflow)?;
    if sum != held {
        set_balance(state, holder, &amount.symbol, sum)?;
    }
    Ok(())
}

fn set_balance(
    state: &mut Overlay<impl StateView>,
    holder: &Address,
    symbol: &str,
    units: u64,
) -> Result<(), StateError> {
    if symbol == COIN {
        write_account(state, holder, &Account { balance: units, ..read_account(state, holder)? });
    } else if units == 0 {
        Holding::remove(state, &(*holder, symbol.to_owned()));
    } else {
        Holding(units).write(state, &(*holder, symbol.to_owned()));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ledger::EmptyState;

    #[test]
    fn an_amount_is_written_with_its_decimals() {
        let text = |units, decimals| Token::text_with_decimals(&Amount::new(units, "A"), decimals);
        assert_eq!(text(100, 0), "100 A");
        assert_eq!(text(0, 2), "0 A");
        assert_eq!(text(7, 2), "0.07 A");
        assert_eq!(text(1000, 2), "10 A");
        assert_eq!(text(u64::MAX, 18), "18.446744073709551615 A");
        assert!(text(1, u8::MAX).ends_with("01 A"));
    }

    #[test]
    fn a_failure_has_the_decimals_of_its_token() {
        let mut state = Overlay::new(EmptyState);
        let holder = Address::ed25519([1; 32]);
        let token = Token { name: String::new(), decimals: 2, supply: 150, minter: None };
        execute(&mut state, &holder, &TokenAction::Create { symbol: "GOLD".to_owned(), token }).unwrap();
        let failure = execute(&mut state, &holder, &TokenAction::Burn(Amount::new(200, "GOLD"))).unwrap_err();
        assert_eq!(failure.to_string(), format!("{holder} has 1.5 GOLD, and needs 2 GOLD"));
    }
}

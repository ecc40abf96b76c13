//! Converts the arguments of a wallet command into the action to sign.

use std::{
    fs::File,
    io::{self, Read},
    path::Path,
};

use anyhow::{Context as _, Result, ensure};
use netsplit_builtin::wallet::Written;
use netsplit_core::{
    Action, Hash, MAX_TRANSACTION_BYTES, Operation,
    ledger::{
        Amount, COIN, Call, ContractAction, LockAction, MarketAction, Offer, Token, TokenAction, Value,
    },
};
use netsplit_host::Usage;

use super::{
    User,
    args::{Arguments, CallArgs, Change},
};

impl User<'_> {
    pub(super) async fn action(&self, change: &Change) -> Result<Action> {
        let ledger = &self.ledger;
        Ok(Action::from(match change {
            Change::Send { to, amount } => {
                let (to, amount) = (self.address(to)?, amount.on(ledger).await?);
                let is_contract = ledger.holdings(&to.to_string()).await?.is_contract;
                ensure!(
                    !is_contract,
                    Usage(format!(
                        "{to} is a contract, and would not notice a plain transfer: pay it with \
                         `call --send`"
                    ))
                );
                if amount.symbol == COIN {
                    return Ok(Action::Transfer { to, amount: amount.units });
                }
                Operation::Token(TokenAction::Transfer { to, amount })
            }
            Change::Create { supply, name, decimals, minter } => {
                let Amount { symbol, units } = supply.with_decimals((*decimals).into())?;
                let minter = minter.as_ref().map(|minter| self.address(minter)).transpose()?;
                let token = Token {
                    name: name.as_ref().unwrap_or(&symbol).clone(),
                    decimals: *decimals,
                    supply: units,
                    minter,
                };
                Operation::Token(TokenAction::Create { symbol, token })
            }
            Change::Mint { to, amount } => Operation::Token(TokenAction::Mint {
                to: self.address(to)?,
                amount: amount.on(ledger).await?,
            }),
            Change::Burn { amount } => Operation::Token(TokenAction::Burn(amount.on(ledger).await?)),
            Change::Deploy { file, with } => {
                let (arguments, send) = self.arguments(with).await?;
                Operation::Contract(ContractAction::Deploy { code: code(file)?, arguments, send })
            }
            Change::Call(call) => self.call(call).await?,
            Change::Offer { sells, wants, lasts } => Operation::Market(MarketAction::Offer {
                sells: sells.on(ledger).await?,
                wants: wants.on(ledger).await?,
                expires_ms: ledger.time_after(lasts.0).await?,
            }),
            Change::Buy { offer, amount } => Operation::Market(self.fill(*offer, amount.as_ref()).await?),
            Change::Cancel { offer } => Operation::Market(MarketAction::Cancel(*offer)),
            Change::Refund { lock } => Operation::Lock(LockAction::Refund(*lock)),
        }))
    }

    pub(super) async fn call(&self, call: &CallArgs) -> Result<Operation> {
        let (arguments, send) = self.arguments(&call.with).await?;
        Ok(Operation::Contract(ContractAction::Call(Call {
            contract: self.address(&call.contract)?,
            method: call.method.clone(),
            arguments,
            send,
        })))
    }

    async fn arguments(&self, given: &Arguments) -> Result<(Vec<Value>, Option<Amount>)> {
        let value = |word: &String| match word.strip_prefix('@') {
            Some(account) => Ok(Value::Address(self.address(account)?)),
            None => Ok(word.parse()?),
        };
        let send = match &given.send {
            Some(amount) => Some(amount.on(&self.ledger).await?),
            None => None,
        };
        Ok((given.values.iter().map(value).collect::<Result<_>>()?, send))
    }

    async fn fill(&self, offer: Hash, amount: Option<&Written>) -> Result<MarketAction> {
        let shown = self.ledger.offer(&offer.to_string()).await?;
        let ((sells, wants), left) =
            shown.sells.zip(shown.wants).zip(shown.left).context("the offer has no amounts")?;
        let gets = match amount {
            Some(amount) => amount.on(&self.ledger).await?,
            None => Amount::new(left.units, &left.symbol),
        };
        ensure!(
            gets.symbol == left.symbol && gets.units <= left.units,
            Usage(format!("the offer has {} left", left.text))
        );
        Ok(MarketAction::Fill {
            offer,
            pays: Amount::new(Offer::price(gets.units, (sells.units, wants.units)), &wants.symbol),
            gets,
        })
    }
}

fn code(file: &Path) -> Result<Vec<u8>> {
    let mut code = Vec::new();
    let mut read_from =
        |source: &mut dyn Read| source.take(MAX_TRANSACTION_BYTES as u64).read_to_end(&mut code);
    let is_standard_input = file == Path::new("-");
    let name = if is_standard_input { "standard input".to_owned() } else { file.display().to_string() };
    let read = if is_standard_input {
        read_from(&mut io::stdin())
    } else {
        File::open(file).and_then(|mut file| read_from(&mut file))
    };
    let bytes = read.map_err(|error| Usage(format!("cannot read {name}: {error}")))?;
    ensure!(
        bytes < MAX_TRANSACTION_BYTES,
        Usage(format!("{name} is larger than 120 KiB: build it as a release, with `lto` and `strip`"))
    );
    Ok(code)
}

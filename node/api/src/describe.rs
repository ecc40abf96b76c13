//! Converts the ledger's records and transactions into the messages of the ledger service.

use netsplit_core::ledger::{
    Amount, ContractAction, Event, FUEL_A_COIN, Lock, LockAction, LockState, MarketAction, Offer, Receipt,
    StakeAction, StateView, Token, TokenAction, Value,
};
use netsplit_core::{Action, Hash, Height, Operation, SignedTransaction, encode};
use netsplit_proto::ledger as wire;
use tonic::Result;

use crate::blocks::store_error;

/// Converts ledger values into API messages. It needs the state to look up how many decimals a token has.
pub(crate) struct Describer<V>(pub V);

impl<V: StateView> Describer<V> {
    pub fn amount(&self, amount: Amount) -> Result<wire::Amount> {
        let text = Token::text(&self.0, &amount).map_err(|error| store_error(&error))?;
        Ok(wire::Amount { symbol: amount.symbol, units: amount.units, text })
    }

    pub fn token(&self, (symbol, token): (String, Token)) -> Result<wire::Token> {
        Ok(wire::Token {
            supply: Some(self.amount(Amount::new(token.supply, &symbol))?),
            symbol,
            name: token.name,
            decimals: token.decimals.into(),
            minter: token.minter.map(|minter| minter.to_string()),
        })
    }

    pub fn offer(&self, (id, offer): (Hash, Offer)) -> Result<wire::Offer> {
        let Offer { seller, sells, wants, left, expires_ms } = offer;
        Ok(wire::Offer {
            id: id.to_string(),
            seller: seller.to_string(),
            left: Some(self.amount(Amount::new(left, &sells.symbol))?),
            price: Some(
                self.amount(Amount::new(Offer::price(left, (sells.units, wants.units)), &wants.symbol))?,
            ),
            sells: Some(self.amount(sells)?),
            wants: Some(self.amount(wants)?),
            expires_ms,
        })
    }

    pub fn lock(&self, (id, lock): (Hash, Lock)) -> Result<wire::Lock> {
        let state = match lock.state {
            LockState::Open => "open",
            LockState::Noticed { .. } => "noticed",
            LockState::Claimed { .. } => "claimed",
            LockState::Refunded => "refunded",
        };
        Ok(wire::Lock {
            id: id.to_string(),
            record: encode(&lock),
            from: lock.from.to_string(),
            to: lock.terms.to.to_string(),
            amount: Some(self.amount(lock.terms.amount)?),
            expires_ms: lock.terms.expires_ms,
            state: state.to_owned(),
        })
    }

    pub fn transaction(
        &self,
        signed: &SignedTransaction,
        height: Height,
        done: Option<Receipt>,
    ) -> Result<wire::Transaction> {
        let body = signed.decode_body().map_err(|error| store_error(&error))?;
        // An action that is not an operation is only included in a block if it succeeded, so it gets a
        // default receipt.
        let done =
            done.or((height > 0 && !matches!(body.action, Action::Operation(_))).then(Receipt::default));
        let has_succeeded = done.as_ref().is_some_and(|done| done.failure.is_none());
        Ok(wire::Transaction {
            id: signed.id().to_string(),
            height,
            signer: signed.signer().to_string(),
            nonce: body.nonce,
            fee: body.fee + done.as_ref().map_or(0, |done| done.fuel.div_ceil(FUEL_A_COIN)),
            created: body.creates(&signed.signer()).filter(|_| has_succeeded),
            summary: self.summary(body.action)?,
            receipt: done.map(|done| receipt(done, height)),
        })
    }

    fn summary(&self, action: Action) -> Result<String> {
        Ok(match action {
            Action::Transfer { to, amount } => format!("send {amount} COIN to {to}"),
            Action::Stake { candidate, action } => match action {
                StakeAction::Bond { amount } => format!("bond {amount} COIN with {candidate}"),
                StakeAction::Unbond { amount } => format!("unbond {amount} COIN from {candidate}"),
                StakeAction::Withdraw => format!("withdraw from {candidate}"),
            },
            Action::Operation(operation) => self.operation(*operation)?,
        })
    }

    fn operation(&self, operation: Operation) -> Result<String> {
        let text = |amount| self.amount(amount).map(|amount| amount.text);
        let with = |send: Option<Amount>| {
            send.map_or(Ok(String::new()), |amount| text(amount).map(|text| format!(" with {text}")))
        };
        Ok(match operation {
            Operation::Token(TokenAction::Create { symbol, token }) => {
                let supply = Amount { symbol, units: token.supply };
                format!("create {}", Token::text_with_decimals(&supply, token.decimals))
            }
            Operation::Token(TokenAction::Mint { to, amount }) => format!("mint {} for {to}", text(amount)?),
            Operation::Token(TokenAction::Transfer { to, amount }) => {
                format!("send {} to {to}", text(amount)?)
            }
            Operation::Token(TokenAction::Burn(amount)) => format!("burn {}", text(amount)?),
            Operation::Market(MarketAction::Offer { sells, wants, .. }) => {
                format!("offer {} for {}", text(sells)?, text(wants)?)
            }
            Operation::Market(MarketAction::Fill { gets, pays, .. }) => {
                format!("buy {} for {}", text(gets)?, text(pays)?)
            }
            Operation::Market(MarketAction::Cancel(offer)) => format!("cancel offer {offer}"),
            Operation::Lock(LockAction::Lock(terms)) => {
                format!("lock {} for {}", text(terms.amount)?, terms.to)
            }
            Operation::Lock(LockAction::Claim { lock, .. }) => format!("claim lock {lock}"),
            Operation::Lock(LockAction::Refund(lock)) => format!("refund lock {lock}"),
            Operation::Contract(ContractAction::Deploy { code, arguments, send }) => {
                format!("deploy {} bytes, init({}){}", code.len(), values(&arguments).join(", "), with(send)?)
            }
            Operation::Contract(ContractAction::Call(call)) => format!(
                "call {}({}) of {}{}",
                call.method.escape_debug(),
                values(&call.arguments).join(", "),
                call.contract,
                with(call.send)?
            ),
        })
    }
}

fn values(values: &[Value]) -> Vec<String> {
    values.iter().map(Value::to_string).collect()
}

pub(crate) fn receipt(receipt: Receipt, height: Height) -> wire::Receipt {
    wire::Receipt {
        failure: receipt.failure,
        fuel: receipt.fuel,
        returned: receipt.returned.map(|value| value.to_string()),
        events: receipt.events.iter().map(|one| event(one, height)).collect(),
    }
}

pub(crate) fn event(event: &Event, height: Height) -> wire::Event {
    wire::Event {
        height,
        contract: event.contract.to_string(),
        name: event.name.escape_debug().to_string(),
        values: values(&event.values),
    }
}

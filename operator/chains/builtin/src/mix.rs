//! Generates the contract calls and trades of a mixed load.
//!
//! One account, the host, sets these up: it deploys a counter contract, creates a token and offers that token
//! for sale. The host's nonce shows how far the setup has progressed. Afterwards no call or trade fails,
//! unless a user changes the state that they rely on.

use netsplit_core::ledger::{
    Amount, COIN, Call, Contract, ContractAction, MAX_FUEL, MarketAction, Token, TokenAction, Value,
    created_by,
};
use netsplit_core::{Address, Operation, SecretKey};
use netsplit_plan::TestnetPlan;
use netsplit_spec::{Load, Mix, TransactionKind};

use super::keys::{Purpose, derive};

const COUNTER: &[u8] = include_bytes!("../../../../contracts/wasm/counter.wasm");
/// The fuel limit of a call. A call burns about 84,000 units. The first call in a block burns about 518,000,
/// because it pays for compiling the code.
const CALL_FUEL: u64 = 600_000;
const SYMBOL: &str = "LOADTEST";
const OFFERED: u64 = 1 << 40;
/// The nonce at which the host makes its first offer.
const FIRST_OFFER: u64 = 2;
/// Trades fill only this many of the cheapest offers.
const TRADED: u64 = 10;

pub(super) struct Mixed {
    pub host: SecretKey,
    address: Address,
    mix: Mix,
    offers: u64,
}

impl Mixed {
    pub fn of_plan(plan: &TestnetPlan) -> Option<Self> {
        let (load, host) = (plan.load?, derive(plan.seed, Purpose::LoadAccount, "host"));
        Some(Self {
            address: host.public(),
            host,
            mix: load.mix?,
            offers: load.offers.unwrap_or(Load::DEFAULT_OFFERS).into(),
        })
    }

    /// Returns the host's setup operation for this nonce and its fuel limit, or `None` after the last one.
    pub fn preparation(&self, nonce: u64) -> Option<(Operation, u64)> {
        let token =
            || Token { name: "Traded by the load".to_owned(), decimals: 0, supply: u64::MAX, minter: None };
        Some(match nonce {
            0 => (
                Operation::Contract(ContractAction::Deploy {
                    code: COUNTER.to_vec(),
                    arguments: vec![Value::Number(0)],
                    send: None,
                }),
                MAX_FUEL,
            ),
            1 => (Operation::Token(TokenAction::Create { symbol: SYMBOL.to_owned(), token: token() }), 0),
            _ if nonce >= FIRST_OFFER + self.offers => return None,
            // The price of a unit is the nonce.
            _ => (
                Operation::Market(MarketAction::Offer {
                    sells: Amount::new(OFFERED, SYMBOL),
                    wants: Amount::new(OFFERED * nonce, COIN),
                    expires_ms: u64::MAX,
                }),
                0,
            ),
        })
    }

    /// Chooses the kind of a transaction. Unless it is a transfer, this also returns its operation and fuel
    /// limit.
    pub fn draw(&self, signer: &Address, nonce: u64) -> (&'static str, Option<(Operation, u64)>) {
        let random = created_by(signer, nonce).short();
        let kind = self.mix.kind_of(random);
        let operation = match kind {
            TransactionKind::Calls => {
                let call = Call {
                    contract: Contract::address(&self.address, 0),
                    method: "add".to_owned(),
                    arguments: vec![Value::Number(1)],
                    send: None,
                };
                Some((Operation::Contract(ContractAction::Call(call)), CALL_FUEL))
            }
            TransactionKind::Trades => {
                let price = FIRST_OFFER + (random >> 40) % self.offers.min(TRADED);
                let fill = MarketAction::Fill {
                    offer: created_by(&self.address, price),
                    gets: Amount::new(1, SYMBOL),
                    pays: Amount::new(price, COIN),
                };
                Some((Operation::Market(fill), 0))
            }
            // Validation refuses the kinds that this chain lacks.
            _ => None,
        };
        (kind.as_str(), operation)
    }
}

//! Calls and trades in a load. One account, the host, deploys a counter, creates a token and offers it. Its nonce says
//! how far that is. No call or trade fails afterwards, unless a user changes what they use.

use netsplit_core::ledger::{
    Amount, COIN, Call, Contract, ContractAction, MAX_FUEL, MarketAction, Token, TokenAction, Value,
    created_by,
};
use netsplit_core::{Address, Operation, SecretKey};
use netsplit_plan::TestnetPlan;
use netsplit_spec::{Load, Mix};

use super::keys::{Purpose, derive};

const COUNTER: &[u8] = include_bytes!("../../../../contracts/wasm/counter.wasm");
/// A call burns some 84,000, and the first of a block, which pays for compiling the code, some 518,000.
const CALL_FUEL: u64 = 600_000;
const SYMBOL: &str = "LOADTEST";
const OFFERED: u64 = 1 << 40;
/// The host's nonce.
const FIRST_OFFER: u64 = 2;
/// Buyers take from so many offers, the cheapest.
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

    /// The host's operation with this nonce, and its fuel.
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

    /// The kind of a transaction, and its operation and fuel unless it is a transfer.
    pub fn draw(&self, signer: &Address, nonce: u64) -> (&'static str, Option<(Operation, u64)>) {
        let (random, [transfers, calls, trades]) = (created_by(signer, nonce).short(), self.mix.weights());
        let lot = random % (transfers + calls + trades);
        if lot < transfers {
            (Mix::KINDS[0], None)
        } else if lot < transfers + calls {
            let call = Call {
                contract: Contract::address(&self.address, 0),
                method: "add".to_owned(),
                arguments: vec![Value::Number(1)],
                send: None,
            };
            (Mix::KINDS[1], Some((Operation::Contract(ContractAction::Call(call)), CALL_FUEL)))
        } else {
            let price = FIRST_OFFER + (random >> 40) % self.offers.min(TRADED);
            let fill = MarketAction::Fill {
                offer: created_by(&self.address, price),
                gets: Amount::new(1, SYMBOL),
                pays: Amount::new(price, COIN),
            };
            (Mix::KINDS[2], Some((Operation::Market(fill), 0)))
        }
    }
}

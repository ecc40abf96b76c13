//! Reads the state of a chain.

use netsplit_core::ledger::{COIN, Lock};
use netsplit_core::{Address, Hash, Operation, decode, encode};
use netsplit_proto::ledger::{self as wire, ledger_client::LedgerClient};
use netsplit_proto::node::{Account, GetAccountRequest, node_client::NodeClient};
use serde::Serialize;
use tonic::transport::Channel;

use crate::wallet::error::optional;
use crate::wallet::{Error, Ledger, Result};

/// The output of `netsplit wallet show --json`. The JSON keys are stable: add new ones, but never rename one.
#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename_all = "camelCase")]
pub enum Found {
    Block(wire::Block),
    Transaction(wire::Transaction),
    Account {
        #[serde(flatten)]
        holdings: wire::Holdings,
        events: Vec<wire::Event>,
    },
    Token(wire::Token),
    Offer(wire::Offer),
    Lock(wire::Lock),
}

/// The charge to a transaction's signer before its operation runs, which is the fee plus the price of all of
/// `fuel`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Payment {
    pub fee: u64,
    pub fuel: u64,
}

fn client(node: Channel) -> LedgerClient<Channel> {
    LedgerClient::new(node).max_decoding_message_size(64 << 20)
}

fn by(key: &str) -> wire::Key {
    wire::Key { key: key.to_owned() }
}

impl Ledger {
    pub async fn holdings(&self, key: &str) -> Result<wire::Holdings> {
        self.ask(|node| async { client(node).get_holdings(by(key)).await }).await
    }

    /// Returns an account as of the newest final block.
    pub(super) async fn account(&self, address: &Address) -> Result<Account> {
        let request = GetAccountRequest { address: address.to_string() };
        self.ask(|node| async { NodeClient::new(node).get_account(request).await }).await
    }

    /// Returns the account's transactions that the node knows of and that are not final.
    pub(super) async fn waiting(&self, address: &str) -> Result<Vec<wire::Transaction>> {
        Ok(self.ask(|node| async { client(node).list_waiting(by(address)).await }).await?.transactions)
    }

    pub async fn token(&self, key: &str) -> Result<wire::Token> {
        self.ask(|node| async { client(node).get_token(by(key)).await }).await
    }

    pub async fn offer(&self, key: &str) -> Result<wire::Offer> {
        self.ask(|node| async { client(node).get_offer(by(key)).await }).await
    }

    pub async fn lock(&self, key: &str) -> Result<wire::Lock> {
        self.ask(|node| async { client(node).get_lock(by(key)).await }).await
    }

    /// Returns a lock as it is stored in the chain's state.
    pub async fn lock_record(&self, id: &Hash) -> Result<Lock> {
        decode("lock", &self.lock(&id.to_string()).await?.record).map_err(|_| self.malformed())
    }

    /// Returns all locks, including those that have ended.
    pub(super) async fn locks(&self) -> Result<Vec<wire::Lock>> {
        let mut all: Vec<wire::Lock> = Vec::new();
        loop {
            let after = by(all.last().map_or("", |last| &last.id));
            let page = self.ask(|node| async { client(node).list_locks(after).await }).await?.locks;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    pub async fn transaction(&self, key: &str) -> Result<wire::Transaction> {
        self.ask(|node| async { client(node).describe_transaction(by(key)).await }).await
    }

    pub async fn tokens(&self) -> Result<wire::Tokens> {
        let mut all = wire::Tokens::default();
        loop {
            let after = by(all.tokens.last().map_or("", |last| &last.symbol));
            let page = self.ask(|node| async { client(node).list_tokens(after).await }).await?.tokens;
            if page.is_empty() {
                return Ok(all);
            }
            all.tokens.extend(page);
        }
    }

    pub async fn offers(&self) -> Result<wire::Offers> {
        let mut all = wire::Offers::default();
        loop {
            let after = by(all.offers.last().map_or("", |last| &last.id));
            let page = self.ask(|node| async { client(node).list_offers(after).await }).await?.offers;
            if page.is_empty() {
                return Ok(all);
            }
            all.offers.extend(page);
        }
    }

    /// Simulates an operation as if it were free. Returns [`Error::Refused`] if the operation would fail.
    pub async fn try_out(&self, signer: &Address, operation: &Operation) -> Result<wire::Receipt> {
        self.try_paying(signer, operation, None).await
    }

    pub(super) async fn try_paying(
        &self,
        signer: &Address,
        operation: &Operation,
        payment: Option<Payment>,
    ) -> Result<wire::Receipt> {
        let request = wire::TryOutRequest {
            signer: signer.to_string(),
            operation: encode(operation),
            fee: payment.map_or(0, |paid| paid.fee),
            fuel: payment.map(|paid| paid.fuel),
        };
        let receipt = self.ask(|node| async { client(node).try_out(request).await }).await?;
        receipt.failure.clone().map_or(Ok(receipt), |why| Err(Error::Refused(why)))
    }

    /// Looks up a height, an id, an address or a token symbol.
    pub async fn find(&self, key: &str) -> Result<Found> {
        if key.parse::<Hash>().is_ok() {
            if let Some(found) = optional(self.transaction(key).await)? {
                return Ok(Found::Transaction(found));
            }
            if let Some(found) = optional(self.offer(key).await)? {
                return Ok(Found::Offer(found));
            }
            optional(self.lock(key).await)?.map(Found::Lock).ok_or_else(|| {
                Error::NotFound(format!("{} has no transaction, open offer or lock {key}", self.node()))
            })
        } else if key.parse::<u64>().is_ok() {
            self.ask(|node| async { client(node).describe_block(by(key)).await }).await.map(Found::Block)
        } else if key.starts_with("ns1") {
            let request = wire::ListEventsRequest { contract: key.to_owned(), before_height: 0 };
            let events = self.ask(|node| async { client(node).list_events(request).await }).await?.events;
            Ok(Found::Account { holdings: self.holdings(key).await?, events })
        } else if key.eq_ignore_ascii_case(COIN) {
            // The ledger has no record of it, and so no supply.
            let name = "the chain's own coin, for fees and stakes".to_owned();
            Ok(Found::Token(wire::Token { symbol: COIN.to_owned(), name, ..wire::Token::default() }))
        } else {
            optional(self.token(&key.to_uppercase()).await)?
                .map(Found::Token)
                .ok_or_else(|| Error::NotFound(format!("`{key}` is not a height, id, account or token")))
        }
    }
}

//! A transaction from its trial to its final block. Once a node may have it, only the same bytes are sent again, until
//! it is proven that they can never become final.

mod fuel;
mod gateway;
#[cfg(test)]
mod tests;

use std::time::Duration;

use netsplit_core::{Action, Height, SecretKey, SignedTransaction, TransactionBody};
use netsplit_proto::ledger::Transaction;
use netsplit_proto::node::RefusalCode;
use tokio::time::{Instant, sleep, timeout};

use self::fuel::Limits;
use self::gateway::Gateway;
use crate::wallet::{Error, Ledger, Result};

const FEE: u64 = 1;
const POLL: Duration = Duration::from_millis(50);
/// The node may have died or been cut off with it.
const SEND_AGAIN: Duration = Duration::from_secs(1);
const NONCES_TRIED: u64 = 1000;

/// Takes a line for the user while a command works.
pub type Tell<'a> = &'a dyn Fn(&str);

/// An account that signs and sends.
#[derive(Clone, Debug)]
pub struct Sender {
    pub key: SecretKey,
    /// How long to wait for the final block.
    pub patience: Duration,
    /// The nonce to use. `None` takes the account's next one, and a later one if another transaction is quicker.
    pub nonce: Option<u64>,
    /// The limit of fuel. `None` tries an operation first, and refuses it if it would fail.
    pub fuel: Option<u64>,
}

/// A transaction that a node may have.
struct Sent {
    signed: SignedTransaction,
    nonce: u64,
    /// This block was final before it was signed.
    after: Height,
}

impl Sender {
    /// One that takes the next nonce, and the fuel that a trial shows.
    pub fn new(key: SecretKey, patience: Duration) -> Self {
        Self { key, patience, nonce: None, fuel: None }
    }

    /// Returns when it is final, which includes that it has failed in its block. `tell` gets its id, and that of what
    /// it creates, before any node does.
    pub async fn send(
        &self,
        ledger: &Ledger,
        action: impl Into<Action>,
        tell: Tell<'_>,
    ) -> Result<Transaction> {
        self.send_through(ledger, &action.into(), tell).await
    }

    async fn send_through(
        &self,
        chain: &impl Gateway,
        action: &Action,
        tell: Tell<'_>,
    ) -> Result<Transaction> {
        let began = Instant::now();
        loop {
            let sent = self.hand_over(chain, action, tell).await?;
            match timeout(self.patience.saturating_sub(began.elapsed()), sent.follow(chain)).await {
                Ok(Err(replaced @ Error::Replaced { .. })) if self.nonce.is_none() => {
                    tell(&replaced.to_string());
                }
                Ok(ended) => return ended,
                Err(_) => return Err(Error::NotFinal(sent.signed.id())),
            }
        }
    }

    async fn hand_over(&self, chain: &impl Gateway, action: &Action, tell: Tell<'_>) -> Result<Sent> {
        let signer = self.key.public();
        let after = chain.status().await?.final_height;
        let holdings = chain.holdings_of(&signer).await?;
        let coins = holdings.balances.first().map_or(0, |coins| coins.units);
        let limits = match self.fuel {
            Some(fuel) => Limits::exactly(fuel),
            None => Limits::by_trial(chain, &signer, action, coins).await?,
        };
        let mut body = TransactionBody {
            chain_id: chain.chain_id(),
            nonce: self.nonce.unwrap_or(holdings.next_nonce),
            fee: FEE,
            gas_limit: limits.wanted,
            action: action.clone(),
        };
        loop {
            let signed = SignedTransaction::sign(&body, &self.key);
            let creates = body.creates(&signer).map(|id| format!(", which creates {id}")).unwrap_or_default();
            tell(&format!("sending transaction {}{creates}", signed.id()));
            let refused = match chain.submit(&signed).await {
                Ok(Some(refused)) => refused,
                Ok(None) | Err(Error::Unreachable { .. }) => {
                    return Ok(Sent { signed, nonce: body.nonce, after });
                }
                Err(error) => return Err(error),
            };
            match refused.code() {
                RefusalCode::Duplicate | RefusalCode::StaleNonce
                    if self.nonce.is_none() && body.nonce < holdings.next_nonce + NONCES_TRIED =>
                {
                    body.nonce = chain.holdings_of(&signer).await?.next_nonce.max(body.nonce + 1);
                }
                // Other transactions of the account wait, and hold a part of its coins.
                RefusalCode::InsufficientFunds if body.gas_limit > limits.least => {
                    body.gas_limit = limits.least;
                }
                _ => return Err(Error::Refused(refused.message)),
            }
            tell(&format!("it was not taken: {}", refused.message));
        }
    }
}

impl Sent {
    /// Waits through any outage.
    async fn follow(&self, chain: &impl Gateway) -> Result<Transaction> {
        let mut last_sent = Instant::now();
        loop {
            sleep(POLL).await;
            match self.look(chain, &mut last_sent).await {
                Ok(Some(transaction)) => return Ok(transaction),
                Ok(None) | Err(Error::Unreachable { .. } | Error::Behind { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn look(&self, chain: &impl Gateway, last_sent: &mut Instant) -> Result<Option<Transaction>> {
        if last_sent.elapsed() >= SEND_AGAIN {
            chain.choose_again().await?;
            // A refusal now says nothing: mostly the node has it.
            chain.submit(&self.signed).await?;
            *last_sent = Instant::now();
        }
        if chain.final_nonce(&self.signed.signer()).await? <= self.nonce {
            return Ok(None);
        }
        let id = self.signed.id();
        if let Some(found) = chain.look_up(&id).await? {
            return Ok(found.receipt.is_some().then_some(found));
        }
        // Only a node that has every block since the signing proves that none of them holds it.
        let status = chain.status().await?;
        if status.first_height <= self.after.max(1) && status.joined_height <= self.after {
            Err(Error::Replaced { id, nonce: self.nonce })
        } else {
            Err(Error::Untraceable { node: status.name, id, nonce: self.nonce })
        }
    }
}

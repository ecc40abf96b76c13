//! Sends a transaction and follows it from its trial run to its final block.
//!
//! Once a node may have received the transaction, only the same bytes are sent again, until it is proven that
//! they can never become final.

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
/// The interval at which a transaction is sent again, since the node that received it may have died or been
/// cut off.
const SEND_AGAIN: Duration = Duration::from_secs(1);
const NONCES_TRIED: u64 = 1000;

/// A callback that receives progress messages for the user while a command runs.
pub type Tell<'a> = &'a dyn Fn(&str);

/// An account that signs and sends transactions.
#[derive(Clone, Debug)]
pub struct Sender {
    pub key: SecretKey,
    /// How long to wait for the final block.
    pub patience: Duration,
    /// The nonce to use. With `None`, the sender uses the account's next nonce, and moves on to a later one
    /// if another transaction takes it first.
    pub nonce: Option<u64>,
    /// The fuel limit. With `None`, the sender simulates the operation first, and refuses it if it would
    /// fail.
    pub fuel: Option<u64>,
}

/// A transaction that a node may have received.
struct Sent {
    signed: SignedTransaction,
    nonce: u64,
    /// The height of a block that was final before the transaction was signed.
    after: Height,
}

impl Sender {
    /// Creates a sender that uses the account's next nonce, and chooses the fuel limit by a trial run.
    pub fn new(key: SecretKey, patience: Duration) -> Self {
        Self { key, patience, nonce: None, fuel: None }
    }

    /// Sends a transaction and returns once it is final, even if it failed in its block.
    ///
    /// The transaction's id, and the id of anything that it creates, are passed to `tell` before any node
    /// receives the transaction.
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
            let sent = self.sign_and_submit(chain, action, tell).await?;
            match timeout(self.patience.saturating_sub(began.elapsed()), sent.follow(chain)).await {
                Ok(Err(replaced @ Error::Replaced { .. })) if self.nonce.is_none() => {
                    tell(&replaced.to_string());
                }
                Ok(ended) => return ended,
                Err(_) => return Err(Error::NotFinal(sent.signed.id())),
            }
        }
    }

    async fn sign_and_submit(&self, chain: &impl Gateway, action: &Action, tell: Tell<'_>) -> Result<Sent> {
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
            let creates = body.creates(&signer).map_or_default(|id| format!(", which creates {id}"));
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
                // The account's other pending transactions have reserved some of its coins.
                RefusalCode::InsufficientFunds if body.gas_limit > limits.least => {
                    body.gas_limit = limits.least;
                }
                _ => return Err(Error::Refused(refused.message)),
            }
            tell(&format!("the node refused it: {}", refused.message));
        }
    }
}

impl Sent {
    /// Waits until the transaction is final, however long the nodes are unreachable.
    async fn follow(&self, chain: &impl Gateway) -> Result<Transaction> {
        let mut last_sent = Instant::now();
        loop {
            sleep(POLL).await;
            match self.poll(chain, &mut last_sent).await {
                Ok(Some(transaction)) => return Ok(transaction),
                Ok(None) | Err(Error::Unreachable { .. } | Error::Behind { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn poll(&self, chain: &impl Gateway, last_sent: &mut Instant) -> Result<Option<Transaction>> {
        if last_sent.elapsed() >= SEND_AGAIN {
            chain.choose_again().await?;
            // Ignore a refusal here, which usually means that the node already has the transaction.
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
        // Only a node that has every block since the signing can prove that none of them contains the
        // transaction.
        let status = chain.status().await?;
        if status.first_height <= self.after.max(1) && status.joined_height <= self.after {
            Err(Error::Replaced { id, nonce: self.nonce })
        } else {
            Err(Error::Untraceable { node: status.name, id, nonce: self.nonce })
        }
    }
}

//! A transaction from its trial to its final block. Once a node may have it, only the same bytes are sent again.

use std::time::Duration;

use netsplit_core::{Action, SecretKey, SignedTransaction, TransactionBody};
use netsplit_proto::ledger::Transaction;
use netsplit_proto::node::submit_result::Outcome;
use netsplit_proto::node::{
    GetAccountRequest, RefusalCode, Refused, SubmitTransactionsRequest, node_client::NodeClient,
};
use tokio::time::{Instant, sleep, timeout};

use crate::wallet::error::optional;
use crate::wallet::{Error, Ledger, Result};

const FEE: u64 = 1;
const POLL: Duration = Duration::from_millis(50);
/// The node may have died or been cut off with it.
const SEND_AGAIN: Duration = Duration::from_secs(1);
const NONCES_TRIED: u64 = 64;

#[derive(Debug)]
pub struct Sender {
    pub key: SecretKey,
    pub patience: Duration,
    /// The next free one without it.
    pub nonce: Option<u64>,
    /// Without it an operation is tried first: it is refused if it would fail, and gets twice the fuel that it burnt.
    pub fuel: Option<u64>,
}

impl Sender {
    pub fn new(key: SecretKey, patience: Duration) -> Self {
        Self { key, patience, nonce: None, fuel: None }
    }

    /// Returns when it is final, which includes that it has failed in its block.
    pub async fn send(&self, ledger: &Ledger, action: impl Into<Action>) -> Result<Transaction> {
        let (action, address) = (action.into(), self.key.public());
        // So that two equal commands at once are two transactions. Only burnt fuel is paid.
        let spare = rand::random_range(0..1000);
        let gas_limit = match (self.fuel, &action) {
            (Some(fuel), _) => fuel,
            (None, Action::Operation(operation)) => {
                2 * ledger.try_out(&address, operation).await?.fuel + spare
            }
            (None, _) => spare,
        };
        let first = self.nonce.unwrap_or(ledger.holdings(&address.to_string()).await?.next_nonce);
        let mut body =
            TransactionBody { chain_id: ledger.chain_id, nonce: first, fee: FEE, gas_limit, action };
        loop {
            let signed = SignedTransaction::sign(&body, &self.key);
            let refused = match ledger.submit(&signed).await {
                Ok(Some(refused)) => refused,
                Ok(None) | Err(Error::Unreachable { .. }) => {
                    return timeout(self.patience, ledger.follow(&signed, body.nonce))
                        .await
                        .map_err(|_| Error::NotFinal(signed.id()))?;
                }
                Err(error) => return Err(error),
            };
            let is_taken = matches!(refused.code(), RefusalCode::Duplicate | RefusalCode::StaleNonce);
            Error::unless(
                is_taken && self.nonce.is_none() && body.nonce < first + NONCES_TRIED,
                &refused.message,
            )?;
            body.nonce += 1;
        }
    }
}

impl Ledger {
    async fn submit(&self, signed: &SignedTransaction) -> Result<Option<Refused>> {
        let request = SubmitTransactionsRequest { transactions: vec![signed.to_bytes()] };
        let mut answer =
            self.ask(|node| async { NodeClient::new(node).submit_transactions(request).await }).await?;
        match answer.results.pop().and_then(|result| result.outcome).ok_or_else(|| self.malformed())? {
            Outcome::Accepted(_) => Ok(None),
            Outcome::Refused(refused) => Ok(Some(refused)),
        }
    }

    async fn follow(&self, signed: &SignedTransaction, nonce: u64) -> Result<Transaction> {
        let mut sent = Instant::now();
        loop {
            sleep(POLL).await;
            match self.look(signed, nonce, &mut sent).await {
                Ok(Some(transaction)) => return Ok(transaction),
                Ok(None) | Err(Error::Unreachable { .. } | Error::Behind { .. }) => {}
                Err(error) => return Err(error),
            }
        }
    }

    async fn look(
        &self,
        signed: &SignedTransaction,
        nonce: u64,
        sent: &mut Instant,
    ) -> Result<Option<Transaction>> {
        if sent.elapsed() >= SEND_AGAIN {
            self.choose_node().await?;
            // A refusal now says nothing: mostly the node has it.
            self.submit(signed).await?;
            *sent = Instant::now();
        }
        let request = GetAccountRequest { address: signed.signer().to_string() };
        if self.ask(|node| async { NodeClient::new(node).get_account(request).await }).await?.nonce <= nonce {
            return Ok(None);
        }
        let found = optional(self.transaction(&signed.id().to_string()).await)?;
        let found =
            found.ok_or_else(|| Error::Replaced { node: self.node().to_owned(), id: signed.id(), nonce })?;
        Ok(found.receipt.is_some().then_some(found))
    }
}

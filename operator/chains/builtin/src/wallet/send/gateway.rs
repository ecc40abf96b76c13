//! The calls that a sender needs from a chain.

use netsplit_core::{Address, Hash, Operation, SignedTransaction};
use netsplit_proto::ledger::{Holdings, Receipt, Transaction};
use netsplit_proto::node::submit_result::Outcome;
use netsplit_proto::node::{Refused, Status, SubmitTransactionsRequest, node_client::NodeClient};

use crate::wallet::error::optional;
use crate::wallet::read::Payment;
use crate::wallet::{Ledger, Result};

/// A connection to a chain. All calls go to the same node until [`Gateway::choose_again`] is called.
pub(super) trait Gateway {
    fn chain_id(&self) -> Hash;

    async fn choose_again(&self) -> Result<()>;

    async fn status(&self) -> Result<Status>;

    async fn holdings_of(&self, account: &Address) -> Result<Holdings>;

    /// Returns the account's next nonce as of the newest final block.
    async fn final_nonce(&self, account: &Address) -> Result<u64>;

    /// Simulates an operation. Returns [`crate::wallet::Error::Refused`] if it would fail.
    async fn trial(
        &self,
        signer: &Address,
        operation: &Operation,
        payment: Option<Payment>,
    ) -> Result<Receipt>;

    /// Submits a transaction. Returns the refusal, or `None` if the node accepted it.
    async fn submit(&self, signed: &SignedTransaction) -> Result<Option<Refused>>;

    /// Looks for a transaction in the mempool and in the final blocks that the node still stores.
    async fn look_up(&self, id: &Hash) -> Result<Option<Transaction>>;
}

impl Gateway for Ledger {
    fn chain_id(&self) -> Hash {
        self.chain_id
    }

    async fn choose_again(&self) -> Result<()> {
        self.choose_node().await.map(drop)
    }

    async fn status(&self) -> Result<Status> {
        self.current_status().await
    }

    async fn holdings_of(&self, account: &Address) -> Result<Holdings> {
        self.holdings(&account.to_string()).await
    }

    async fn final_nonce(&self, account: &Address) -> Result<u64> {
        Ok(self.account(account).await?.nonce)
    }

    async fn trial(
        &self,
        signer: &Address,
        operation: &Operation,
        payment: Option<Payment>,
    ) -> Result<Receipt> {
        self.try_paying(signer, operation, payment).await
    }

    async fn submit(&self, signed: &SignedTransaction) -> Result<Option<Refused>> {
        let request = SubmitTransactionsRequest { transactions: vec![signed.to_bytes()] };
        let mut answer =
            self.ask(|node| async { NodeClient::new(node).submit_transactions(request).await }).await?;
        match answer.results.pop().and_then(|result| result.outcome).ok_or_else(|| self.malformed())? {
            Outcome::Accepted(_) => Ok(None),
            Outcome::Refused(refused) => Ok(Some(refused)),
        }
    }

    async fn look_up(&self, id: &Hash) -> Result<Option<Transaction>> {
        optional(self.transaction(&id.to_string()).await)
    }
}

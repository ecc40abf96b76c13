//! What a sender needs of a chain.

use netsplit_core::{Address, Hash, Operation, SignedTransaction};
use netsplit_proto::ledger::{Holdings, Receipt, Transaction};
use netsplit_proto::node::submit_result::Outcome;
use netsplit_proto::node::{Refused, Status, SubmitTransactionsRequest, node_client::NodeClient};

use crate::wallet::error::optional;
use crate::wallet::read::Payment;
use crate::wallet::{Ledger, Result};

/// All calls go to one node, until [`Gateway::choose_again`].
pub(super) trait Gateway {
    fn chain_id(&self) -> Hash;

    async fn choose_again(&self) -> Result<()>;

    async fn status(&self) -> Result<Status>;

    async fn holdings_of(&self, account: &Address) -> Result<Holdings>;

    /// The account's next nonce as of the final block.
    async fn final_nonce(&self, account: &Address) -> Result<u64>;

    /// An operation that fails is [`crate::wallet::Error::Refused`].
    async fn trial(
        &self,
        signer: &Address,
        operation: &Operation,
        payment: Option<Payment>,
    ) -> Result<Receipt>;

    /// `None` if the node has taken it.
    async fn submit(&self, signed: &SignedTransaction) -> Result<Option<Refused>>;

    /// In the mempool, or in a final block that the node has kept.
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

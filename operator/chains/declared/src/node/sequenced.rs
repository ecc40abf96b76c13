//! Lets the signed load use a node, whichever format the Chain's `transfers` have.

use async_trait::async_trait;
use minijinja::Value;
use netsplit_chain_api::{
    ClientError, Sender as _, SignedTransfer,
    load::{AccountState, Admission, SequencedNode},
};

use super::{Node, SEND_LIMIT, START_POLL, With, cosmos, ethereum};
use crate::{language::Expression, transfers::Wallet};

impl Node {
    fn wallet(&self) -> &Wallet {
        self.chain.wallet().expect("only a chain with `transfers` has a signed load")
    }
}

#[async_trait]
impl SequencedNode for Node {
    fn name(&self) -> &str {
        Self::name(self)
    }

    async fn until_started(&self) {
        self.until_prepared().await;
        // An EVM chain has its accounts from the genesis on, and may make no block without a transaction.
        let needs_block = matches!(self.wallet(), Wallet::Cosmos(_));
        while !self.heights().await.is_ok_and(|heights| heights.last_final > 0 || !needs_block) {
            tokio::time::sleep(START_POLL).await;
        }
        // The load itself meets the same error, and reports it.
        if let Wallet::Cosmos(wallet) = self.wallet()
            && let Err(error) = cosmos::find_fee(self, wallet).await
        {
            tracing::debug!(%error, "cannot find a fee");
        }
    }

    fn accepts_gaps(&self) -> bool {
        matches!(self.wallet(), Wallet::Ethereum(_))
    }

    async fn account(&self, account: usize) -> Result<AccountState, ClientError> {
        match self.wallet() {
            Wallet::Cosmos(wallet) => cosmos::account(self, wallet, account).await,
            Wallet::Ethereum(wallet) => ethereum::account(self, wallet, account).await,
        }
    }

    fn sign(&self, account: usize, state: AccountState) -> SignedTransfer {
        self.wallet().sign(account, state)
    }

    fn note_accepted(&self, account: usize, state: AccountState) {
        self.wallet().note_accepted(self.index, account, state);
    }

    async fn submit(&self, transfer: &SignedTransfer) -> Result<Admission, ClientError> {
        match self.wallet() {
            Wallet::Cosmos(wallet) => cosmos::submit(self, wallet, &transfer.bytes).await,
            Wallet::Ethereum(wallet) => ethereum::submit(self, wallet, transfer).await,
        }
    }
}

/// Evaluates the expression that sends a transaction.
pub(super) async fn broadcast<T>(
    node: &Node,
    expression: &Expression,
    transaction: &[u8],
    convert: fn(&Value) -> Result<T, &'static str>,
) -> Result<T, ClientError> {
    let own = [("transaction", node.wallet().encode(transaction).into())];
    match node.read(expression, With { own: &own, limit: SEND_LIMIT, ..With::default() }, convert).await {
        Ok((answer, _)) => Ok(answer),
        // Leave out the request, whose transaction would make each error look like a new kind.
        Err(ClientError::Refused { node, call, message }) => {
            Err(ClientError::Refused { node, call, message: message.answer.into() })
        }
        Err(error) => Err(error),
    }
}

//! The funded accounts of a testnet and the transfers between them.

use std::fmt;

use netsplit_core::{Action, Hash, SecretKey, SignedTransaction, TransactionBody};
use netsplit_plan::TestnetPlan;

use super::keys::{Purpose, derive};
use super::mix::Mixed;
use netsplit_chain_api::load::{SignedTransfer, Wallet, account_count};
use netsplit_chain_api::{ClientError, Id, RefusalKind, Submission, Submitter};

/// The initial balance of each account. A billion transfers of [`AMOUNT`] plus [`FEE`] use 0.2% of it, and
/// the total of a million accounts still fits into the ledger.
pub(super) const BALANCE: u64 = 1_000_000_000_000;
const AMOUNT: u64 = 1;
const FEE: u64 = 1;
/// A load with more accounts than this, and more accounts than nodes, leaves the last account to the user.
const FEW_ACCOUNTS: usize = 10;
const HOST_FUNDS: u64 = 1_000_000;
const PREPARED_AT_ONCE: u64 = 800;

/// The load's accounts and their keys.
pub(super) struct LoadWallet {
    chain_id: Hash,
    keys: Vec<SecretKey>,
    addresses: Vec<String>,
    /// The number of accounts that send transfers. They are the first entries of `keys`.
    senders: usize,
    mixed: Option<Mixed>,
}

impl LoadWallet {
    /// Derives the keys. Call [`for_chain`](Self::for_chain) to set the chain for which they sign.
    pub fn of_plan(plan: &TestnetPlan) -> Self {
        let keys: Vec<_> = (0..account_count(plan))
            .map(|number| derive(plan.seed, Purpose::LoadAccount, &number.to_string()))
            .collect();
        let addresses = keys.iter().map(|key| key.public().to_string()).collect();
        let senders = keys.len() - usize::from(keys.len() > FEW_ACCOUNTS.max(plan.nodes.len()));
        Self { chain_id: Hash::ZERO, keys, addresses, senders, mixed: Mixed::of_plan(plan) }
    }

    pub fn for_chain(self, chain_id: Hash) -> Self {
        Self { chain_id, ..self }
    }

    pub fn keys(&self) -> &[SecretKey] {
        &self.keys
    }

    fn sign(
        &self,
        key: &SecretKey,
        nonce: u64,
        (action, gas_limit): (impl Into<Action>, u64),
    ) -> SignedTransaction {
        SignedTransaction::sign(
            &TransactionBody { chain_id: self.chain_id, nonce, fee: FEE, gas_limit, action: action.into() },
            key,
        )
    }

    /// Returns the recipient of a transfer. An account pays each of the others in turn, or itself if it is
    /// the only one.
    fn payee(&self, account: usize, nonce: u64) -> usize {
        let others = (self.senders as u64 - 1).max(1);
        let step = 1 + nonce % others;
        (account + step as usize) % self.senders
    }
}

impl fmt::Debug for LoadWallet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LoadWallet({} accounts of {})", self.keys.len(), self.chain_id)
    }
}

#[async_trait::async_trait]
impl Wallet for LoadWallet {
    fn accounts(&self) -> usize {
        self.senders
    }

    fn address(&self, account: usize) -> &str {
        &self.addresses[account]
    }

    fn transfer(&self, account: usize, nonce: u64) -> SignedTransfer {
        let key = &self.keys[account];
        let (kind, operation) = self.mixed.as_ref().map(|mixed| mixed.draw(&key.public(), nonce)).unzip();
        let transaction = match operation.flatten() {
            Some(operation) => self.sign(key, nonce, operation),
            None => self.sign(
                key,
                nonce,
                (Action::Transfer { to: self.keys[self.payee(account, nonce)].public(), amount: AMOUNT }, 0),
            ),
        };
        SignedTransfer { id: Id(*transaction.id().as_bytes()), bytes: transaction.to_bytes(), kind }
    }

    async fn prepare(&self, node: &dyn Submitter) -> Result<bool, ClientError> {
        let Some(mixed) = &self.mixed else { return Ok(true) };
        let next = node.next_nonce(&mixed.host.public().to_string()).await?;
        let sign = |nonce| Some(self.sign(&mixed.host, nonce, mixed.preparation(nonce)?).to_bytes());
        let missing: Vec<_> = (next..next + PREPARED_AT_ONCE).map_while(sign).collect();
        if missing.is_empty() {
            return Ok(true);
        }
        if matches!(node.submit(missing).await?.first(), Some(Submission::Refused(refusal)) if refusal.kind == RefusalKind::Funds)
        {
            let funds = Action::Transfer { to: mixed.host.public(), amount: HOST_FUNDS };
            let nonce = node.next_nonce(self.address(0)).await?;
            node.submit(vec![self.sign(&self.keys[0], nonce, (funds, 0)).to_bytes()]).await?;
        }
        Ok(false)
    }

    fn is_checked(&self) -> bool {
        true
    }
}

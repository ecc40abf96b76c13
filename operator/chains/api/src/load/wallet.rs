//! The accounts that load is sent from.

use bytes::Bytes;
use netsplit_plan::TestnetPlan;
use netsplit_spec::Load;

use super::Submitter;
use crate::client::{ClientError, Id};

/// Funded accounts with their keys. Signing takes some ten microseconds of processor time and is called from
/// threads that may block.
#[async_trait::async_trait]
pub trait Wallet: Send + Sync {
    /// A step towards what its transactions need on the chain; true once that is final.
    async fn prepare(&self, _node: &dyn Submitter) -> Result<bool, ClientError> {
        Ok(true)
    }

    /// How many accounts there are, numbered from 0.
    fn accounts(&self) -> usize;

    /// The address of an account, in the form of the chain's API.
    fn address(&self, account: usize) -> &str;

    /// The transfer of that account with that nonce. Always the same bytes, so that sending it again after a
    /// lost answer can at most be refused as a duplicate.
    fn transfer(&self, account: usize, nonce: u64) -> SignedTransfer;

    /// Whether the chain checks a signature on each transfer: figures with and without checks cannot be
    /// compared.
    fn is_checked(&self) -> bool;
}

/// How many accounts a testnet has for load, whether its spec has a load or a user starts one later.
pub fn account_count(plan: &TestnetPlan) -> usize {
    plan.load.map_or(Load::DEFAULT_ACCOUNTS, |load| load.accounts) as usize
}

/// A transaction that is ready to be submitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedTransfer {
    /// Its ID in a block.
    pub id: Id,
    /// The encoded transaction.
    pub bytes: Bytes,
    /// In a mix.
    pub kind: Option<&'static str>,
}

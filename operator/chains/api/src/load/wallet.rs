//! The accounts that load is sent from.

use bytes::Bytes;
use netsplit_plan::TestnetPlan;
use netsplit_spec::Load;

use super::Submitter;
use crate::client::{ClientError, Id};

/// Funded accounts with their keys. Signing takes on the order of ten microseconds of processor time, and is
/// called from threads that may block.
#[async_trait::async_trait]
pub trait Wallet: Send + Sync {
    /// Takes one step towards setting up what the wallet's transactions need on the chain. Returns true once
    /// that setup is final.
    async fn prepare(&self, _node: &dyn Submitter) -> Result<bool, ClientError> {
        Ok(true)
    }

    /// Returns the number of accounts, which are numbered from 0.
    fn accounts(&self) -> usize;

    /// Returns the address of an account, in the format of the chain's API.
    fn address(&self, account: usize) -> &str;

    /// Returns the transfer of this account with this nonce. The bytes are always the same, so a transfer
    /// that is sent again after a lost answer is at worst refused as a duplicate.
    fn transfer(&self, account: usize, nonce: u64) -> SignedTransfer;

    /// Returns whether the chain checks a signature on each transfer. Measurements with and without such
    /// checks are not comparable.
    fn is_checked(&self) -> bool;
}

/// Returns the number of load accounts in a testnet. They exist even if the spec has no load, because a user
/// may start one later.
pub fn account_count(plan: &TestnetPlan) -> usize {
    plan.load.map_or(Load::DEFAULT_ACCOUNTS, |load| load.accounts) as usize
}

/// A transaction that is ready to be submitted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SignedTransfer {
    /// The id that the transaction has in a block.
    pub id: Id,
    /// The encoded transaction.
    pub bytes: Bytes,
    /// The kind of the transaction, if the load is a mix.
    pub kind: Option<&'static str>,
}

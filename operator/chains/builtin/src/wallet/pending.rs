//! Lists an account's unfinished operations, whose ids an interrupted command may not have printed.

use netsplit_core::Address;
use netsplit_proto::ledger::{Lock, Offer, Transaction};
use serde::Serialize;

use crate::wallet::{Ledger, Result};

/// The output of `netsplit wallet locks --json`. The JSON keys are stable: add new ones, but never rename
/// one.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Pending {
    /// The locks from or to the account that have not ended.
    pub locks: Vec<Lock>,
    pub offers: Vec<Offer>,
    /// The account's transactions that are in the node's mempool, or in mined blocks that are not final.
    pub transactions: Vec<Transaction>,
}

impl Ledger {
    /// Returns whether the node knows of a transaction that has the account's next nonce and is not final
    /// yet.
    pub(super) async fn is_busy(&self, account: &Address) -> Result<bool> {
        let next_nonce = self.holdings(&account.to_string()).await?.next_nonce;
        Ok(self.account(account).await?.nonce < next_nonce)
    }

    /// Returns the account's open locks and offers, and its transactions that are not final yet.
    pub async fn pending(&self, account: &Address) -> Result<Pending> {
        let address = account.to_string();
        // Query in the order of a transaction's life cycle, so that one that advances in the meantime is
        // still found.
        let transactions = self.waiting(&address).await?;
        let mut locks = self.locks().await?;
        locks.retain(|lock| {
            (lock.from == address || lock.to == address) && matches!(&*lock.state, "open" | "noticed")
        });
        let mut offers = self.offers().await?.offers;
        offers.retain(|offer| offer.seller == address);
        Ok(Pending { locks, offers, transactions })
    }
}

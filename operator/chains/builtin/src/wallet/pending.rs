//! What an account has on its way: the ids that a stopped command may not have shown.

use netsplit_core::Address;
use netsplit_proto::ledger::{Lock, Offer, Transaction};
use serde::Serialize;

use crate::wallet::{Ledger, Result};

/// The keys are those of `netsplit wallet locks --json`: add, never rename.
#[derive(Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Pending {
    /// Those from or for the account that have not ended.
    pub locks: Vec<Lock>,
    pub offers: Vec<Offer>,
    /// Those in the node's mempool, and in mined blocks that are not final.
    pub transactions: Vec<Transaction>,
}

impl Ledger {
    /// Whether the node knows of a transaction of the account that is next in line, and not final.
    pub(super) async fn is_busy(&self, account: &Address) -> Result<bool> {
        let next_nonce = self.holdings(&account.to_string()).await?.next_nonce;
        Ok(self.account(account).await?.nonce < next_nonce)
    }

    /// What is locked or offered, or is sent and not final.
    pub async fn pending(&self, account: &Address) -> Result<Pending> {
        let address = account.to_string();
        // In the order of a transaction's life, so that one that moves on meanwhile is still found.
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

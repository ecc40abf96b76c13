//! Writes into the key-value store. An account is a key and its nonce the value, so the store has the next
//! nonce.

use bytes::Bytes;
use netsplit_plan::TestnetPlan;
use sha2::{Digest as _, Sha256};

use netsplit_chains::Id;
use netsplit_chains::load::{SignedTransfer, Wallet, account_count};

#[derive(Debug)]
pub(super) struct KeyValueWallet {
    addresses: Vec<String>,
}

impl KeyValueWallet {
    pub fn of_plan(plan: &TestnetPlan) -> Self {
        Self { addresses: (0..account_count(plan)).map(|number| format!("account-{number}")).collect() }
    }
}

impl Wallet for KeyValueWallet {
    fn accounts(&self) -> usize {
        self.addresses.len()
    }

    fn address(&self, account: usize) -> &str {
        &self.addresses[account]
    }

    fn transfer(&self, account: usize, nonce: u64) -> SignedTransfer {
        let bytes = Bytes::from(format!("{}={nonce}", self.addresses[account]));
        SignedTransfer { id: id(&bytes), bytes, kind: None }
    }

    fn is_checked(&self) -> bool {
        false
    }
}

/// The ID of a transaction in a block.
pub(super) fn id(transaction: &[u8]) -> Id {
    Id(Sha256::digest(transaction).into())
}

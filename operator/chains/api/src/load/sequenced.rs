//! A node that executes the sequences of an account only in order.

use async_trait::async_trait;

use super::{Refusal, RefusalKind, SignedTransfer};
use crate::client::ClientError;

/// One node, together with the keys of the load's accounts. Sequences must stay far below `u64::MAX`.
#[async_trait]
pub trait SequencedNode: Send + Sync {
    fn name(&self) -> &str;

    /// Waits until the node has a block from which it can read accounts.
    async fn until_started(&self) {}

    /// Returns whether the node accepts a transfer although it lacks an earlier one of the account.
    fn accepts_gaps(&self) -> bool {
        false
    }

    /// Reads an account as of the node's newest final block. A node that accepts gaps instead gives the first
    /// sequence that is in neither its blocks nor its mempool.
    async fn account(&self, account: usize) -> Result<AccountState, ClientError>;

    /// Signs the transfer of an account that is in this state. The bytes are always the same.
    fn sign(&self, account: usize, state: AccountState) -> SignedTransfer;

    /// Announces that the node has accepted the transfer that [`Self::sign`] gives for these arguments.
    fn note_accepted(&self, _account: usize, _state: AccountState) {}

    /// Submits a transfer. After any error except [`ClientError::Refused`], the node may have accepted it.
    async fn submit(&self, transfer: &SignedTransfer) -> Result<Admission, ClientError>;
}

/// What a signature needs to know about an account.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AccountState {
    /// The number that the chain has given to the account, or 0 if it has no such numbers.
    pub number: u64,
    /// The sequence of the account's next transaction.
    pub sequence: u64,
}

/// A node's answer to a transfer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Admission {
    Accepted,
    /// The node cannot check signatures yet. The transfer stays pending with its age, and is sent again.
    NotReady,
    Refused {
        refusal: Refusal,
        /// The sequence that the node would accept instead, if it names one.
        expected: Option<u64>,
    },
}

impl Admission {
    /// If the node now has a transfer with this sequence, returns the next sequence that may be free.
    pub fn next_after(&self, sequence: u64) -> Option<u64> {
        match self {
            Self::Accepted | Self::Refused { refusal: Refusal { kind: RefusalKind::Duplicate, .. }, .. } => {
                Some(sequence + 1)
            }
            Self::NotReady => None,
            Self::Refused { expected, .. } => expected.filter(|expected| *expected > sequence),
        }
    }
}

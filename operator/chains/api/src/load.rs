//! What a chain provides for a load: its transactions, and the nodes that receive them. `netsplit-load` sends them.

mod sequenced;
mod submit;
mod wallet;

use std::sync::Arc;

use async_trait::async_trait;

pub use sequenced::{AccountState, Admission, SequencedNode};
pub use submit::{Refusal, RefusalKind, Submission, Submitter};
pub use wallet::{SignedTransfer, Wallet, account_count};

use crate::client::{ChainClient, ClientError, Id};

/// The source of a load's transactions, and the nodes that receive them.
#[derive(Clone)]
pub enum LoadSource {
    /// The wallet signs transfers, which may be sent again.
    Signed { wallet: Arc<dyn Wallet>, nodes: Vec<Arc<dyn Submitter>> },
    /// The nodes create the transactions themselves, on request.
    Sent {
        senders: Vec<Arc<dyn Sender>>,
        /// The nodes whose blocks are searched for the transactions.
        followed: Vec<Arc<dyn ChainClient>>,
        accounts: usize,
        /// See [`Wallet::is_checked`].
        is_checked: bool,
    },
    /// netsplit signs transfers for nodes that accept those of an account only one by one, and in order.
    Sequenced {
        nodes: Vec<Arc<dyn SequencedNode>>,
        /// The nodes whose blocks are searched for the transfers.
        followed: Vec<Arc<dyn ChainClient>>,
        accounts: usize,
    },
}

impl LoadSource {
    /// Returns the number of nodes that receive transactions.
    pub fn lanes(&self) -> usize {
        match self {
            Self::Signed { nodes, .. } => nodes.len(),
            Self::Sent { senders, .. } => senders.len(),
            Self::Sequenced { nodes, .. } => nodes.len(),
        }
    }

    pub fn accounts(&self) -> usize {
        match self {
            Self::Signed { wallet, .. } => wallet.accounts(),
            Self::Sent { accounts, .. } | Self::Sequenced { accounts, .. } => *accounts,
        }
    }

    /// See [`Wallet::is_checked`].
    pub fn is_checked(&self) -> bool {
        match self {
            Self::Signed { wallet, .. } => wallet.is_checked(),
            Self::Sent { is_checked, .. } => *is_checked,
            Self::Sequenced { .. } => true,
        }
    }
}

impl std::fmt::Debug for LoadSource {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LoadSource").finish_non_exhaustive()
    }
}

/// A node that creates a transaction on request.
#[async_trait]
pub trait Sender: Send + Sync {
    fn node_name(&self) -> &str;

    /// Waits until the node has the blocks that set up a new chain, which may fund its transactions.
    async fn until_prepared(&self) {}

    /// Returns whether a transaction is final as soon as [`Self::send`] has returned its id.
    fn is_answer_final(&self) -> bool {
        false
    }

    /// Creates a transaction and returns the id that it will have in a block. The transaction may have been
    /// created even if this returns an error.
    async fn send(&self, account: usize) -> Result<Id, ClientError>;
}

//! Optional features that only some chains have.

use std::{collections::BTreeMap, fmt, net::IpAddr, sync::Arc, time::SystemTime};

use async_trait::async_trait;
use futures::future::BoxFuture;
use netsplit_plan::{
    TestnetPlan,
    experiment::{Downloaded, Guesses},
};
use netsplit_spec::Download;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{ClientError, LoadSource};

/// The optional features of one testnet. None of them does anything until it is called.
#[derive(Clone, Default)]
pub struct Extras {
    pub load: Option<LoadSource>,
    pub hooks: Option<Arc<dyn LifecycleHooks>>,
    pub joining: Option<Arc<dyn crate::Joining>>,
    pub background: Vec<crate::Background>,
    pub spies: Option<Arc<dyn Spies>>,
    pub sharing: Option<Arc<dyn Sharing>>,
    pub explorer: Option<Arc<dyn Explorer>>,
}

impl fmt::Debug for Extras {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Extras").finish_non_exhaustive()
    }
}

/// Makes the calls that a chain needs in order to run, such as those that produce blocks on demand.
#[async_trait]
pub trait LifecycleHooks: Send + Sync {
    /// Runs the hooks for as long as the future is polled. `processes` has an entry for each node, and
    /// `is_new` is true if the chain has no block yet.
    fn run(
        self: Arc<Self>,
        processes: watch::Receiver<Vec<Option<Process>>>,
        is_new: bool,
    ) -> BoxFuture<'static, ()>;

    /// Checks that a node reports its height, which is all that it has to do before the genesis time.
    async fn probe(&self, node: usize) -> Result<(), ClientError>;

    /// Announces that a fault between these pairs of nodes is over. Each pair has the lower index first.
    /// Returns the number of pairs that will be connected again.
    fn healed(&self, pairs: &[(usize, usize)]) -> usize;

    /// Returns the errors of the calls that have failed recently.
    fn complaints(&self) -> Vec<Complaint>;

    /// Returns the latest error of each hook that keeps failing although it is retried, by the name of the
    /// hook and the index of the node.
    fn persistent_failures(&self) -> BTreeMap<(&'static str, usize), Complaint>;

    /// Returns the latest unusable answer to an expression of the load. The load counts such answers itself, so
    /// they do not invalidate a run.
    fn load_complaint(&self) -> Option<Complaint>;
}

/// Waits until the genesis time, if the testnet has one.
pub async fn until_genesis(plan: &TestnetPlan) {
    while let Some(left) = plan.genesis.as_ref().and_then(|genesis| genesis.remaining(unix_ms())) {
        tokio::time::sleep(left).await;
    }
}

fn unix_ms() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64
}

/// Identifies a node's running process. A later process of the same node has a different value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub address: IpAddr,
    pub restarts: u32,
}

/// The error of a failed call to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// The time of the failure, in Unix milliseconds.
    pub at_ms: u64,
    pub text: String,
    /// Whether the node's answer was unusable. Observations that rely on such answers prove nothing.
    pub is_unusable: bool,
    /// See [`ClientError::is_connection_refused`].
    pub is_connection_refused: bool,
    /// Whether the error is [`ClientError::NoFirstBlock`].
    pub lacks_first_block: bool,
}

impl Complaint {
    pub fn of(error: &ClientError) -> Self {
        Self {
            at_ms: unix_ms(),
            text: error.with_causes(),
            is_unusable: error.is_unusable(),
            is_connection_refused: error.is_connection_refused(),
            lacks_first_block: matches!(error, ClientError::NoFirstBlock { .. }),
        }
    }
}

/// The spies of a testnet, which are nodes that guess to which node each transfer of the load was submitted.
#[async_trait]
pub trait Spies: Send + Sync {
    /// Scores the spies' guesses for as long as the future is polled.
    async fn follow(self: Arc<Self>);

    fn guesses(&self) -> Guesses;
}

/// The nodes of a testnet that share files.
#[async_trait]
pub trait Sharing: Send + Sync {
    /// Returns the files of the node with this index. The list is empty if the node does not share files.
    async fn files_of(&self, node: usize) -> Result<Vec<SharedFile>, ClientError>;

    /// Adds a file to one node and lets the other nodes fetch it. Returns `None` if `cancel` completes first.
    /// The file is removed in either case.
    ///
    /// The download continues after its time limit, and from then on reports [`Downloaded::Late`] through
    /// `overdue`.
    async fn download(
        &self,
        wanted: Download,
        overdue: &(dyn Fn(Downloaded) + Sync),
        cancel: BoxFuture<'_, ()>,
    ) -> Option<Downloaded>;
}

/// A shared file, as one node reports it. The JSON keys are stable: add new ones, but never rename one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SharedFile {
    pub id: String,
    pub name: String,
    /// The size in bytes, or `None` until the node has found the file.
    pub size: Option<u64>,
    /// The number of bytes that the node has verified and stored.
    pub bytes: u64,
    pub is_whole: bool,
    /// Whether the node has the file only to relay it to another node.
    pub is_carried: bool,
    /// The number of neighbours that have at least one piece of the file.
    pub peers: u32,
    pub bytes_per_second: u64,
    /// One digit for each 64th of the file, from 0 if the node has none of that part to 9 if it has all of
    /// it.
    pub parts: String,
    /// The reason why the download is waiting.
    pub problem: Option<String>,
}

/// Looks up a block, a transaction or an account for the live page.
#[async_trait]
pub trait Explorer: Send + Sync {
    /// Looks up `key` on `node` and returns the result as JSON. `node` is `None` if no node is available.
    async fn find(&self, node: Option<&str>, key: &str) -> Result<String, NotShown>;
}

/// Why an explorer has no answer.
#[derive(Debug, thiserror::Error)]
pub enum NotShown {
    #[error("{0}")]
    NotFound(String),
    #[error("{0}")]
    Failed(String),
}

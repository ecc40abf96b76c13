//! What only some chains have.

use std::{fmt, net::IpAddr, sync::Arc, time::SystemTime};

use async_trait::async_trait;
use futures::future::BoxFuture;
use netsplit_plan::experiment::{Downloaded, Guesses};
use netsplit_spec::Download;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::{ClientError, LoadSource};

/// Of one testnet. None of it acts before it is called.
#[derive(Clone, Default)]
pub struct Extras {
    pub load: Option<LoadSource>,
    pub hooks: Option<Arc<dyn LifecycleHooks>>,
    pub spies: Option<Arc<dyn Spies>>,
    pub sharing: Option<Arc<dyn Sharing>>,
    pub explorer: Option<Arc<dyn Explorer>>,
}

impl fmt::Debug for Extras {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Extras").finish_non_exhaustive()
    }
}

/// Makes the calls without which a chain does not run, such as those for blocks on demand.
#[async_trait]
pub trait LifecycleHooks: Send + Sync {
    /// Runs the hooks for as long as the future is polled. `processes` has an entry for each node, and
    /// `is_new` is true if the chain has no block yet.
    async fn run(self: Arc<Self>, processes: watch::Receiver<Vec<Option<Process>>>, is_new: bool);

    /// Returns the errors of the calls that have failed recently.
    fn complaints(&self) -> Vec<Complaint>;
}

/// A node's running process. A later one differs from it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Process {
    pub address: IpAddr,
    pub restarts: u32,
}

/// A call that has failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Complaint {
    /// Unix milliseconds.
    pub at_ms: u64,
    pub text: String,
    /// Nothing that is observed with such answers proves anything.
    pub is_unusable: bool,
}

impl Complaint {
    pub fn of(error: &ClientError) -> Self {
        Self {
            at_ms: SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64,
            text: error.with_causes(),
            is_unusable: matches!(error, ClientError::Unusable { .. }),
        }
    }
}

/// Nodes that guess where the load's transfers were handed in.
#[async_trait]
pub trait Spies: Send + Sync {
    /// Scores their guesses for as long as it is polled.
    async fn follow(self: Arc<Self>);

    fn guesses(&self) -> Guesses;
}

/// Nodes that share files.
#[async_trait]
pub trait Sharing: Send + Sync {
    /// What the node with this index holds; nothing if it shares none.
    async fn files_of(&self, node: usize) -> Result<Vec<SharedFile>, ClientError>;

    /// One node gets a file, and the others fetch it. `None` if `cancel` has ended it; the file is removed
    /// either way. It goes on after its limit, and then reports [`Downloaded::Overdue`] through `overdue`.
    async fn download(
        &self,
        wanted: Download,
        overdue: &(dyn Fn(Downloaded) + Sync),
        cancel: BoxFuture<'_, ()>,
    ) -> Option<Downloaded>;
}

/// A file at one node. Keys are stable: add, never rename.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct SharedFile {
    pub id: String,
    pub name: String,
    /// Absent until the file is found.
    pub size: Option<u64>,
    /// Verified and stored.
    pub bytes: u64,
    pub is_whole: bool,
    /// The node has it only on its way to another one.
    pub is_carried: bool,
    /// Neighbours with any piece of it.
    pub peers: u32,
    pub bytes_per_second: u64,
    /// For each 64th of it a digit: 0 if nothing is here, 9 if all.
    pub parts: String,
    /// Why the download waits.
    pub problem: Option<String>,
}

/// Looks up what the live page shows of a block, a transaction or an account.
#[async_trait]
pub trait Explorer: Send + Sync {
    /// As JSON; `node` is asked, if one can be.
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

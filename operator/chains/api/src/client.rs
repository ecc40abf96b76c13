//! A client of one running node, with the calls that the observer and the load generator need from any chain.

use std::collections::BTreeMap;
use std::fmt;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use netsplit_plan::experiment::{Accusation, BlockResults, MissingBlocks, Replaced};
use tokio::io::{AsyncRead, AsyncWrite};

/// A byte stream to a node.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Opens a new connection to one port of one node. The backend provides it, because the node may be in a
/// network that this process cannot reach directly.
pub type Connector = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Box<dyn Io>>> + Send + Sync>;

/// Returns the [`Connector`] for any port of any node of a testnet, given the node's name.
pub type Network = Arc<dyn Fn(&str, u16) -> Connector + Send + Sync>;

/// A stream of blocks in ascending order of height, without gaps. It ends after the first error. If the node
/// replaces a block, that height may appear a second time.
///
/// On a chain that loses recent blocks, a stream with states that is opened again first repeats the newest known
/// block that the node still has. If the node has replaced the blocks above it, the stream continues there.
pub type BlockStream = BoxStream<'static, Result<BlockSeen, ClientError>>;

/// A stream of the heights of final blocks, in order. Like a [`BlockStream`], it ends after the first error.
pub type HeightStream = BoxStream<'static, Result<u64, ClientError>>;

/// A client of one node. Calls are independent of each other and may run concurrently. Each call has its own
/// deadline, so a node that hangs causes an error instead of blocking the caller.
#[async_trait]
pub trait ChainClient: Send + Sync {
    /// Returns the name of the node.
    fn node(&self) -> &str;

    /// Returns the status that the node reports.
    async fn status(&self) -> Result<NodeState, ClientError>;

    /// Returns whether the node answers a request at all, even with an error. It waits much longer than other calls, so
    /// that a slow node is not mistaken for one that hangs.
    async fn answers(&self) -> bool {
        !matches!(self.status().await, Err(ClientError::Unreachable { .. }))
    }

    /// Returns the voting power of the node with this index, if this node can report that of others.
    async fn power_of(&self, _peer: usize) -> Result<Option<u64>, ClientError> {
        Ok(None)
    }

    /// Streams the final blocks. Reconnecting is up to the caller, which knows the last height that it
    /// received.
    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError>;

    /// Streams only the heights of the blocks that become final from now on, which may be cheaper than
    /// [`Self::blocks`].
    async fn final_heights(&self) -> Result<HeightStream, ClientError> {
        let query = BlocksQuery { from: StartAt::Next, transaction_ids: false, state_roots: false };
        Ok(self.blocks(query).await?.map_ok(|block| block.height).boxed())
    }

    /// Reads the final blocks up to height `up_to` again, and compares them with what a stream delivered earlier.
    ///
    /// Data that the node has pruned does not count as a difference, and states are compared only if
    /// `with_states` is true. A chain does not need this search if each block id is known to cover all
    /// earlier blocks.
    async fn reread(&self, _up_to: u64, _with_states: bool) -> Result<Reread, ClientError> {
        Ok(Reread::default())
    }

    /// Reads which transactions of a final block have failed. Returns `None` if the block has no
    /// transactions, or if the chain reports no results.
    async fn block_results(&self, _height: u64) -> Result<Option<BlockResults>, ClientError> {
        Ok(None)
    }

    /// Reads the indexes of the failed transactions in a final block, in ascending order.
    async fn failed_transactions(&self, _height: u64) -> Result<Vec<u32>, ClientError> {
        Ok(Vec::new())
    }
}

/// The result of [`ChainClient::reread`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Reread {
    /// The lowest block in which a field differs.
    pub replaced: Option<Replaced>,
    pub missing: Option<MissingBlocks>,
}

/// A 32-byte hash that identifies a block or a transaction.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub [u8; 32]);

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // This runs for each block of each node, and formatting single bytes is several times slower.
        self.0.as_chunks::<8>().0.iter().try_for_each(|word| write!(f, "{:016x}", u64::from_be_bytes(*word)))
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Id({self})")
    }
}

/// Selects the blocks and the optional fields of a [`BlockStream`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlocksQuery {
    pub from: StartAt,
    /// Whether to fill in [`BlockSeen::transaction_ids`].
    pub transaction_ids: bool,
    /// Whether to fill in [`BlockSeen::state_root`] and [`BlockSeen::accusations`], which only a verdict needs.
    pub state_roots: bool,
}

/// The first block of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// The block at this height, which is at least 1.
    Height(u64),
    /// The next block that becomes final.
    Next,
}

/// A final block, as one node reports it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BlockSeen {
    pub height: u64,
    pub id: Id,
    /// The block's timestamp, in Unix milliseconds.
    pub time_ms: u64,
    /// The time at which this node saw the block become final, in Unix milliseconds by the node's clock. It
    /// is `None` if the node does not know or has forgotten.
    pub final_at_ms: Option<u64>,
    /// For a node that is polled, how long the block may have been final before it was noticed. This counts
    /// from when the last poll that did not show the block was sent.
    pub poll_lag_ms: u64,
    /// The state after this block as this node computed it, in the chain's own notation. It is `None` if it
    /// was not reported or not requested.
    pub state_root: Option<Arc<str>>,
    /// The number of transactions in the block.
    pub transactions: u32,
    /// The ids of the block's transactions. The list is empty unless the query requested it.
    pub transaction_ids: Vec<Id>,
    /// The indexes in `transaction_ids` of the transactions that failed, in ascending order.
    pub failed: Vec<u32>,
    /// The block's evidence of misbehaviour, with at most one entry for each node and one that fits no node.
    pub accusations: Vec<Accusation>,
}

/// The status that a node reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeState {
    pub name: String,
    /// The name by which the node's peers know it. See [`identity`](crate::Launch::identity).
    pub identity: String,
    /// The version of the node's software.
    pub version: String,
    /// The versions of the sidecars that report one, by name.
    pub sidecar_versions: BTreeMap<String, String>,
    /// How long ago the versions were read, if a process may have been replaced since without notice.
    pub versions_age_ms: u64,
    /// The height that consensus is working on.
    pub height: u64,
    /// The height of the newest final block, or 0 if there is none yet.
    pub final_height: u64,
    pub final_id: Option<Id>,
    /// Whether the node is behind its peers.
    pub catching_up: bool,
    pub peers: Vec<PeerState>,
    /// The number of transactions that are waiting for a block.
    pub mempool: Option<u64>,
    /// The time of the node's clock in Unix milliseconds, or `None` if the node does not report it.
    pub time_ms: Option<u64>,
    /// The height to which the node has skipped, or 0 if it has not skipped any block.
    pub joined_height: u64,
    /// The value of a Chain's `lowestHeight`, once the node has a final block.
    pub lowest_height: Option<u64>,
    /// The [`identity`](Self::identity) of each connected peer that this node dialled.
    pub dialled: Vec<String>,
    /// The number of attack actions that a Byzantine node has performed so far.
    pub attack_acts: u64,
    pub consensus: ConsensusState,
}

/// A node's view of consensus. Fields that its chain does not report are empty.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsensusState {
    /// The height that `validators` are deciding, which is also the height of the first entry of `proposers`.
    pub height: u64,
    /// The address and the voting power of each validator.
    pub validators: Vec<(String, u64)>,
    /// The value of a Chain's `votingPower`, or the reason why it has none.
    pub own_power: Option<Result<u64, String>>,
    /// The proposers of `height` and of the following heights, as indexes into `validators`.
    pub proposers: Vec<u32>,
    /// The blocks above the final one, from all branches.
    pub unfinal: Vec<MinedBlock>,
    pub tip: Option<Id>,
    /// The number of hashes that the node has computed since its process started.
    pub hashes: u64,
    /// The processor time that the node has used since its process started, in milliseconds.
    pub cpu_ms: u64,
}

/// A block that is not final yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MinedBlock {
    pub height: u64,
    pub id: Id,
    pub parent: Id,
    /// The [`NodeState::identity`] of the node that mined the block.
    pub miner: String,
    pub transactions: u32,
}

/// A neighbour of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerState {
    pub name: String,
    pub connected: bool,
    /// The reason why the last connection attempt failed. It is empty if no attempt has failed.
    pub last_error: String,
}

/// The error with which a node has answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ErrorAnswer {
    /// The request, if the name of the call does not identify it.
    pub request: Option<String>,
    pub answer: String,
}

impl From<String> for ErrorAnswer {
    fn from(answer: String) -> Self {
        Self { request: None, answer }
    }
}

impl fmt::Display for ErrorAnswer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.request {
            Some(request) => write!(f, "`{request}` was answered with {}", self.answer),
            None => f.write_str(&self.answer),
        }
    }
}

/// Why a call to a node failed.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The connection could not be opened or was lost, or the node did not answer in time.
    #[error("node `{node}` cannot be reached for {call}")]
    Unreachable {
        node: String,
        call: &'static str,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The node answered with an error.
    #[error("node `{node}` refused {call}: {message}")]
    Refused { node: String, call: &'static str, message: ErrorAnswer },
    /// The requested blocks are no longer kept.
    #[error("node `{node}` no longer stores block {height}: {message}")]
    Pruned { node: String, height: u64, message: String },
    /// An expression of a declared chain cannot use the answer.
    #[error("the answer of node `{node}` cannot be used for {call}: {what}")]
    Unusable { node: String, call: &'static str, what: String },
    /// A node of a declared chain shows later blocks, but not block 1.
    #[error(
        "the answer of node `{node}` cannot be used for {call}: the node has no block 1, although it has later ones. \
         netsplit reads a chain from height 1: let the genesis begin there, or subtract the offset in the Chain's \
         `height` and add it in `block` ({cause})"
    )]
    NoFirstBlock { node: String, call: &'static str, cause: String },
    /// The answer breaks the API's own rules.
    #[error("node `{node}` gave a malformed answer to {call}: {what}")]
    Malformed { node: String, call: &'static str, what: String },
}

impl ClientError {
    /// Returns the name of the call that failed. For a declared chain, this is the name of the Chain's field.
    pub fn call(&self) -> &'static str {
        match self {
            Self::Unreachable { call, .. }
            | Self::Refused { call, .. }
            | Self::Unusable { call, .. }
            | Self::NoFirstBlock { call, .. }
            | Self::Malformed { call, .. } => call,
            Self::Pruned { .. } => "block",
        }
    }

    /// Returns whether the node has answered, but a declared chain cannot be read from that answer.
    pub fn is_unusable(&self) -> bool {
        matches!(self, Self::Unusable { .. } | Self::NoFirstBlock { .. })
    }

    /// Returns the error and its causes as one line.
    pub fn with_causes(&self) -> String {
        netsplit_host::error_chain(self)
    }

    /// Returns whether one of the causes is a refused connection, which means that nothing listens on the
    /// node's port. The client of the built-in chain keeps only the text of a cause, so it never reports one.
    pub fn is_connection_refused(&self) -> bool {
        let causes = std::iter::successors(std::error::Error::source(self), |cause| cause.source());
        causes
            .filter_map(|cause| cause.downcast_ref::<io::Error>())
            .any(|cause| cause.kind() == io::ErrorKind::ConnectionRefused)
    }

    /// Creates a [`ClientError::Unreachable`].
    pub fn unreachable(
        node: &str,
        call: &'static str,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::Unreachable { node: node.to_owned(), call, source: source.into() }
    }
}

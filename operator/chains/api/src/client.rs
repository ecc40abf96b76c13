//! A client of one running node: what the observer and the load need of any chain.

use std::fmt;
use std::io;
use std::sync::Arc;

use async_trait::async_trait;
use futures::future::BoxFuture;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _};
use netsplit_plan::experiment::Replaced;
use tokio::io::{AsyncRead, AsyncWrite};

/// A byte stream to a node.
pub trait Io: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Io for T {}

/// Makes a new connection to one port of one node. A backend provides it, since the node may live in a
/// network that this process cannot reach.
pub type Connector = Arc<dyn Fn() -> BoxFuture<'static, io::Result<Box<dyn Io>>> + Send + Sync>;

/// The way to any port of any node of a testnet, by the node's name.
pub type Network = Arc<dyn Fn(&str, u16) -> Connector + Send + Sync>;

/// Blocks in ascending height without gaps; it ends after the first error. A block that the node has
/// replaced may come a second time.
pub type BlockStream = BoxStream<'static, Result<BlockSeen, ClientError>>;

/// The heights of final blocks, in order. It ends as a [`BlockStream`] does.
pub type HeightStream = BoxStream<'static, Result<u64, ClientError>>;

/// One node. Calls are independent of each other and may run at the same time; each has a deadline of its
/// own, so that a node that hangs is an error and not a wait.
#[async_trait]
pub trait ChainClient: Send + Sync {
    /// Name of the node.
    fn node(&self) -> &str;

    /// The status that the node reports.
    async fn status(&self) -> Result<NodeState, ClientError>;

    /// Follows the final blocks. The caller reconnects: it knows the last height that it has.
    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError>;

    /// Follows only the heights of the blocks that become final from now on, which may cost less.
    async fn final_heights(&self) -> Result<HeightStream, ClientError> {
        let query = BlocksQuery { from: StartAt::Next, transaction_ids: false, state_roots: false };
        Ok(self.blocks(query).await?.map_ok(|block| block.height).boxed())
    }

    /// Reads the final blocks up to this height again, and finds the lowest with a field that is not what a stream
    /// has shown. Data that the node has pruned is no difference, and states are compared only `with_states`.
    /// A chain whose ids are known to cover all blocks before them needs no such search.
    async fn replaced_block(&self, _up_to: u64, _with_states: bool) -> Result<Option<Replaced>, ClientError> {
        Ok(None)
    }
}

/// A 32-byte hash that names a block or a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Id(pub [u8; 32]);

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

impl fmt::Debug for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Id({self})")
    }
}

/// What to stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BlocksQuery {
    pub from: StartAt,
    /// With [`BlockSeen::transaction_ids`].
    pub transaction_ids: bool,
    /// With [`BlockSeen::state_root`], if the node reports it.
    pub state_roots: bool,
}

/// Where a stream of blocks begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartAt {
    /// At this height, which is at least 1.
    Height(u64),
    /// At the next block to become final.
    Next,
}

/// A final block, as one node reports it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BlockSeen {
    pub height: u64,
    pub id: Id,
    /// The block's own time, Unix milliseconds.
    pub time_ms: u64,
    /// When this node saw it become final, Unix milliseconds by its clock; none when it does not know (any
    /// more).
    pub final_at_ms: Option<u64>,
    /// Where polls find the blocks: for how long it may have been final unseen, which is since the last poll was sent
    /// that did not show it.
    pub poll_lag_ms: u64,
    /// The state after this block as this node computed it, in the chain's own text; none if not reported or
    /// not requested.
    pub state_root: Option<Arc<str>>,
    /// How many transactions it holds.
    pub transactions: u32,
    /// Empty unless requested.
    pub transaction_ids: Vec<Id>,
    /// The places in those of the transactions that have failed, ascending.
    pub failed: Vec<u32>,
}

/// The status that a node reports.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct NodeState {
    pub name: String,
    /// See [`identity`](crate::Launch::identity).
    pub identity: String,
    /// Version of the software.
    pub version: String,
    /// The height that consensus works on.
    pub height: u64,
    /// Height of the newest final block; 0 before the first.
    pub final_height: u64,
    pub final_id: Option<Id>,
    /// Whether it is behind its peers.
    pub catching_up: bool,
    pub peers: Vec<PeerState>,
    /// Transactions that wait for a block.
    pub mempool: u64,
    /// The time of its clock, Unix milliseconds; none if it does not report it.
    pub time_ms: Option<u64>,
    /// It has skipped the blocks before this height; 0 if none.
    pub joined_height: u64,
    /// The [`identity`](Self::identity) of each connected peer that it has dialled.
    pub dialled: Vec<String>,
    /// What a Byzantine node has done so far.
    pub attack_acts: u64,
    pub consensus: ConsensusState,
}

/// How a node's blocks come about; empty as far as its chain does not say.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ConsensusState {
    /// The height that `validators` decide and `proposers` begins with.
    pub height: u64,
    /// Address and power.
    pub validators: Vec<(String, u64)>,
    /// Places in `validators`.
    pub proposers: Vec<u32>,
    /// Of all branches.
    pub unfinal: Vec<MinedBlock>,
    pub tip: Option<Id>,
    /// Since the start of its process.
    pub hashes: u64,
    pub cpu_ms: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MinedBlock {
    pub height: u64,
    pub id: Id,
    pub parent: Id,
    /// See [`NodeState::identity`].
    pub miner: String,
    pub transactions: u32,
}

/// A neighbour of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PeerState {
    pub name: String,
    pub connected: bool,
    /// Why the last attempt to connect failed; empty if none did.
    pub last_error: String,
}

/// Why a call to a node failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ClientError {
    /// No connection, a lost one, or no answer in time.
    #[error("node `{node}` cannot be reached for {call}")]
    Unreachable {
        node: String,
        call: &'static str,
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The node answered with an error.
    #[error("node `{node}` refused {call}: {message}")]
    Refused { node: String, call: &'static str, message: String },
    /// The requested blocks are no longer kept.
    #[error("node `{node}` no longer holds block {height}: {message}")]
    Pruned { node: String, height: u64, message: String },
    /// An expression of a declared chain cannot use the answer.
    #[error("the answer of node `{node}` is of no use for {call}: {what}")]
    Unusable { node: String, call: &'static str, what: String },
    /// The answer breaks the API's own rules.
    #[error("node `{node}` gave a malformed answer to {call}: {what}")]
    Malformed { node: String, call: &'static str, what: String },
}

impl ClientError {
    /// The call that has failed; of a declared chain, its field.
    pub fn call(&self) -> &'static str {
        match self {
            Self::Unreachable { call, .. }
            | Self::Refused { call, .. }
            | Self::Unusable { call, .. }
            | Self::Malformed { call, .. } => call,
            Self::Pruned { .. } => "block",
        }
    }

    /// The error with its causes, as one line.
    pub fn with_causes(&self) -> String {
        netsplit_host::error_chain(self)
    }

    /// No connection, a lost one, or no answer in time.
    pub fn unreachable(
        node: &str,
        call: &'static str,
        source: impl Into<Box<dyn std::error::Error + Send + Sync>>,
    ) -> Self {
        Self::Unreachable { node: node.to_owned(), call, source: source.into() }
    }
}

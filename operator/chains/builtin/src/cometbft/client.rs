//! A CometBFT node over its RPC.

use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::stream::{self, StreamExt};
use serde_json::json;
use tokio::time::sleep;

use super::keys::hex;
use super::rpc::Rpc;
use super::wire::{self, Range};
use netsplit_chains::{
    BlockSeen, BlockStream, BlocksQuery, ChainClient, ClientError, Connector, NodeState, StartAt, Submission,
    Submitter,
};

/// How long to wait before the next request for new blocks: a block may be seen this much later than it
/// became final. A node answers in a quarter of a millisecond.
const POLL: Duration = Duration::from_millis(50);
/// How often the state after a stored block is requested, 5 s in all: the node may not have executed the
/// block yet.
const EXECUTION: u32 = 100;
/// The most blocks in one answer.
const RANGE: u64 = 20;
/// The most calls in one request, as the node is configured.
pub(super) const MAX_BATCH: usize = 100;

/// Connects when first used, and again after a connection is lost.
pub(super) struct CometbftClient {
    rpc: Arc<Rpc>,
}

impl fmt::Debug for CometbftClient {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("CometbftClient").field("node", &self.rpc.node).finish_non_exhaustive()
    }
}

impl CometbftClient {
    pub fn new(node: &str, connector: Connector) -> Self {
        Self { rpc: Arc::new(Rpc::new(node, connector)) }
    }
}

#[async_trait]
impl ChainClient for CometbftClient {
    fn node(&self) -> &str {
        &self.rpc.node
    }

    /// Only has connected peers: the node does not report others.
    async fn status(&self) -> Result<NodeState, ClientError> {
        const CALL: &str = "status";
        let calls = ["status", "net_info", "num_unconfirmed_txs"].map(|method| (method, json!({})));
        let [status, net, waiting] = self.rpc.calls(CALL, calls).await?;
        let (status, net) = (self.rpc.read(CALL, status)?, self.rpc.read(CALL, net)?);
        Ok(wire::state(status, net, &self.rpc.read(CALL, waiting)?))
    }

    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
        let status = sync_status(&self.rpc, BLOCKS).await?.sync_info;
        let next = match query.from {
            StartAt::Height(height) => height.max(1),
            StartAt::Next => status.latest_block_height + 1,
        };
        let follower = Follower {
            rpc: Arc::clone(&self.rpc),
            next,
            with_ids: query.transaction_ids,
            with_roots: query.state_roots,
            reached: false,
            unexecuted: 0,
            seen: VecDeque::new(),
        };
        if next < status.earliest_block_height {
            return Err(follower.pruned());
        }
        // Ends with the first error: going on would leave a gap.
        let blocks = stream::try_unfold(follower, |mut follower| async move {
            let block = follower.block().await?;
            Ok::<_, ClientError>(Some((block, follower)))
        });
        Ok(blocks.boxed())
    }
}

#[async_trait]
impl Submitter for CometbftClient {
    async fn submit(&self, transactions: Vec<Bytes>) -> Result<Vec<Submission>, ClientError> {
        const CALL: &str = "submit";
        let call = |bytes: &Bytes| ("broadcast_tx_sync", json!({ "tx": STANDARD.encode(bytes) }));
        let answers = self.rpc.batch(CALL, transactions.iter().map(call).collect()).await?;
        let submission = |answer| wire::submission(answer).map_err(|what| self.rpc.malformed(CALL, what));
        answers.into_iter().map(submission).collect()
    }

    async fn next_nonce(&self, address: &str) -> Result<u64, ClientError> {
        const CALL: &str = "account";
        let query = self.rpc.call(CALL, ("abci_query", json!({ "data": hex(address.as_bytes()) }))).await?;
        wire::next_nonce(query).map_err(|what| self.rpc.malformed(CALL, what))
    }

    fn max_batch(&self) -> usize {
        MAX_BATCH
    }
}

const BLOCKS: &str = "blocks";

async fn sync_status(rpc: &Rpc, name: &'static str) -> Result<wire::Status, ClientError> {
    rpc.call(name, ("status", json!({}))).await
}

/// Polls a node for new blocks.
struct Follower {
    rpc: Arc<Rpc>,
    /// Height of the next block to ask for.
    next: u64,
    with_ids: bool,
    with_roots: bool,
    /// Whether the node has the first block of the next range: it answers an empty range with an error.
    reached: bool,
    /// How often the state after block `next` was not there yet.
    unexecuted: u32,
    /// Blocks that were not returned yet.
    seen: VecDeque<BlockSeen>,
}

impl Follower {
    /// Waits for the next block.
    async fn block(&mut self) -> Result<BlockSeen, ClientError> {
        loop {
            if let Some(block) = self.seen.pop_front() {
                return Ok(block);
            }
            if !self.poll().await? {
                sleep(POLL).await;
            }
        }
    }

    /// Requests new blocks; `true` if there were any.
    async fn poll(&mut self) -> Result<bool, ClientError> {
        // Begins with a known block, if there is one, so that the range is never empty.
        let first = self.next.max(2) - 1;
        if !self.reached {
            let status = sync_status(&self.rpc, BLOCKS).await?.sync_info;
            self.reached = status.latest_block_height >= first;
            return Ok(self.reached);
        }
        let range = json!({ "minHeight": first.to_string(), "maxHeight": (first + RANGE - 1).to_string() });
        let headers = self.rpc.call(BLOCKS, ("blockchain", range)).await?;
        let mut blocks = match wire::blocks(headers, self.next) {
            Ok(Range::Blocks(blocks)) => blocks,
            Ok(Range::Pruned) => return Err(self.pruned()),
            Err(what) => return Err(self.rpc.malformed(BLOCKS, what)),
        };
        if self.with_ids {
            for block in blocks.iter_mut().filter(|block| block.transactions > 0) {
                let height = json!({ "height": block.height.to_string() });
                let whole = self.rpc.call(BLOCKS, ("block", height)).await?;
                block.transaction_ids =
                    wire::transaction_ids(whole).map_err(|what| self.rpc.malformed(BLOCKS, what))?;
            }
        }
        if self.with_roots {
            self.add_roots(&mut blocks).await?;
        }
        self.next += blocks.len() as u64;
        self.seen.extend(blocks);
        Ok(!self.seen.is_empty())
    }

    /// Adds the state roots. A node may report a block before it has executed it: that block and those above
    /// it are left for later.
    async fn add_roots(&mut self, blocks: &mut Vec<BlockSeen>) -> Result<(), ClientError> {
        for place in 0..blocks.len() {
            // One at a time: each answer has the results of all transactions of its block.
            let height = json!({ "height": blocks[place].height.to_string() });
            let [answer] = self.rpc.calls(BLOCKS, [("block_results", height)]).await?;
            match answer {
                Ok(results) => {
                    blocks[place].state_root = wire::state_root(self.rpc.read(BLOCKS, Ok(results))?);
                }
                Err(_) if self.unexecuted < EXECUTION => {
                    self.unexecuted += u32::from(place == 0);
                    blocks.truncate(place);
                    return Ok(());
                }
                // The node keeps no results: they are not requested again.
                Err(_) => {
                    self.with_roots = false;
                    return Ok(());
                }
            }
            self.unexecuted = 0;
        }
        Ok(())
    }

    fn pruned(&self) -> ClientError {
        let message = "it keeps later blocks only".to_owned();
        ClientError::Pruned { node: self.rpc.node.clone(), height: self.next, message }
    }
}

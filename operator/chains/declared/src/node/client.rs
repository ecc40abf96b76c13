//! The client of a declared node, which gives the observer and the load its status and a stream of its final
//! blocks.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use async_trait::async_trait;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use netsplit_chain_api::{
    BlockStream, BlocksQuery, ChainClient, ClientError, Complaint, HeightStream, NodeState, PeerState,
    Reread, StartAt,
};
use netsplit_plan::experiment::BlockResults;
use netsplit_spec::declaration::FinalityRule;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep};

use super::{
    Node, With,
    blocks::{BARE, Branches, Heights},
    follower::{self, Follower, Memory},
    history,
    info::InfoCache,
    values,
};

/// The time for which errors and unusable answers are retried. A node may report a height before it can
/// return that block, or switch branches between two calls.
const RETRY_TIME: Duration = Duration::from_secs(1);
/// The retry time for the state of a block. A node may report a height before it has executed that block.
const STATE_RETRY_TIME: Duration = Duration::from_secs(5);
/// The shortest and the longest pause between two attempts.
const MIN_BACKOFF: Duration = Duration::from_millis(25);
const MAX_BACKOFF: Duration = Duration::from_millis(200);

/// Returns whether the error means that the node returned a block, but not the outcome of executing it.
pub(super) fn is_state_missing(error: &ClientError) -> bool {
    matches!(error.call(), "block.state" | "block.results" | super::misbehaviour::EVIDENCE)
        && !matches!(error, ClientError::Unreachable { .. })
}

/// Returns the time for which this error is retried before it is reported.
pub(super) fn retry_time_for(error: &ClientError) -> Duration {
    if is_state_missing(error) { STATE_RETRY_TIME } else { RETRY_TIME }
}

#[derive(Clone)]
pub(crate) struct Client(Arc<Inner>);

pub(super) struct Inner {
    pub node: Arc<Node>,
    /// The node's branches. This is `None` if finality is instant, or if blocks that are not final do not
    /// matter.
    pub branches: Option<tokio::sync::Mutex<Branches>>,
    info: InfoCache,
    pub memory: Mutex<Memory>,
    /// Whether the node has shown a final block. From then on, its heights are reported unchanged, even if
    /// they fall below the height of `prepare`.
    has_begun: AtomicBool,
}

impl Client {
    pub fn of_final_blocks(node: Arc<Node>) -> Self {
        Self::new(node, None)
    }

    pub fn with_branches(node: Arc<Node>) -> Self {
        let branches = (node.chain.declaration.finality != FinalityRule::Instant).then(Default::default);
        Self::new(node, branches)
    }

    fn new(node: Arc<Node>, branches: Option<tokio::sync::Mutex<Branches>>) -> Self {
        Self(Arc::new(Inner {
            node,
            branches,
            info: InfoCache::default(),
            memory: Mutex::default(),
            has_begun: AtomicBool::new(false),
        }))
    }
}

/// Decides whether a failed attempt is retried.
pub(super) struct Retry<'a> {
    client: &'a Inner,
    first_failure: Option<Instant>,
}

impl Retry<'_> {
    pub async fn wait_or_fail(&mut self, error: ClientError) -> Result<(), ClientError> {
        if matches!(error, ClientError::Unreachable { .. }) {
            self.client.info.clear();
            return Err(error);
        }
        let waited = self.first_failure.get_or_insert_with(Instant::now).elapsed();
        if waited > retry_time_for(&error) {
            return Err(error);
        }
        sleep((waited / 2).clamp(MIN_BACKOFF, MAX_BACKOFF)).await;
        Ok(())
    }
}

impl Inner {
    pub fn retry(&self) -> Retry<'_> {
        Retry { client: self, first_failure: None }
    }

    /// Returns the node's heights, which count as 0 until it has all blocks of `prepare`. Otherwise the
    /// testnet would count as up, and a fault could begin, while `produce` still skips that node.
    pub async fn heights(&self) -> Result<Heights, ClientError> {
        let heights = self.node.heights().await;
        // A node that was killed in the middle of an answer is not withholding anything.
        let heights = heights.inspect_err(|_| {
            let mut memory = self.memory.lock();
            memory.withholds_since = None;
            memory.last_executed = None;
        })?;
        if !self.has_begun.load(Ordering::Relaxed) {
            if self.node.chain.prepared_height.lock().is_none_or(|prepared| heights.newest < prepared) {
                return Ok(Heights { newest: 0, last_final: 0 });
            }
            self.has_begun.fetch_or(heights.last_final > 0, Ordering::Relaxed);
        }
        Ok(heights)
    }

    async fn status(&self) -> Result<NodeState, ClientError> {
        let node = &self.node;
        let mut state = NodeState { name: node.name().to_owned(), ..NodeState::default() };
        // Take the lock before reading the heights, so that older heights never replace newer ones.
        let mut branches = match &self.branches {
            Some(branches) => Some(branches.lock().await),
            None => None,
        };
        let mut heights = self.heights().await?;
        // A block counts as final only once its state is available. Otherwise the stream would seem to lag
        // behind the node.
        let last_executed = self.memory.lock().last_executed;
        heights.last_final = heights.last_final.min(last_executed.unwrap_or(u64::MAX));
        state.lowest_height = node.lowest_height(heights).await?;
        let lowest = state.lowest_height.unwrap_or(1);
        if let Some(branches) = &mut branches {
            branches.update(node, heights, lowest).await?;
            state.final_id = branches.id_at(heights.last_final);
            state.consensus = branches.state();
        }
        drop(branches);
        if state.final_id.is_none() && heights.last_final >= lowest {
            state.final_id = Some(node.block(heights.last_final, BARE).await?.seen.id);
        }
        state.height = heights.newest + 1;
        state.final_height = heights.last_final;
        let info = self.info.get(node).await?;
        state.versions_age_ms = info.age().as_millis() as u64;
        state.sidecar_versions = info.sidecar_versions;
        state.identity = info.identity;
        state.version = info.version;
        if let Some(peers) = &node.chain.expressions.peers {
            let (mut peers, _) = node.read(peers, With::default(), values::peers).await?;
            peers.sort();
            peers.dedup();
            let names = node.chain.names.lock();
            let named = |peer: String| PeerState {
                name: names.get(&peer).cloned().unwrap_or(peer),
                connected: true,
                last_error: String::new(),
            };
            state.peers = peers.into_iter().map(named).collect();
        }
        if let Some(mempool) = &node.chain.expressions.mempool {
            state.mempool = node.read(mempool, With::default(), values::optional_number).await?.0;
        }
        if let Some(power) = node.chain.expressions.voting_power.as_ref().filter(|_| heights.last_final > 0) {
            // Only some expectations need the power, so the rest of the status counts without it.
            let own = [("peer", node.chain.variables.node(node.index))];
            let with = With { own: &own, ..With::default() };
            state.consensus.own_power = Some(match node.read(power, with, values::number).await {
                Ok((power, _)) => Ok(power),
                Err(error @ ClientError::Unreachable { .. }) => return Err(error),
                Err(error) => Err(error.with_causes()),
            });
        }
        Ok(state)
    }
}

#[async_trait]
impl ChainClient for Client {
    fn node(&self) -> &str {
        self.0.node.name()
    }

    async fn status(&self) -> Result<NodeState, ClientError> {
        let mut retry = self.0.retry();
        loop {
            match self.0.status().await {
                Ok(state) => return Ok(state),
                Err(error) => retry.wait_or_fail(error).await?,
            }
        }
    }

    async fn answers(&self) -> bool {
        self.0.node.answers().await
    }

    async fn power_of(&self, peer: usize) -> Result<Option<u64>, ClientError> {
        let node = &self.0.node;
        let Some(power) = node.chain.expressions.voting_power.as_ref().filter(|it| it.uses("peer")) else {
            return Ok(None);
        };
        let own = [("peer", node.chain.variables.node(peer))];
        Ok(node.read(power, With { own: &own, ..With::default() }, values::optional_number).await?.0)
    }

    async fn blocks(&self, query: BlocksQuery) -> Result<BlockStream, ClientError> {
        let mut retry = self.0.retry();
        let heights = loop {
            match self.0.heights().await {
                Ok(heights) => break heights,
                Err(error) => retry.wait_or_fail(error).await?,
            }
        };
        let next = match query.from {
            StartAt::Height(height) => height.max(1),
            StartAt::Next => heights.last_final + 1,
        };
        let follower = Follower::new(Arc::clone(&self.0), query, next);
        // The stream ends at the first error, because continuing would leave a gap.
        let blocks = stream::try_unfold(follower, |mut follower| async move {
            let block = follower.block().await?;
            Ok(Some((block, follower)))
        });
        // The observer does not read results, so it cannot report that they are declared incorrectly. This
        // invalidates a run, and therefore waits until the retries have failed.
        let chain = Arc::clone(&self.0.node.chain);
        let complain = move |error: &ClientError| {
            if matches!(error, ClientError::Unusable { call: "block.results", .. }) {
                *chain.unusable.lock() = Some(Complaint::of(error));
            }
        };
        Ok(blocks.inspect_err(complain).boxed())
    }

    async fn final_heights(&self) -> Result<HeightStream, ClientError> {
        follower::final_heights(Arc::clone(&self.0)).await
    }

    async fn reread(&self, up_to: u64, with_states: bool) -> Result<Reread, ClientError> {
        history::reread(&self.0, up_to, with_states).await
    }

    async fn block_results(&self, height: u64) -> Result<Option<BlockResults>, ClientError> {
        let is_empty = self.0.memory.lock().blocks.get(&height).is_some_and(|block| block.count == Some(0));
        if is_empty { Ok(None) } else { self.0.node.block_results(height).await }
    }

    async fn failed_transactions(&self, height: u64) -> Result<Vec<u32>, ClientError> {
        Ok(self.0.node.results_at(height).await?.map_or_default(|results| results.failed))
    }
}

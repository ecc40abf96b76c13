//! The two tasks of each node: one follows its blocks, one polls its status.

use std::sync::Arc;
use std::time::Duration;

use futures::StreamExt;
use netsplit_chain_api::{BlockSeen, BlocksQuery, ChainClient, ClientError, Id, StartAt};
use tokio::time::{MissedTickBehavior, interval, sleep, timeout};

use crate::clock::now_ms;
use crate::node::Node;
use crate::observer::Shared;
use crate::timeline::{NodeEvent, NodeEventKind};

/// The timeout for reading a block again that the node has already reported.
const READ_AGAIN_WITHIN: Duration = Duration::from_secs(1);
/// How much each node of the testnet adds to the delay between two attempts, until a node has reported a block.
const START_BACKOFF_PER_NODE: Duration = Duration::from_millis(1);

/// Follows one node's blocks forever. After each interruption, it resumes at the height after the last block
/// it received.
pub(crate) async fn follow(shared: Arc<Shared>, node: Arc<Node>, name: String, client: Arc<dyn ChainClient>) {
    let mut new_chains = shared.new_chains.subscribe();
    let mut follower = Follower {
        next_height: shared.config.from_height.max(1),
        backoff: shared.config.backoff,
        connected: true,
        last: None,
        shared,
        node,
        name,
    };
    loop {
        tokio::select! {
            biased;
            Ok(()) = new_chains.changed() => {
                follower.next_height = 1;
                follower.last = None;
            }
            () = follower.follow_until_break(client.as_ref()) => {}
        }
    }
}

struct Follower {
    shared: Arc<Shared>,
    node: Arc<Node>,
    name: String,
    next_height: u64,
    backoff: Duration,
    /// Whether the last event was `Connected`. It starts as true, so that the first failure is reported.
    connected: bool,
    last: Option<Reported>,
}

/// A block that the node has reported.
#[derive(Clone, Copy)]
struct Reported {
    height: u64,
    id: Id,
}

impl Follower {
    async fn follow_until_break(&mut self, client: &dyn ChainClient) {
        let ended = self.follow_once(client).await;
        // A pause would give the node time to prune the next block, too.
        if !matches!(ended, Err(ClientError::Pruned { .. })) || !self.skip_to_lowest(client).await {
            self.pause(client, ended).await;
        }
    }

    /// Continues at the oldest block of a node whose Chain has `lowestHeight`. Returns whether that was possible.
    async fn skip_to_lowest(&mut self, client: &dyn ChainClient) -> bool {
        // Without an answer, `pause` reports the stream's own error.
        let lowest = client.status().await.ok().and_then(|state| state.lowest_height);
        let Some(lowest) = lowest.filter(|lowest| *lowest > self.next_height) else { return false };
        self.node.joined(lowest);
        self.next_height = lowest;
        true
    }

    async fn follow_once(&mut self, client: &dyn ChainClient) -> Result<(), ClientError> {
        // The offset of the node's clock must be known before its first block can be timestamped.
        if self.node.view().answered_at_ms.is_none() {
            request_status(&self.shared, &self.node, client).await;
        }
        // On a chain that loses recent blocks, the stream itself goes back to the replaced ones.
        let mut before_break = self.last.filter(|_| !self.shared.config.loses_recent_blocks);
        let from = StartAt::Height(self.next_height);
        let query = BlocksQuery { from, transaction_ids: false, state_roots: true };
        let mut blocks = client.blocks(query).await?;
        self.connected = true;
        self.node.connected(self.next_height, now_ms());
        self.event(NodeEventKind::Connected { from: self.next_height });
        while let Some(block) = blocks.next().await {
            let block = block?;
            self.shared.chain().see_accusations(&block);
            // A polling client sends a height again if the block at that height has changed.
            let mut replaces = None;
            if block.height < self.next_height {
                replaces = self.node.replaced_by(&block).filter(|_| self.shared.config.loses_recent_blocks);
                if replaces.is_none() {
                    self.see_replaced(&block);
                    continue;
                }
            }
            let final_at_ms = self.node.block(&block, replaces, now_ms());
            self.shared.chain().see(&block, final_at_ms);
            self.next_height = block.height + 1;
            self.backoff = self.shared.config.backoff;
            self.shared.changed();
            // Only this new block shows that the node has reached the height from before the interruption
            // again.
            if let Some(before) = before_break.take() {
                self.read_again(client, before).await;
            }
            self.last = Some(Reported { height: block.height, id: block.id });
        }
        Ok(())
    }

    /// Reads the last block from before an interruption again, to detect whether it was replaced. A node that
    /// restarted at a lower height may have finalized different blocks since, and a stream that resumes above
    /// them would never show them.
    async fn read_again(&self, client: &dyn ChainClient, before: Reported) {
        let query =
            BlocksQuery { from: StartAt::Height(before.height), transaction_ids: false, state_roots: false };
        let read = async { client.blocks(query).await?.next().await.transpose() };
        match timeout(READ_AGAIN_WITHIN, read).await {
            Ok(Ok(Some(block)))
                if block.height < before.height || block.height == before.height && block.id != before.id =>
            {
                self.see_replaced(&block);
            }
            // The node may have pruned the block, or skipped it by restoring a snapshot.
            Ok(Err(error)) => tracing::debug!(node = %self.name, %error, "cannot read a block again"),
            Ok(Ok(_)) | Err(_) => {}
        }
    }

    fn see_replaced(&self, block: &BlockSeen) {
        self.node.replaced(block, now_ms());
        self.shared.chain().see(block, now_ms());
        self.shared.changed();
    }

    /// Handles a stream that has ended or failed to open: reports that once, skips pruned blocks, and waits
    /// before the next attempt.
    async fn pause(&mut self, client: &dyn ChainClient, ended: Result<(), ClientError>) {
        let reason = match &ended {
            Ok(()) => "the node ended the stream of blocks".to_owned(),
            Err(error) => error.with_causes(),
        };
        self.node.disconnected(&reason, ended.as_ref().is_err_and(ClientError::is_connection_refused));
        if let Err(error) = &ended {
            self.node.failed(error);
        }
        if self.connected {
            self.connected = false;
            if self.shared.config.loses_recent_blocks
                && self.shared.nodes.iter().all(|node| !node.view().following)
            {
                self.shared.chain().allow_loss();
            }
            self.event(NodeEventKind::Disconnected { reason });
        }
        if matches!(ended, Err(ClientError::Pruned { .. })) {
            self.skip(client).await;
        }
        self.shared.changed();
        sleep(self.backoff).await;
        // A run waits for the first block of every node, and asking a few nodes more often costs little.
        let growth = match self.last {
            None => self.backoff.min(START_BACKOFF_PER_NODE * self.shared.nodes.len() as u32),
            Some(_) => self.backoff,
        };
        self.backoff = (self.backoff + growth).min(self.shared.config.backoff_limit);
    }

    /// Continues at the node's newest block after the next block was pruned, and counts the blocks in between
    /// as lost. Continuing at the node's oldest block would be unreliable, because that one might also be
    /// pruned before the stream opens.
    async fn skip(&mut self, client: &dyn ChainClient) {
        match client.status().await {
            // The next attempt continues at that block.
            Ok(state) if state.lowest_height.is_some() => {}
            // The node joined at a later height, so it never had these blocks.
            Ok(state) if state.joined_height > self.next_height => {
                self.node.joined(state.joined_height);
                self.next_height = state.joined_height;
            }
            Ok(state) if state.final_height > self.next_height => {
                let (from, to) = (self.next_height, state.final_height - 1);
                self.node.skipped(state.final_height - self.next_height);
                self.next_height = state.final_height;
                self.event(NodeEventKind::Skipped { from, to });
            }
            Ok(_) => {}
            Err(error) => tracing::debug!(node = %self.name, %error, "no status to skip pruned blocks by"),
        }
    }

    fn event(&self, kind: NodeEventKind) {
        self.shared.event(NodeEvent { at_ms: now_ms(), node: self.name.clone(), kind });
    }
}

/// Polls one node's status forever. A failed call does not mark the node as down, because the block stream
/// shows whether it is up.
pub(crate) async fn poll(shared: Arc<Shared>, node: Arc<Node>, client: Arc<dyn ChainClient>) {
    let mut ticks = interval(shared.config.status_every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        request_status(&shared, &node, client.as_ref()).await;
    }
}

async fn request_status(shared: &Shared, node: &Node, client: &dyn ChainClient) {
    let requested_at_ms = now_ms();
    node.requested(requested_at_ms);
    match client.status().await {
        Ok(state) => {
            node.status(state, requested_at_ms, now_ms());
            shared.changed();
        }
        Err(error) => {
            tracing::trace!(node = client.node(), %error, "no status");
            node.failed(&error);
        }
    }
}

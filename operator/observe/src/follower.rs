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

/// The longest wait for a block that the node has.
const READ_AGAIN_WITHIN: Duration = Duration::from_secs(1);

/// Follows one node's blocks for ever: resumes after every break at the height after the last one seen.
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
    /// Whether the last event was `Connected`; true at first, so that a first failure is reported.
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
        self.pause(client, ended).await;
    }

    async fn follow_once(&mut self, client: &dyn ChainClient) -> Result<(), ClientError> {
        // The offset of its clock is needed for the first block.
        if self.node.view().answered_at_ms.is_none() {
            ask(&self.shared, &self.node, client).await;
        }
        let mut before_break = self.last;
        let from = StartAt::Height(self.next_height);
        let query = BlocksQuery { from, transaction_ids: false, state_roots: true };
        let mut blocks = client.blocks(query).await?;
        self.connected = true;
        self.node.connected(self.next_height, now_ms());
        self.event(NodeEventKind::Connected { from: self.next_height });
        while let Some(block) = blocks.next().await {
            let block = block?;
            // A client that polls passes a height on again when its block is another one.
            if block.height < self.next_height {
                self.see_replaced(&block);
                continue;
            }
            let final_at_ms = self.node.block(&block, now_ms());
            self.shared.chain().see(&block, final_at_ms);
            self.next_height = block.height + 1;
            self.backoff = self.shared.config.backoff;
            self.shared.changed();
            // Only now is it sure that the node has that height again.
            if let Some(before) = before_break.take() {
                self.read_again(client, before).await;
            }
            self.last = Some(Reported { height: block.height, id: block.id });
        }
        Ok(())
    }

    /// A node that has come back lower may have finalized other blocks since, which a stream that resumes
    /// above them never shows.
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
            // The node may have pruned it, or have skipped it by a snapshot.
            Ok(Err(error)) => tracing::debug!(node = %self.name, %error, "cannot read a block again"),
            Ok(Ok(_)) | Err(_) => {}
        }
    }

    fn see_replaced(&self, block: &BlockSeen) {
        self.node.replaced(block, now_ms());
        self.shared.chain().see(block, now_ms());
        self.shared.changed();
    }

    /// After a stream has ended or did not open: reports it once, skips pruned blocks, waits.
    async fn pause(&mut self, client: &dyn ChainClient, ended: Result<(), ClientError>) {
        let reason = match &ended {
            Ok(()) => "the node ended the stream of blocks".to_owned(),
            Err(error) => error.with_causes(),
        };
        self.node.disconnected(&reason);
        if let Err(error) = &ended {
            self.node.failed(error);
        }
        if self.connected {
            self.connected = false;
            self.event(NodeEventKind::Disconnected { reason });
        }
        if matches!(ended, Err(ClientError::Pruned { .. })) {
            self.skip(client).await;
        }
        self.shared.changed();
        sleep(self.backoff).await;
        self.backoff = (self.backoff * 2).min(self.shared.config.backoff_limit);
    }

    /// The next block is pruned: goes on at the node's newest one, and counts those in between as lost. The
    /// oldest kept block might be pruned, too, before the stream opens.
    async fn skip(&mut self, client: &dyn ChainClient) {
        match client.status().await {
            // It has never had those blocks.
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

/// Polls one node's status for ever. A failed call changes nothing: the stream shows whether the node is up.
pub(crate) async fn poll(shared: Arc<Shared>, node: Arc<Node>, client: Arc<dyn ChainClient>) {
    let mut ticks = interval(shared.config.status_every);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        ask(&shared, &node, client.as_ref()).await;
    }
}

async fn ask(shared: &Shared, node: &Node, client: &dyn ChainClient) {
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

//! The observer of one testnet, and the watches that read from it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use netsplit_chain_api::{ChainClient, Id};
use netsplit_plan::experiment::{Accusation, FaultObserved, FinalBlock, NodeObserved, Observed};
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::chain::{ChainLog, ChainView};
use crate::clock;
use crate::follower::{follow, poll};
use crate::host::{self, HostCursor, HostSampler};
use crate::node::{Final, HeldChain, Node, NodeCursor};
use crate::ring::{Cursor, Ring};
use crate::timeline::NodeEvent;
use crate::view::NodeView;

/// The observer's configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ObserverConfig {
    /// The first height to follow, at least 1.
    pub from_height: u64,
    /// The number of blocks that are kept per node for watches that have not read them yet. Each takes about
    /// 150 bytes.
    pub blocks_kept: usize,
    /// The number of events that are kept, for all nodes together.
    pub events_kept: usize,
    /// The interval between two status calls to a node, and thus the maximum age of its height, peers and
    /// mempool size.
    pub status_every: Duration,
    /// The delay before a broken stream is reopened. It doubles after each failed attempt, up to
    /// `backoff_limit`. It grows more slowly before the node's first block.
    pub backoff: Duration,
    pub backoff_limit: Duration,
    /// Whether the nodes lose recent blocks in a crash by design, so that their streams may go back.
    pub loses_recent_blocks: bool,
}

impl ObserverConfig {
    /// The value of `blocks_kept` for a chain that is read in batches. The stream of a node that catches up
    /// delivers about this many blocks in a second or two.
    pub const BATCHED_BLOCKS_KEPT: usize = 32_768;
}

impl Default for ObserverConfig {
    fn default() -> Self {
        Self {
            from_height: 1,
            blocks_kept: 4_096,
            events_kept: 1_024,
            status_every: Duration::from_millis(500),
            backoff: Duration::from_millis(50),
            backoff_limit: Duration::from_millis(500),
            loses_recent_blocks: false,
        }
    }
}

/// A node's process, as the backend observes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessState {
    pub node: String,
    pub up: bool,
    /// The number of times that the process was restarted.
    pub restarts: u32,
}

/// The state that the follower tasks share with the readers.
pub(crate) struct Shared {
    pub config: ObserverConfig,
    pub nodes: Vec<Arc<Node>>,
    events: Mutex<Ring<NodeEvent>>,
    chain: Mutex<ChainLog>,
    /// Signals the followers to start again at the first block. The value is true once that has happened.
    pub new_chains: watch::Sender<bool>,
    /// A counter that is incremented on every change.
    changed: watch::Sender<u64>,
}

impl Shared {
    pub fn chain(&self) -> MutexGuard<'_, ChainLog> {
        self.chain.lock()
    }

    pub fn event(&self, event: NodeEvent) {
        self.events.lock().push(event);
        self.changed();
    }

    pub fn changed(&self) {
        self.changed.send_modify(|count| *count = count.wrapping_add(1));
    }
}

/// Follows all nodes of a testnet until it is dropped.
pub struct Observer {
    shared: Arc<Shared>,
    /// The sampler of the host. It is `None` under virtual time, and if a test has replaced the host.
    host: Option<Arc<HostSampler>>,
    /// The follower tasks, which are aborted when this is dropped.
    _tasks: JoinSet<()>,
}

impl fmt::Debug for Observer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Observer").field("nodes", &self.shared.nodes.len()).finish_non_exhaustive()
    }
}

impl Observer {
    /// Starts following all nodes in background tasks of the current tokio runtime. `clients` has the name
    /// and the client of each node.
    pub fn start(clients: Vec<(String, Arc<dyn ChainClient>)>) -> Self {
        Self::start_with(ObserverConfig::default(), clients)
    }

    /// Works like [`start`](Self::start), but with a custom configuration.
    pub fn start_with(config: ObserverConfig, clients: Vec<(String, Arc<dyn ChainClient>)>) -> Self {
        let (changed, _) = watch::channel(0);
        let shared = Arc::new(Shared {
            nodes: clients.iter().map(|(name, _)| Arc::new(Node::new(name, config.blocks_kept))).collect(),
            events: Mutex::new(Ring::new(config.events_kept)),
            chain: Mutex::default(),
            new_chains: watch::Sender::new(false),
            changed,
            config,
        });
        let mut tasks = JoinSet::new();
        for ((name, client), node) in clients.into_iter().zip(&shared.nodes) {
            tasks.spawn(follow(Arc::clone(&shared), Arc::clone(node), name, Arc::clone(&client)));
            tasks.spawn(poll(Arc::clone(&shared), Arc::clone(node), client));
        }
        let measures_host = !clock::is_virtual() && !host::is_assumed_quiet();
        Self { shared, host: measures_host.then(|| Arc::new(HostSampler::start())), _tasks: tasks }
    }

    /// Returns the current state of all nodes, in the order of their clients.
    pub fn nodes(&self) -> Vec<NodeView> {
        self.shared.nodes.iter().map(|node| node.view()).collect()
    }

    /// Returns the node at `index` in the order of [`nodes`](Self::nodes).
    pub fn node(&self, index: usize) -> Option<NodeView> {
        self.shared.nodes.get(index).map(|node| node.view())
    }

    /// Returns the block that the node at `index` has reported at `height`, if it is still kept.
    pub fn block_at(&self, index: usize, height: u64) -> Option<FinalBlock> {
        self.shared.nodes.get(index)?.block_at(height).as_ref().map(final_block)
    }

    /// Returns the lowest kept height up to `up_to` at which the nodes with these indices have different
    /// blocks or, if `with_states` is true, different states.
    pub fn lowest_difference(&self, nodes: &[usize], up_to: u64, with_states: bool) -> Option<u64> {
        let mut ids: BTreeMap<u64, Id> = BTreeMap::new();
        let mut states: BTreeMap<u64, Arc<str>> = BTreeMap::new();
        let differs = |block: &Final| {
            let state = block.state_root.as_ref().filter(|_| with_states);
            *ids.entry(block.height).or_insert(block.id) != block.id
                || state.is_some_and(|state| {
                    *states.entry(block.height).or_insert_with(|| Arc::clone(state)) != *state
                })
        };
        let nodes = nodes.iter().filter_map(|index| self.shared.nodes.get(*index));
        nodes.flat_map(|node| node.blocks_up_to(up_to)).filter(differs).map(|block| block.height).min()
    }

    /// Returns the chain as seen across all nodes, with at most `blocks` of its newest blocks.
    pub fn chain(&self, blocks: usize) -> ChainView {
        self.shared.chain().view(blocks)
    }

    /// Returns the height at which the observer began to read blocks.
    pub fn first_height(&self) -> u64 {
        let has_started_over = *self.shared.new_chains.borrow();
        if has_started_over { 1 } else { self.shared.config.from_height }
    }

    /// Returns the newest evidence against each node in the blocks that have been read.
    pub fn accusations(&self) -> Vec<Accusation> {
        self.shared.chain().accusations()
    }

    /// Returns the id of a block other than `id` that a node's stream has delivered at `height`, if that
    /// height is still kept.
    pub fn rival_of(&self, height: u64, id: Id) -> Option<Id> {
        self.shared.chain().rival_of(height, id)
    }

    /// Returns whether every node has reported that it does not have the followed chain any more, for example
    /// because all of them have lost their data.
    pub fn has_lost_its_chain(&self) -> bool {
        let chains = || self.shared.nodes.iter().map(|node| node.held_chain());
        chains().all(|chain| chain != HeldChain::Followed) && chains().any(|chain| chain == HeldChain::Less)
    }

    /// Returns the lowest height from which the nodes have replaced lost blocks since the last call. This
    /// requires [`ObserverConfig::loses_recent_blocks`].
    pub fn take_lost_height(&self) -> Option<u64> {
        self.shared.chain().lost_from.take()
    }

    /// Forgets all blocks, and follows each node again from its first block.
    pub fn follow_new_chain(&self) {
        self.shared.nodes.iter().for_each(|node| node.forget_blocks());
        *self.shared.chain() = ChainLog::default();
        self.shared.new_chains.send_replace(true);
        self.shared.changed();
    }

    /// Ignores the timestamps in this node's blocks from here on, and uses the time of their arrival instead.
    /// Call this before a fault shifts the node's clock. The effect is permanent, because later reports may
    /// still contain times from the shifted clock.
    pub fn ignore_timestamps(&self, node: &str) {
        let named = self.shared.nodes.iter().filter(|known| known.view().name == node);
        named.for_each(|known| known.ignore_timestamps());
    }

    /// Returns a receiver that is notified of every block, status and change of a connection. To wait for a
    /// condition, check it after each notification.
    pub fn changes(&self) -> watch::Receiver<u64> {
        self.shared.changed.subscribe()
    }

    /// Waits until `condition` is true for the nodes. The caller is responsible for a timeout.
    pub async fn wait_until(&self, mut condition: impl FnMut(&[NodeView]) -> bool) {
        let mut changes = self.changes();
        while !condition(&self.nodes()) {
            if changes.changed().await.is_err() {
                unreachable!("the sender lives as long as self");
            }
        }
    }

    /// Begins to watch the blocks that become final from now on. Any number of watches may be open.
    pub fn watch(&self) -> Watch {
        Watch {
            shared: Arc::clone(&self.shared),
            cursors: self.shared.nodes.iter().map(|node| node.cursor()).collect(),
            host: self.host.clone().map(|sampler| HostWatch { cursor: sampler.cursor(), sampler }),
        }
    }

    /// Continues the watch of another process. The watch reports each block above the height that `known`
    /// returns for its node, including blocks that became final before this call.
    pub fn watch_after(&self, known: impl Fn(&str) -> u64) -> Watch {
        let cursor = |node: &Arc<Node>| node.cursor_after(known(&node.view().name));
        Watch { cursors: self.shared.nodes.iter().map(cursor).collect(), ..self.watch() }
    }

    /// Returns the node events since the observer started, oldest first, and the number of older ones that
    /// were dropped.
    pub fn events(&self) -> (Vec<NodeEvent>, u64) {
        self.events_since(&mut EventCursor::default())
    }

    /// Returns the events since `cursor` was last used, and the number that were dropped before it could read
    /// them.
    pub fn events_since(&self, cursor: &mut EventCursor) -> (Vec<NodeEvent>, u64) {
        let events = self.shared.events.lock();
        let (new, lost) = events.read(&mut cursor.0);
        (new.cloned().collect(), lost)
    }
}

/// The position of a reader of events. The default cursor has not read any.
#[derive(Debug, Clone, Copy)]
pub struct EventCursor(Cursor);

impl Default for EventCursor {
    fn default() -> Self {
        Self(Ring::<NodeEvent>::beginning())
    }
}

/// One reader of an observer. Each of its snapshots contains what has changed since the previous one.
pub struct Watch {
    shared: Arc<Shared>,
    cursors: Vec<NodeCursor>,
    host: Option<HostWatch>,
}

struct HostWatch {
    sampler: Arc<HostSampler>,
    cursor: HostCursor,
}

impl fmt::Debug for Watch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Watch").field("nodes", &self.cursors.len()).finish_non_exhaustive()
    }
}

impl Watch {
    /// Returns what has changed since the last snapshot, or since the watch began. The arguments are the
    /// backend's observations, and a node that is not in `processes` counts as not running.
    ///
    /// Blocks that did not fit into the observer's buffer between two snapshots are counted in `lost_blocks`.
    pub fn snapshot(&mut self, processes: &[ProcessState], faults: Vec<FaultObserved>) -> Observed {
        let processes: BTreeMap<_, _> = processes.iter().map(|process| (&process.node, process)).collect();
        let nodes = self.shared.nodes.iter().zip(&mut self.cursors).map(|(node, cursor)| {
            let news = node.news(cursor);
            let process = processes.get(&news.view.name).copied();
            NodeObserved {
                up: process.is_some_and(|process| process.up),
                restarts: process.map_or(0, |process| process.restarts),
                following: news.view.following && !news.has_backlog,
                outruns_stream: news.outruns_stream(crate::now_ms()),
                is_mute: news.view.is_mute(crate::now_ms()),
                is_silent: news.view.is_silent(crate::now_ms()),
                answered_at_ms: news.view.answered_at_ms,
                answered_height: news.view.told_final_height,
                final_height: news.view.final_height,
                read_until_ms: news.view.read_until_ms(),
                unread_head: news.view.unread_head(),
                unfinal_blocks: news.view.unfinal_blocks(),
                new_blocks: news.blocks.iter().map(final_block).collect(),
                lost_blocks: news.lost,
                fall: news.fall,
                peers: news.view.peers,
                joined_height: news.view.joined_height,
                lowest_height: news.view.lowest_height,
                name: news.view.name,
                ..NodeObserved::default()
            }
        });
        Observed {
            nodes: nodes.collect(),
            faults,
            loses_recent_blocks: self.shared.config.loses_recent_blocks,
            host: self.host.as_mut().map_or_default(|host| host.sampler.pressure(&mut host.cursor)),
            ..Observed::default()
        }
    }
}

fn final_block(block: &Final) -> FinalBlock {
    let state_root = block.state_root.as_deref().map(str::to_owned);
    let Final { height, id, at_ms, is_timed_on_arrival, is_polled, poll_lag_ms, .. } = *block;
    let replaces = block.replaces.map(|id| id.to_string());
    FinalBlock {
        height,
        id: id.to_string(),
        at_ms,
        is_timed_on_arrival,
        is_polled,
        poll_lag_ms,
        state_root,
        replaces,
    }
}

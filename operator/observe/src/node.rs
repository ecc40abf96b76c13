//! The observed state of one node.

use std::collections::VecDeque;
use std::sync::Arc;

use netsplit_chain_api::{BlockSeen, ClientError, Complaint, ConsensusState, Id, NodeState};
use netsplit_plan::experiment::{Fall, limits::MUTE_MS};
use parking_lot::Mutex;
use serde::Serialize;

use crate::offset::Offset;
use crate::ring::{Cursor, Ring};

/// How long after the node has told a height its block may arrive without a time of its own.
const MAX_LAG_MS: u64 = 1_000;
/// A stream that lags reads its blocks in batches, each within this time.
const BATCH_MS: u64 = 5_000;
const MAX_UNREAD: usize = 256;

/// A node as of now, for people and scripts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeView {
    pub name: String,
    /// Its block stream is open.
    pub following: bool,
    /// Why it is not.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
    /// Its last answer that was of no use.
    #[serde(skip)]
    pub unusable: Option<Complaint>,
    /// The identity that its peers know; empty until it has answered.
    #[serde(skip)]
    pub identity: String,
    /// Version of its software; empty until it has answered.
    pub version: String,
    /// The height that its consensus works on, by its last status.
    pub height: u64,
    /// Its newest final block by that status. The stream reaches it later, after the older blocks.
    #[serde(skip)]
    pub told_final_height: u64,
    /// By that status it has lost blocks that its stream has shown.
    #[serde(skip)]
    pub has_lost_blocks: bool,
    /// The newest final block that its stream has shown; see [`Self::held_height`].
    pub final_height: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub final_id: Option<String>,
    /// When that became final, Unix milliseconds.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_final_at_ms: Option<u64>,
    /// Neighbours that it is connected to, by its last status. It is never its own neighbour.
    pub peers: u32,
    /// Their names.
    #[serde(skip)]
    pub neighbours: Arc<[String]>,
    /// As in [`NodeState`].
    #[serde(skip)]
    pub dialled: Arc<[String]>,
    #[serde(skip)]
    pub joined_height: u64,
    #[serde(skip)]
    pub attack_acts: u64,
    #[serde(skip)]
    pub consensus: Arc<ConsensusState>,
    pub catching_up: bool,
    /// Transactions that wait at it.
    pub mempool: u64,
    /// When its status was last requested, and when the last answered request was sent; Unix milliseconds.
    #[serde(skip)]
    pub asked_at_ms: Option<u64>,
    #[serde(skip)]
    pub answered_at_ms: Option<u64>,
    /// The time of its clock in that answer.
    #[serde(skip)]
    pub clock: Option<ToldTime>,
    /// The time of its clock when it finalized its newest block.
    #[serde(skip)]
    pub block_clock: Option<ToldTime>,
}

/// A time that a node reported, compared with the observer's clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ToldTime {
    /// When it was requested, or arrived without a request; Unix milliseconds by the observer's clock.
    pub at_ms: u64,
    /// By how much it was ahead when it arrived. A correct clock is a little behind, by the time of the
    /// answer's way.
    pub lead_ms: i64,
}

impl ToldTime {
    fn new(at_ms: u64, reported_ms: u64, now_ms: u64) -> Self {
        let lead_ms = i64::try_from(i128::from(reported_ms) - i128::from(now_ms));
        Self { at_ms, lead_ms: lead_ms.unwrap_or(if reported_ms < now_ms { i64::MIN } else { i64::MAX }) }
    }
}

/// A final block of one node, as kept for readers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Final {
    pub height: u64,
    pub id: Id,
    pub at_ms: u64,
    pub is_timed_on_arrival: bool,
    pub is_polled: bool,
    pub poll_lag_ms: u64,
    pub state_root: Option<Arc<str>>,
}

impl Final {
    fn of(block: &BlockSeen, at_ms: u64, is_timed_on_arrival: bool) -> Self {
        let state_root = block.state_root.clone();
        Self {
            height: block.height,
            id: block.id,
            at_ms,
            is_timed_on_arrival,
            is_polled: false,
            poll_lag_ms: block.poll_lag_ms,
            state_root,
        }
    }
}

struct Inner {
    view: NodeView,
    blocks: Ring<Final>,
    /// Blocks that the node had pruned before they could be read; a running total.
    skipped: u64,
    /// Its clock is not used.
    doubted: bool,
    /// Of its clock; `None` until it has told its time.
    offset: Option<Offset>,
    /// Its final height at its first answer. Until the stream has reached it, silence says nothing.
    backlog_height: Option<u64>,
    /// The final heights that it has told and its stream has not reached, the oldest first.
    unread: VecDeque<Awaited>,
    /// The height that its stream waits for, and since when.
    awaited: Awaited,
    /// What it holds, as far as it has answered since its stream was opened.
    held_chain: HeldChain,
    /// The stream that is open has shown a block.
    has_streamed: bool,
    /// By its last answer. One answer is not enough: a node's status may be a moment behind its stream.
    suspected_fall: Option<Fall>,
    /// By two answers in a row; the last such fall.
    fall: Option<Fall>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Awaited {
    height: u64,
    since_ms: u64,
}

/// Which chain a node holds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldChain {
    /// The one that is followed, or that is not known.
    Followed,
    /// No block.
    Nothing,
    /// Less than it had: it fetches the chain again, or has begun another one.
    Less,
}

/// Shared by the tasks that follow the node and by readers. It is locked briefly, never across an await.
pub(crate) struct Node {
    inner: Mutex<Inner>,
}

/// The position of one reader at one node.
#[derive(Debug, Clone, Copy)]
pub(crate) struct NodeCursor {
    blocks: Cursor,
    skipped: u64,
}

impl Inner {
    /// To be called with a final height that was requested after the newest block of the open stream.
    fn see_fall(&mut self, told: u64, now_ms: u64) {
        let from = self.view.final_height;
        let fall = Fall { from, to: told, shown_at_ms: self.awaited.since_ms, at_ms: now_ms };
        let fall = Some(fall).filter(|_| self.has_streamed && told < from);
        match (self.suspected_fall, fall) {
            (Some(first), Some(again)) if first.from == again.from => {
                self.fall = Some(Fall { to: first.to.min(again.to), ..first });
                self.suspected_fall = self.fall;
            }
            _ => self.suspected_fall = fall,
        }
    }

    /// Blocks that are timed on arrival and read late would show progress where there is none.
    fn lags(&self) -> bool {
        let is_late = |told: &Awaited| self.view.answered_at_ms > Some(told.since_ms + MAX_LAG_MS);
        self.view.block_clock.is_none() && self.unread.front().is_some_and(is_late)
    }

    /// When a stream that lags has last delivered a block.
    fn lagging_block_ms(&self) -> Option<u64> {
        (self.view.following && self.has_streamed && self.lags()).then_some(self.awaited.since_ms)
    }
}

/// The news about a node for one reader.
pub(crate) struct News {
    pub view: NodeView,
    pub blocks: Vec<Final>,
    pub lost: u64,
    /// The stream still delivers blocks from before the observer's start, or lags.
    pub has_backlog: bool,
    lagging_block_ms: Option<u64>,
    pub fall: Option<Fall>,
}

impl News {
    /// The stream lags though it delivers blocks, which that of a node that hangs does not.
    pub fn outruns_stream(&self, now_ms: u64) -> bool {
        self.lagging_block_ms.is_some_and(|at_ms| now_ms < at_ms + BATCH_MS)
    }
}

impl NodeView {
    /// The final height to show: a node that has lost its data is where it says, not where it was.
    pub fn held_height(&self) -> u64 {
        if self.has_lost_blocks { self.told_final_height.min(self.final_height) } else { self.final_height }
    }

    /// See [`NodeObserved::read_until_ms`](netsplit_plan::experiment::NodeObserved::read_until_ms).
    pub(crate) fn read_until_ms(&self) -> Option<u64> {
        let asked_at_ms = self.answered_at_ms.filter(|_| self.clock.is_none())?;
        Some(if self.told_final_height <= self.final_height { asked_at_ms } else { 0 })
    }

    /// How far its head is above its final height. `height` is the one after the head.
    pub(crate) fn unfinal_blocks(&self) -> u64 {
        self.height.saturating_sub(1).saturating_sub(self.told_final_height.max(self.final_height))
    }

    pub(crate) fn is_mute(&self, now_ms: u64) -> bool {
        self.asked_at_ms > self.answered_at_ms
            && self.answered_at_ms.is_some_and(|at_ms| at_ms + MUTE_MS <= now_ms)
    }
}

impl Node {
    pub fn new(name: &str, capacity: usize) -> Self {
        let view = NodeView { name: name.to_owned(), ..NodeView::default() };
        Self {
            inner: Mutex::new(Inner {
                view,
                blocks: Ring::new(capacity),
                skipped: 0,
                doubted: false,
                offset: None,
                backlog_height: None,
                unread: VecDeque::new(),
                awaited: Awaited::default(),
                held_chain: HeldChain::Followed,
                has_streamed: false,
                suspected_fall: None,
                fall: None,
            }),
        }
    }

    pub fn view(&self) -> NodeView {
        self.inner.lock().view.clone()
    }

    /// For a reader that starts now.
    pub fn cursor(&self) -> NodeCursor {
        let inner = self.inner.lock();
        NodeCursor { blocks: inner.blocks.end(), skipped: inner.skipped }
    }

    /// For a reader that knows the node's blocks up to a height.
    pub fn cursor_after(&self, height: u64) -> NodeCursor {
        let inner = self.inner.lock();
        NodeCursor { blocks: inner.blocks.first(|block| block.height > height), skipped: inner.skipped }
    }

    pub fn news(&self, cursor: &mut NodeCursor) -> News {
        let inner = self.inner.lock();
        let (blocks, overflown) = inner.blocks.read(&mut cursor.blocks);
        let news = News {
            blocks: blocks.cloned().collect(),
            lost: overflown + (inner.skipped - cursor.skipped),
            view: inner.view.clone(),
            has_backlog: inner.backlog_height > Some(inner.view.final_height) || inner.lags(),
            lagging_block_ms: inner.lagging_block_ms(),
            fall: inner.fall,
        };
        cursor.skipped = inner.skipped;
        news
    }

    /// Its stream begins at that height.
    pub fn connected(&self, height: u64, now_ms: u64) {
        let inner = &mut *self.inner.lock();
        inner.awaited = Awaited { height, since_ms: now_ms };
        inner.has_streamed = false;
        inner.view.following = true;
        inner.view.error = None;
    }

    pub fn held_chain(&self) -> HeldChain {
        self.inner.lock().held_chain
    }

    /// Its blocks so far were of a chain that no node holds any more.
    pub fn forget_blocks(&self) {
        let inner = &mut *self.inner.lock();
        inner.unread.clear();
        inner.held_chain = HeldChain::Followed;
        inner.awaited = Awaited::default();
        inner.view.final_height = 0;
        inner.view.final_id = None;
        inner.view.last_final_at_ms = None;
    }

    pub fn disconnected(&self, reason: &str) {
        let inner = &mut *self.inner.lock();
        inner.held_chain = HeldChain::Followed;
        let view = &mut inner.view;
        view.following = false;
        view.dialled = Arc::default();
        view.peers = 0;
        view.error = Some(reason.to_owned());
    }

    pub fn failed(&self, error: &ClientError) {
        if matches!(error, ClientError::Unusable { .. }) {
            self.inner.lock().view.unusable = Some(Complaint::of(error));
        }
    }

    pub fn requested(&self, at_ms: u64) {
        self.inner.lock().view.asked_at_ms = Some(at_ms);
    }

    pub fn doubt(&self) {
        self.inner.lock().doubted = true;
    }

    /// Records the answer to the request of that time.
    pub fn status(&self, state: NodeState, requested_at_ms: u64, now_ms: u64) {
        let inner = &mut *self.inner.lock();
        if let Some(reported_ms) = state.time_ms {
            let newest = Offset::of(requested_at_ms, reported_ms, now_ms);
            inner.offset = Some(inner.offset.map_or(newest, |known| known.and(newest)));
        }
        inner.backlog_height = Some(inner.backlog_height.unwrap_or(u64::MAX).min(state.final_height));
        inner.unread.retain(|told| told.height <= state.final_height);
        if state.final_height > inner.view.final_height && inner.unread.len() < MAX_UNREAD {
            inner.unread.push_back(Awaited { height: state.final_height, since_ms: now_ms });
        }
        // An older answer may be from before its newest block.
        if inner.view.following && requested_at_ms > inner.awaited.since_ms {
            inner.held_chain = match state.final_height {
                height if height + 1 < inner.awaited.height => HeldChain::Less,
                0 => HeldChain::Nothing,
                _ => HeldChain::Followed,
            };
            inner.view.has_lost_blocks = inner.held_chain == HeldChain::Less;
            inner.see_fall(state.final_height, now_ms);
        }
        let view = &mut inner.view;
        view.answered_at_ms = Some(requested_at_ms);
        view.clock = state.time_ms.map(|reported_ms| ToldTime::new(requested_at_ms, reported_ms, now_ms));
        view.version = state.version;
        view.height = state.height;
        view.told_final_height = state.final_height;
        // Some APIs list all members of a cluster, and a node may have dialled its own address.
        let is_other = |peer: &String| *peer != view.name && *peer != state.identity;
        let connected = state.peers.into_iter().filter(|peer| peer.connected).map(|peer| peer.name);
        view.neighbours = connected.filter(is_other).collect();
        view.dialled = state.dialled.into_iter().filter(is_other).collect();
        view.identity = state.identity;
        view.attack_acts = state.attack_acts;
        view.consensus = Arc::new(state.consensus);
        view.peers = view.neighbours.len() as u32;
        view.catching_up = state.catching_up;
        view.mempool = state.mempool;
    }

    /// Returns when the block became final, on the observer's clock: the node's time less the offset of its
    /// clock, and `now_ms` at the latest. That also stands in if the node tells no time or its clock is not
    /// used.
    pub fn block(&self, block: &BlockSeen, now_ms: u64) -> u64 {
        let inner = &mut *self.inner.lock();
        let claimed_ms = block.final_at_ms.filter(|_| !inner.doubted);
        let corrected = |claimed_ms| inner.offset.map_or(claimed_ms, |offset| offset.correct(claimed_ms));
        let at_ms = claimed_ms.map_or(now_ms, |claimed_ms| corrected(claimed_ms).min(now_ms));
        // If the node reports no time of its own, that of the block is from its adapter's poll.
        let is_polled = inner.view.clock.is_none();
        inner.blocks.push(Final { is_polled, ..Final::of(block, at_ms, claimed_ms.is_none()) });
        inner.unread.retain(|told| told.height > block.height);
        inner.awaited = Awaited { height: block.height + 1, since_ms: now_ms };
        inner.held_chain = HeldChain::Followed;
        inner.has_streamed = true;
        let view = &mut inner.view;
        // The last status may be older than this block.
        view.height = view.height.max(block.height + 1);
        view.has_lost_blocks = false;
        view.final_height = block.height;
        view.final_id = Some(block.id.to_string());
        view.last_final_at_ms = Some(at_ms);
        view.block_clock = block.final_at_ms.map(|reported_ms| ToldTime::new(now_ms, reported_ms, now_ms));
        at_ms
    }

    /// Another block at a height that the node has reported before.
    pub fn replaced(&self, block: &BlockSeen, now_ms: u64) {
        self.inner.lock().blocks.push(Final::of(block, now_ms, true));
    }

    pub fn joined(&self, height: u64) {
        self.inner.lock().view.joined_height = height;
    }

    pub fn skipped(&self, blocks: u64) {
        self.inner.lock().skipped += blocks;
    }
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::PeerState;

    use super::*;

    #[test]
    fn a_node_is_not_its_own_peer() {
        let node = Node::new("a", 16);
        let peer =
            |name: &str| PeerState { name: name.to_owned(), connected: true, last_error: String::new() };
        let state = NodeState {
            identity: "key-a".to_owned(),
            peers: ["a", "key-a", "b"].map(peer).into(),
            dialled: ["key-a", "key-b"].map(str::to_owned).into(),
            ..NodeState::default()
        };
        node.status(state, 0, 0);
        let view = node.view();
        assert_eq!((view.peers, view.neighbours.join(" ")), (1, "b".to_owned()));
        assert_eq!(view.dialled.join(" "), "key-b");
    }

    #[test]
    fn a_node_is_not_watched_while_blocks_without_a_time_arrive_late() {
        let node = Node::new("a", 16);
        let tell = |final_height, at_ms| {
            node.status(NodeState { final_height, ..NodeState::default() }, at_ms, at_ms);
        };
        let block = |height| BlockSeen {
            height,
            id: Id([0; 32]),
            time_ms: 0,
            final_at_ms: None,
            poll_lag_ms: 0,
            state_root: None,
            transactions: 0,
            transaction_ids: Vec::new(),
            failed: Vec::new(),
        };
        let lags = || node.news(&mut node.cursor()).has_backlog;
        node.connected(1, 0);
        tell(0, 0);
        tell(9, 100);
        node.block(&block(1), 200);
        tell(9, 1_000);
        assert!(!lags());
        tell(9, 1_500);
        assert!(lags());
        let news = node.news(&mut node.cursor());
        assert!(news.outruns_stream(1_500) && !news.outruns_stream(200 + BATCH_MS));
        node.block(&block(9), 1_600);
        assert!(!lags());
    }
}

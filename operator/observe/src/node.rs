//! Keeps the state of one node up to date from its statuses and blocks.

use std::collections::VecDeque;
use std::sync::Arc;

use netsplit_chain_api::{BlockSeen, ClientError, Complaint, Id, NodeState};
use netsplit_plan::experiment::Fall;
use parking_lot::Mutex;

use crate::offset::Offset;
use crate::ring::{Cursor, Ring};
use crate::view::{NodeView, ReportedTime};

/// How long a block without its own timestamp may take to arrive after the node's status has reported its
/// height. After this time, the stream counts as lagging.
const MAX_LAG_MS: u64 = 1_000;
/// A lagging stream reads its blocks in batches. This is the longest time that one batch may take.
const BATCH_MS: u64 = 5_000;
const MAX_UNREAD: usize = 256;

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
    pub replaces: Option<Id>,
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
            replaces: None,
        }
    }
}

struct Inner {
    view: NodeView,
    blocks: Ring<Final>,
    /// The total number of blocks that the node pruned before they could be read.
    skipped: u64,
    /// Whether the timestamps in the node's blocks are ignored.
    ignores_timestamps: bool,
    /// The offset of the node's clock, or `None` until the node has reported its time.
    offset: Option<Offset>,
    /// The lowest final height that the node has reported in a status, normally that of its first answer.
    /// Until the stream has reached this height, the absence of new blocks means nothing.
    backlog_height: Option<u64>,
    /// The final heights that the node has reported but the stream has not reached yet, oldest first.
    unread: VecDeque<Awaited>,
    /// The height that the stream is waiting for, and when it began to wait.
    awaited: Awaited,
    /// Which chain the node has, according to its answers since the stream was opened.
    held_chain: HeldChain,
    /// Whether the current stream has delivered a block.
    has_streamed: bool,
    /// A drop in the final height that only the last answer shows. One answer is not enough, because a node's
    /// status may briefly lag behind its stream.
    suspected_fall: Option<Fall>,
    /// The last drop in the final height that two consecutive answers have confirmed.
    fall: Option<Fall>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Awaited {
    height: u64,
    since_ms: u64,
}

/// The chain that a node has, compared with the one that the observer follows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HeldChain {
    /// The node has the followed chain, or nothing is known to the contrary.
    Followed,
    /// The node has no blocks.
    Nothing,
    /// The node has fewer blocks than before. It is either fetching the chain again, or has started a new
    /// one.
    Less,
}

/// The state of one node, shared between the tasks that follow it and the readers. The lock is only taken
/// briefly, and never across an await.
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
    /// Checks whether the node's final height has dropped. `reported` must come from a status that was
    /// requested after the newest block of the open stream arrived.
    fn check_fall(&mut self, reported: u64, now_ms: u64) {
        let from = self.view.final_height;
        let fall = Fall { from, to: reported, shown_at_ms: self.awaited.since_ms, at_ms: now_ms };
        let fall = (self.has_streamed && reported < from).then_some(fall);
        match (self.suspected_fall, fall) {
            (Some(first), Some(again)) if first.from == again.from => {
                self.fall = Some(Fall { to: first.to.min(again.to), ..first });
                self.suspected_fall = self.fall;
            }
            _ => self.suspected_fall = fall,
        }
    }

    /// Returns whether the stream lags behind the node's status. This only matters for blocks that are
    /// timestamped on arrival: if they are read late, they suggest progress where there is none.
    fn lags(&self) -> bool {
        let is_late = |reported: &Awaited| self.view.answered_at_ms > Some(reported.since_ms + MAX_LAG_MS);
        self.view.block_clock.is_none() && self.unread.front().is_some_and(is_late)
    }

    /// Returns when the stream last delivered a block, if it is lagging.
    fn lagging_block_ms(&self) -> Option<u64> {
        (self.view.following && self.has_streamed && self.lags()).then_some(self.awaited.since_ms)
    }
}

/// What has changed at a node since one reader last read it.
pub(crate) struct News {
    pub view: NodeView,
    pub blocks: Vec<Final>,
    pub lost: u64,
    /// Whether the stream is still delivering blocks from before the observer started, or is lagging.
    pub has_backlog: bool,
    lagging_block_ms: Option<u64>,
    pub fall: Option<Fall>,
}

impl News {
    /// Returns whether the stream is lagging but still delivers blocks. The stream of a hung node delivers
    /// none.
    pub fn outruns_stream(&self, now_ms: u64) -> bool {
        self.lagging_block_ms.is_some_and(|at_ms| now_ms < at_ms + BATCH_MS)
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
                ignores_timestamps: false,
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

    /// Returns a cursor for a reader that starts now.
    pub fn cursor(&self) -> NodeCursor {
        let inner = self.inner.lock();
        NodeCursor { blocks: inner.blocks.end(), skipped: inner.skipped }
    }

    /// Returns a cursor for a reader that already knows the node's blocks up to `height`.
    pub fn cursor_after(&self, height: u64) -> NodeCursor {
        let inner = self.inner.lock();
        NodeCursor { blocks: inner.blocks.first(|block| block.height > height), skipped: inner.skipped }
    }

    /// Returns the node's latest report of `height`, if that is still kept.
    pub fn block_at(&self, height: u64) -> Option<Final> {
        let inner = self.inner.lock();
        // Entries beyond a lower block may belong to a chain that the node has lost.
        let nearest = inner.blocks.newest_first().find(|block| block.height <= height);
        nearest.filter(|block| block.height == height).cloned()
    }

    /// Returns the kept blocks of the node's current chain up to `height`, newest first.
    pub fn blocks_up_to(&self, height: u64) -> Vec<Final> {
        let inner = self.inner.lock();
        let mut blocks: Vec<Final> = Vec::new();
        for block in
            inner.blocks.newest_first().filter(|block| block.height <= height.min(inner.view.final_height))
        {
            if blocks.last().is_none_or(|newer| block.height < newer.height) {
                blocks.push(block.clone());
            }
        }
        blocks
    }

    /// Returns the id that the node has last reported at this block's height, if that is a different one.
    pub fn replaced_by(&self, block: &BlockSeen) -> Option<Id> {
        let inner = self.inner.lock();
        let earlier = inner.blocks.newest_first().find(|earlier| earlier.height == block.height)?;
        Some(earlier.id).filter(|id| *id != block.id)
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

    /// Records that the node's stream has opened, starting at `height`.
    pub fn connected(&self, height: u64, now_ms: u64) {
        let inner = &mut *self.inner.lock();
        inner.awaited = Awaited { height, since_ms: now_ms };
        inner.has_streamed = false;
        inner.view.following = true;
        inner.view.error = None;
        inner.view.is_connection_refused = false;
    }

    pub fn held_chain(&self) -> HeldChain {
        self.inner.lock().held_chain
    }

    /// Forgets the node's blocks, because they belong to a chain that no node has any more.
    pub fn forget_blocks(&self) {
        let inner = &mut *self.inner.lock();
        inner.unread.clear();
        inner.held_chain = HeldChain::Followed;
        inner.awaited = Awaited::default();
        inner.view.final_height = 0;
        inner.view.final_id = None;
        inner.view.last_final_at_ms = None;
    }

    pub fn disconnected(&self, reason: &str, is_connection_refused: bool) {
        let inner = &mut *self.inner.lock();
        inner.held_chain = HeldChain::Followed;
        let view = &mut inner.view;
        view.following = false;
        view.dialled = Arc::default();
        view.peers = 0;
        view.error = Some(reason.to_owned());
        view.is_connection_refused = is_connection_refused;
    }

    pub fn failed(&self, error: &ClientError) {
        let view = &mut self.inner.lock().view;
        if !matches!(error, ClientError::Unreachable { .. }) {
            view.refused_at_ms = Some(crate::now_ms());
        }
        if error.is_unusable() {
            view.unusable = Some(Complaint::of(error));
        }
    }

    pub fn requested(&self, at_ms: u64) {
        self.inner.lock().view.asked_at_ms = Some(at_ms);
    }

    pub fn ignore_timestamps(&self) {
        self.inner.lock().ignores_timestamps = true;
    }

    /// Records the answer to the status request that was sent at `requested_at_ms`.
    pub fn status(&self, state: NodeState, requested_at_ms: u64, now_ms: u64) {
        let inner = &mut *self.inner.lock();
        if let Some(reported_ms) = state.time_ms {
            let newest = Offset::of(requested_at_ms, reported_ms, now_ms);
            inner.offset = Some(inner.offset.map_or(newest, |known| known.and(newest)));
        }
        inner.backlog_height = Some(inner.backlog_height.unwrap_or(u64::MAX).min(state.final_height));
        inner.unread.retain(|reported| reported.height <= state.final_height);
        if state.final_height > inner.view.final_height && inner.unread.len() < MAX_UNREAD {
            inner.unread.push_back(Awaited { height: state.final_height, since_ms: now_ms });
        }
        // The answer to an older request may predate the node's newest block.
        if inner.view.following && requested_at_ms > inner.awaited.since_ms {
            inner.held_chain = match state.final_height {
                height if height + 1 < inner.awaited.height => HeldChain::Less,
                0 => HeldChain::Nothing,
                _ => HeldChain::Followed,
            };
            inner.view.has_lost_blocks = inner.held_chain == HeldChain::Less;
            inner.check_fall(state.final_height, now_ms);
        }
        let view = &mut inner.view;
        view.answered_at_ms = Some(requested_at_ms);
        view.clock = state.time_ms.map(|reported_ms| ReportedTime::new(requested_at_ms, reported_ms, now_ms));
        view.version = state.version;
        view.sidecar_versions = state.sidecar_versions;
        view.versions_age_ms = state.versions_age_ms;
        view.height = state.height;
        view.told_final_height = state.final_height;
        view.lowest_height = state.lowest_height;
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

    /// Records a final block, and returns when it became final on the observer's clock.
    ///
    /// That is the node's timestamp corrected by the offset of its clock, but no later than `now_ms`. It is
    /// `now_ms` if the node reports no timestamp, or if its timestamps are ignored.
    pub fn block(&self, block: &BlockSeen, replaces: Option<Id>, now_ms: u64) -> u64 {
        let inner = &mut *self.inner.lock();
        let claimed_ms = block.final_at_ms.filter(|_| !inner.ignores_timestamps);
        let corrected = |claimed_ms| inner.offset.map_or(claimed_ms, |offset| offset.correct(claimed_ms));
        let at_ms = claimed_ms.map_or(now_ms, |claimed_ms| corrected(claimed_ms).min(now_ms));
        // If the node does not report its own time, the block's timestamp comes from its adapter's poll.
        let is_polled = inner.view.clock.is_none();
        inner.blocks.push(Final { is_polled, replaces, ..Final::of(block, at_ms, claimed_ms.is_none()) });
        inner.unread.retain(|reported| reported.height > block.height);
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
        view.block_clock =
            block.final_at_ms.map(|reported_ms| ReportedTime::new(now_ms, reported_ms, now_ms));
        at_ms
    }

    /// Records a block at a height that the node has already reported.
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
        let report = |final_height, at_ms| {
            node.status(NodeState { final_height, ..NodeState::default() }, at_ms, at_ms);
        };
        let block = |height| BlockSeen { height, ..BlockSeen::default() };
        let lags = || node.news(&mut node.cursor()).has_backlog;
        node.connected(1, 0);
        report(0, 0);
        report(9, 100);
        node.block(&block(1), None, 200);
        report(9, 1_000);
        assert!(!lags());
        report(9, 1_500);
        assert!(lags());
        let news = node.news(&mut node.cursor());
        assert!(news.outruns_stream(1_500) && !news.outruns_stream(200 + BATCH_MS));
        node.block(&block(9), None, 1_600);
        assert!(!lags());
    }
}

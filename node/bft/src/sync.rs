//! Value sync: decided blocks that this node has missed, fetched ahead from several neighbours at once.
//!
//! A block is proven by its commit, which is checked when its turn comes, since its validators are known only
//! then. Until then a limit in bytes bounds what is kept.
//!
//! Blocks are applied in order, so one peer that is slow to deliver the next block delays all the others.
//! Such a peer loses its requests to an idle peer and gets a strike. After that it is asked only for blocks
//! that no peer with fewer strikes has.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_core::{Commit, Height};

use crate::bodies::Pieces;
use crate::io::PeerId;
use crate::message::{SyncResponse, limits};

/// The maximum number of heights that are fetched ahead. `WINDOW_BYTES` limits the bytes kept for them.
const WINDOW: u64 = 128;
const WINDOW_BYTES: usize = 32 * 1024 * 1024;
/// The maximum number of heights that are requested from one peer at a time.
const IN_FLIGHT: usize = 32;
/// How long a peer gets no requests after it failed to answer. `WRONG` is the same for a wrong answer.
const SILENT: Duration = Duration::from_secs(1);
const WRONG: Duration = Duration::from_mins(1);
/// The number of timeout periods that the next block may take while another peer is idle, however steadily
/// its pieces arrive. Each strike of the idle peer adds one period. If all links are slow, the allowed time
/// therefore grows until it is enough.
const PATIENCE: u32 = 2;
/// The time after which one strike is forgiven.
const STRIKE_LASTS: Duration = Duration::from_secs(30);
const MAX_STRIKES: u32 = 30;

#[derive(Debug)]
struct Fetch {
    peer: PeerId,
    requested: Duration,
    deadline: Duration,
    commit: Option<Commit>,
    pieces: Option<Pieces>,
}

/// A block that arrived whole.
#[derive(Clone, Debug)]
pub(crate) struct Ready {
    pub bytes: Bytes,
    pub commit: Commit,
    pub peer: PeerId,
}

#[derive(Debug, Default)]
pub(crate) struct Sync {
    fetches: BTreeMap<Height, Fetch>,
    ready: BTreeMap<Height, Ready>,
    left_out: BTreeMap<PeerId, Duration>,
    /// The height up to which each peer has pruned its blocks.
    floors: BTreeMap<PeerId, Height>,
    /// The time at which all strikes of each peer will be forgiven. A peer gets a strike each time that it
    /// fails to deliver.
    forgiven: BTreeMap<PeerId, Duration>,
    turn: usize,
    /// Size of the largest recent block, an estimate for those in flight.
    block_bytes: usize,
}

/// A request to `peer` for `count` blocks, starting at height `from`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Request {
    pub peer: PeerId,
    pub from: Height,
    pub count: u8,
}

impl Sync {
    /// Creates the state. `seed` determines which peer is asked first.
    pub fn new(seed: u64) -> Self {
        Self { turn: seed as usize, ..Self::default() }
    }

    /// Returns the next requests to send, given the heights that this node and its neighbours are deciding.
    pub fn requests(
        &mut self,
        height: Height,
        peers: impl Iterator<Item = (PeerId, Height)>,
        now: Duration,
        timeout: Duration,
    ) -> Vec<Request> {
        self.left_out.retain(|_, until| *until > now);
        self.forgiven.retain(|_, at| *at > now);
        let peers: Vec<_> =
            peers.filter(|(peer, at)| *at > height && !self.left_out.contains_key(peer)).collect();
        let Some(top) = peers.iter().map(|(_, at)| *at).max() else { return Vec::new() };
        self.replace_slow_peer(height, &peers, now, timeout);
        let ahead = (WINDOW_BYTES / self.block_bytes.max(1)).clamp(4, WINDOW as usize) as u64;
        let mut requests: Vec<Request> = Vec::new();
        for at in height..top.min(height + ahead) {
            if self.fetches.contains_key(&at) || self.ready.contains_key(&at) {
                continue;
            }
            // Consecutive heights go to one peer, as many as fit into one request.
            let last = requests
                .last_mut()
                .filter(|r| r.from + u64::from(r.count) == at && r.count < limits::SYNC_COUNT);
            let peer = match &last {
                Some(request) if self.can_ask(request.peer, at, &peers) => Some(request.peer),
                _ => self.next_peer(at, &peers, now),
            };
            let Some(peer) = peer else { break };
            match last {
                Some(request) if request.peer == peer => request.count += 1,
                _ => requests.push(Request { peer, from: at, count: 1 }),
            }
            self.fetches.insert(
                at,
                Fetch { peer, requested: now, deadline: now + timeout, commit: None, pieces: None },
            );
        }
        requests
    }

    fn replace_slow_peer(
        &mut self,
        height: Height,
        peers: &[(PeerId, Height)],
        now: Duration,
        timeout: Duration,
    ) {
        let Some(&Fetch { peer: slow, requested, .. }) = self.fetches.get(&height) else { return };
        let idle = self.holders(height, peers).filter(|peer| self.in_flight(*peer) == 0);
        let Some(strikes) = idle.map(|peer| self.strikes(&peer, now)).min() else { return };
        if now >= requested + timeout * (PATIENCE + strikes) {
            self.fetches.retain(|_, fetch| fetch.peer != slow);
            self.strike(slow, now);
            self.left_out.insert(slow, now + SILENT);
        }
    }

    fn strike(&mut self, peer: PeerId, now: Duration) {
        let strikes = (self.strikes(&peer, now) + 1).min(MAX_STRIKES);
        self.forgiven.insert(peer, now + STRIKE_LASTS * strikes);
    }

    fn strikes(&self, peer: &PeerId, now: Duration) -> u32 {
        let left = self.forgiven.get(peer).map_or(Duration::ZERO, |at| at.saturating_sub(now));
        left.as_millis().div_ceil(STRIKE_LASTS.as_millis()) as u32
    }

    /// Returns the peers that claim to have this block and are not temporarily excluded.
    fn holders(&self, at: Height, peers: &[(PeerId, Height)]) -> impl Iterator<Item = PeerId> {
        let has = move |(peer, top): &&(PeerId, Height)| {
            *top > at
                && self.floors.get(peer).is_none_or(|floor| at > *floor)
                && !self.left_out.contains_key(peer)
        };
        peers.iter().filter(has).map(|(peer, _)| *peer)
    }

    fn in_flight(&self, peer: PeerId) -> usize {
        self.fetches.values().filter(|fetch| fetch.peer == peer).count()
    }

    fn can_ask(&self, peer: PeerId, at: Height, peers: &[(PeerId, Height)]) -> bool {
        self.holders(at, peers).any(|holder| holder == peer) && self.in_flight(peer) < IN_FLIGHT
    }

    /// Chooses the peer to ask for a block. The peers with the fewest strikes take turns.
    fn next_peer(&mut self, at: Height, peers: &[(PeerId, Height)], now: Duration) -> Option<PeerId> {
        self.turn = self.turn.wrapping_add(1);
        let fewest = self.holders(at, peers).map(|peer| self.strikes(&peer, now)).min()?;
        let is_free = |peer: &PeerId| self.strikes(peer, now) == fewest && self.in_flight(*peer) < IN_FLIGHT;
        let free: Vec<PeerId> = self.holders(at, peers).filter(is_free).collect();
        Some(free[self.turn.checked_rem(free.len())?])
    }

    /// Returns the next time at which [`Self::expire`] has something to do.
    pub fn deadline(&self) -> Option<Duration> {
        self.fetches.values().map(|fetch| fetch.deadline).min()
    }

    /// Gives up on answers that are overdue.
    pub fn expire(&mut self, now: Duration) {
        let late: BTreeSet<PeerId> =
            self.fetches.values().filter(|fetch| fetch.deadline <= now).map(|fetch| fetch.peer).collect();
        self.fetches.retain(|_, fetch| fetch.deadline > now);
        for peer in late {
            self.strike(peer, now);
            self.left_out.insert(peer, now + SILENT);
        }
    }

    /// Handles a response. It is ignored unless it was requested from this peer.
    pub fn response(
        &mut self,
        from: PeerId,
        response: &Arc<SyncResponse>,
        now: Duration,
        timeout: Duration,
        max_bytes: usize,
    ) {
        let Some(fetch) = self.fetches.get_mut(&response.height).filter(|fetch| fetch.peer == from) else {
            return;
        };
        if response.total == 0 {
            self.fetches.remove(&response.height);
            let floor = self.floors.entry(from).or_default();
            *floor = (*floor).max(response.height);
            // The peer may have pruned many blocks in good faith, so they count as a single strike.
            if self.strikes(&from, now) == 0 {
                self.strike(from, now);
            }
            return;
        }
        if fetch.pieces.is_none() {
            fetch.pieces = Pieces::new(response.total, max_bytes);
        }
        let Some(pieces) =
            fetch.pieces.as_mut().filter(|pieces| pieces.total() == usize::from(response.total))
        else {
            return;
        };
        if !pieces.add(response.index, response.bytes.clone()) {
            return;
        }
        if let Some(commit) = &response.commit {
            fetch.commit = Some(commit.clone());
        }
        fetch.deadline = now + timeout;
        if let (Some(bytes), Some(commit)) = (pieces.join(), fetch.commit.clone()) {
            self.block_bytes = bytes.len().max(self.block_bytes / 2);
            self.fetches.remove(&response.height);
            self.ready.insert(response.height, Ready { bytes, commit, peer: from });
        }
        // Each answer also extends the deadlines of the same peer's later ones.
        for fetch in self.fetches.values_mut().filter(|fetch| fetch.peer == from) {
            fetch.deadline = fetch.deadline.max(now + timeout);
        }
    }

    pub fn take(&mut self, height: Height) -> Option<Ready> {
        self.ready.remove(&height)
    }

    pub fn is_ready(&self, height: Height) -> bool {
        self.ready.contains_key(&height)
    }

    /// Penalizes a peer that answered wrongly: its blocks are dropped, and it gets no requests for a while.
    pub fn blame(&mut self, peer: PeerId, now: Duration) {
        self.ready.retain(|_, ready| ready.peer != peer);
        self.fetches.retain(|_, fetch| fetch.peer != peer);
        self.left_out.insert(peer, now + WRONG);
    }

    pub fn gone(&mut self, peer: &PeerId) {
        self.fetches.retain(|_, fetch| fetch.peer != *peer);
        self.floors.remove(peer);
    }

    /// Forgets heights below `height`.
    pub fn prune(&mut self, height: Height) {
        self.fetches.retain(|at, _| *at >= height);
        self.ready.retain(|at, _| *at >= height);
    }

    #[cfg(test)]
    fn kept_bytes(&self) -> usize {
        let pieces = self.fetches.values().filter_map(|fetch| fetch.pieces.as_ref()).map(Pieces::bytes);
        pieces.sum::<usize>() + self.ready.values().map(|ready| ready.bytes.len()).sum::<usize>()
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::{Hash, SecretKey};

    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(1);

    fn peer(byte: u8) -> PeerId {
        SecretKey::from_seed([byte; 32]).public()
    }

    fn answer(height: Height, bytes: &'static [u8]) -> Arc<SyncResponse> {
        let commit = Some(Commit::new(height, 0, Hash::ZERO, Vec::new()));
        Arc::new(SyncResponse { height, index: 0, total: 1, commit, bytes: Bytes::from_static(bytes) })
    }

    #[test]
    fn heights_are_fetched_ahead_from_several_peers() {
        let mut sync = Sync::default();
        let peers = [(peer(1), 1000), (peer(2), 1000)];
        let requests = sync.requests(10, peers.into_iter(), Duration::ZERO, TIMEOUT);
        let heights: u64 = requests.iter().map(|r| u64::from(r.count)).sum();
        assert_eq!(heights, 64, "32 in flight for each of two peers");
        assert!(requests.iter().any(|r| r.peer == peer(1)) && requests.iter().any(|r| r.peer == peer(2)));
        assert!(sync.requests(10, peers.into_iter(), Duration::ZERO, TIMEOUT).is_empty());
        for height in 10..74 {
            for (from, _) in peers {
                sync.response(from, &answer(height, b"block"), Duration::ZERO, TIMEOUT, 1 << 20);
            }
            assert!(sync.is_ready(height));
        }
        assert_eq!(sync.kept_bytes(), 64 * 5);
    }

    #[test]
    fn a_silent_peer_is_left_out_and_another_one_asked() {
        let mut sync = Sync::default();
        let both = [(peer(1), 12), (peer(2), 12)];
        let first = sync.requests(10, both.into_iter(), Duration::ZERO, TIMEOUT);
        assert_eq!(first.len(), 1);
        sync.expire(TIMEOUT);
        let second = sync.requests(10, both.into_iter(), TIMEOUT, TIMEOUT);
        assert_eq!(second.len(), 1);
        assert_ne!(first[0].peer, second[0].peer);
    }

    /// Returns the time needed to fetch 1,000 blocks from two peers. Peer 1 answers within 100 ms. Peer 2
    /// always answers its oldest request just before the timeout.
    fn fetch_beside(lie: impl Fn(Height, u8) -> SyncResponse) -> Duration {
        let (mut sync, mut height) = (Sync::default(), 1);
        let peers = [(peer(1), 1001), (peer(2), u64::MAX)];
        for tick in 0..1_000_u32 {
            let now = TIMEOUT / 10 * tick;
            let open = |of| -> Vec<Height> {
                sync.fetches.iter().filter(|(_, fetch)| fetch.peer == of).map(|(at, _)| *at).collect()
            };
            let (honest, lying) = (open(peers[0].0), open(peers[1].0));
            for at in honest {
                sync.response(peers[0].0, &answer(at, b"block"), now, TIMEOUT, 1 << 20);
            }
            if let Some(at) = lying.first().filter(|_| tick % 9 == 0) {
                sync.response(peers[1].0, &Arc::new(lie(*at, (tick / 9) as u8)), now, TIMEOUT, 1 << 20);
            }
            while sync.take(height).is_some() {
                height += 1;
            }
            if height > 1000 {
                return now;
            }
            sync.expire(now);
            sync.requests(height, peers.into_iter(), now, TIMEOUT);
        }
        Duration::MAX
    }

    #[test]
    fn a_peer_that_drips_pieces_or_blocks_or_nothing_costs_seconds() {
        let whole = |height, _| (*answer(height, b"b")).clone();
        let pieces = |height, index| SyncResponse { index, total: 128, ..whole(height, index) };
        let nothing = |height, index| SyncResponse { total: 0, ..whole(height, index) };
        for took in [fetch_beside(whole), fetch_beside(pieces), fetch_beside(nothing)] {
            assert!(took < 6 * TIMEOUT, "{took:?}");
        }
    }

    #[test]
    fn a_block_arrives_although_every_link_is_slow() {
        let mut sync = Sync::default();
        let peers = [(peer(1), 2), (peer(2), 2)];
        for tick in 0..100 {
            let now = TIMEOUT / 2 * tick;
            sync.requests(1, peers.into_iter(), now, TIMEOUT);
            let Some(&Fetch { peer, requested, .. }) = sync.fetches.get(&1) else { break };
            let index = (now.saturating_sub(requested).as_millis() / 500) as u8;
            let piece = SyncResponse { index, total: 10, ..(*answer(1, b"b")).clone() };
            sync.response(peer, &Arc::new(piece), now, TIMEOUT, 1 << 20);
        }
        assert!(sync.is_ready(1));
    }

    #[test]
    fn unrequested_answers_are_ignored() {
        let mut sync = Sync::default();
        sync.response(peer(1), &answer(10, b"block"), Duration::ZERO, TIMEOUT, 1 << 20);
        assert!(!sync.is_ready(10));
        sync.requests(10, [(peer(2), 11)].into_iter(), Duration::ZERO, TIMEOUT);
        sync.response(peer(1), &answer(10, b"block"), Duration::ZERO, TIMEOUT, 1 << 20);
        assert!(!sync.is_ready(10));
    }

    #[test]
    fn large_blocks_shrink_the_window() {
        let mut sync = Sync { block_bytes: 8 * 1024 * 1024, ..Sync::default() };
        let requests = sync.requests(1, [(peer(1), 1000)].into_iter(), Duration::ZERO, TIMEOUT);
        assert_eq!(requests.iter().map(|r| u64::from(r.count)).sum::<u64>(), 4);
    }

    #[test]
    fn a_peer_that_pruned_a_height_is_not_asked_again() {
        let mut sync = Sync::default();
        sync.requests(10, [(peer(1), 11)].into_iter(), Duration::ZERO, TIMEOUT);
        let missing = SyncResponse { height: 10, index: 0, total: 0, commit: None, bytes: Bytes::new() };
        sync.response(peer(1), &Arc::new(missing), Duration::ZERO, TIMEOUT, 1 << 20);
        assert!(sync.requests(10, [(peer(1), 11)].into_iter(), Duration::ZERO, TIMEOUT).is_empty());
        assert_eq!(sync.requests(10, [(peer(2), 11)].into_iter(), Duration::ZERO, TIMEOUT).len(), 1);
    }
}

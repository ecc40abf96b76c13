//! Relays transactions by announcing them. A node announces ids in batches. A peer requests each missing
//! transaction from one of the nodes that announced it, and from the next one if no answer arrives.
//! Transactions that were not requested are dropped. A transaction that blocks keep leaving out is announced
//! again.
#![allow(missing_debug_implementations, reason = "running parts hold channels and closures, not values")]

pub mod admission;
mod dandelion;
pub mod pool;
mod requests;
pub mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use ahash::HashSet;
use bytes::Bytes;
use netsplit_bft::PeerId;
use netsplit_core::{Hash, Height, SignedTransaction};
use netsplit_net::{Class, Direction, NetEvent, NetHandle, PeerKind, SendError};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::debug;

use crate::admission::{Accepted, AdmissionHandle};
use crate::pool::{Generations, Pool};
use dandelion::Dandelion;
use netsplit_node_peers::Gossip;
use netsplit_node_runtime::metrics::Metrics;
use requests::Requests;
use wire::RelayMessage;

/// How long ids are collected before they are announced.
const COLLECT: Duration = Duration::from_millis(20);
/// The number of collected ids at which they are announced immediately, without waiting for more.
const ENOUGH: usize = 512;
/// The maximum number of ids that wait to be announced to one peer. Further ids are not announced.
const MAX_NEWS: usize = 20_000;
/// The number of ids that are remembered as known to a peer. Up to twice as many are stored, at 8 bytes each.
const MAX_KNOWN: usize = 16_384;
/// The maximum number of undelivered transactions that are requested from one peer. A peer that announces
/// transactions that it does not have can thus fill only its share of the open requests.
const MAX_OWED: usize = 8192;
/// How often the counts of undelivered transactions are reset. Even an honest peer cannot deliver a
/// transaction that became final before it was requested.
const FORGIVE_EVERY: Duration = Duration::from_secs(2);
/// How long a peer has to answer, in addition to the round trip.
const ANSWER: Duration = Duration::from_millis(500);
/// How often this node looks for transactions that blocks have left out, and how long one must have waited.
const REMIND_EVERY: Duration = Duration::from_secs(1);
const LEFT_OUT_AFTER: Duration = Duration::from_secs(2);
/// The maximum number of ids in one repeated announcement. Full blocks also leave transactions out, and in
/// that case these 4 kB are sent to each peer needlessly.
const MAX_REMINDED: usize = 128;

/// Returns the time that a peer needs to fetch a transaction that this node has accepted. If a transaction is
/// older than this, it reaches the peer's pool before any message that is sent now.
pub fn time_to_fetch(round_trip: Duration) -> Duration {
    const CHECKS: Duration = Duration::from_millis(30);
    COLLECT + round_trip + CHECKS
}

struct Peer {
    /// The ids that need no announcement, because they were already announced to the peer or by the peer.
    known: Generations,
    news: Vec<Hash>,
    /// The number of transactions that the peer has recently announced, but not delivered on request.
    owed: usize,
}

/// Spreads this node's transactions, and fetches those of its peers.
pub struct Relay {
    pub net: NetHandle,
    pub pool: Arc<Pool>,
    pub admission: AdmissionHandle,
    pub metrics: Arc<Metrics>,
    gossip: Gossip,
    dandelion: Dandelion,
    /// Whether the node accepts peers that are not configured. If it does, spies can become inbound peers at
    /// will, so stems are forwarded only to outbound peers.
    accepts_strangers: bool,
    peers: HashMap<PeerId, Peer>,
    requests: Requests,
    /// The pool's height when this node last looked for transactions that were left out.
    reminded: Height,
}

impl Relay {
    /// Creates a relay that has no peers yet.
    pub fn new(
        net: NetHandle,
        pool: Arc<Pool>,
        admission: AdmissionHandle,
        metrics: Arc<Metrics>,
        gossip: Gossip,
        accepts_strangers: bool,
    ) -> Self {
        Self {
            net,
            pool,
            admission,
            metrics,
            gossip,
            dandelion: Dandelion::new(rand::random(), Instant::now()),
            accepts_strangers,
            peers: HashMap::new(),
            requests: Requests::default(),
            reminded: 0,
        }
    }

    /// Runs until the network or the admission ends.
    pub async fn run(mut self, mut frames: mpsc::Receiver<NetEvent>, mut accepted: mpsc::Receiver<Accepted>) {
        // This is set only while ids wait to be announced, so that an idle node sleeps.
        let mut flush_at: Option<Instant> = None;
        // This is set while the pool is not empty.
        let mut remind_at: Option<Instant> = None;
        let mut forgiven = Instant::now();
        loop {
            let wake = [flush_at, remind_at, self.requests.next_deadline(), self.dandelion.next_deadline()]
                .into_iter()
                .flatten()
                .min();
            tokio::select! {
                event = frames.recv() => match event {
                    Some(event) => self.on_event(event),
                    None => return,
                },
                news = accepted.recv() => match news {
                    Some(news) => self.on_accepted(news),
                    None => return,
                },
                () = tokio::time::sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
            }
            let now = Instant::now();
            self.request_overdue(now);
            let overdue = self.dandelion.overdue(now);
            self.end_stem(overdue);
            if now >= forgiven + FORGIVE_EVERY {
                self.peers.values_mut().for_each(|peer| peer.owed = 0);
                forgiven = now;
            }
            if remind_at.take_if(|at| *at <= now).is_some() {
                self.remind();
            }
            if remind_at.is_none() && !self.pool.is_empty() {
                remind_at = Some(now + REMIND_EVERY);
            }
            let most = self.peers.values().map(|peer| peer.news.len()).max().unwrap_or(0);
            if most >= ENOUGH || flush_at.is_some_and(|at| at <= now) {
                self.announce();
                flush_at = None;
            } else if most > 0 {
                flush_at = flush_at.or(Some(now + COLLECT));
            }
        }
    }

    fn on_event(&mut self, event: NetEvent) {
        match event {
            NetEvent::PeerUp(key) if self.net.kind(&key) == Some(PeerKind::Light) => {}
            NetEvent::PeerUp(key) => {
                // Announce the whole pool, because after a partition each side has transactions that the
                // other is missing.
                let news = self.pool.ids(MAX_NEWS);
                self.peers.insert(key, Peer { known: Generations::new(MAX_KNOWN), news, owed: 0 });
            }
            NetEvent::PeerDown(key) => {
                self.peers.remove(&key);
                self.dandelion.gone(key);
            }
            NetEvent::Frame(frame) if self.gossip.takes(&frame) => {}
            NetEvent::Frame(frame) => match RelayMessage::from_bytes(&frame.bytes) {
                Ok(RelayMessage::Announce(ids)) => self.on_announce(frame.peer, &ids),
                Ok(RelayMessage::Want(ids)) => self.on_want(frame.peer, &ids),
                Ok(RelayMessage::Transactions(transactions)) => {
                    self.on_transactions(frame.peer, transactions);
                }
                Ok(RelayMessage::Stem(transactions)) => {
                    if !self.admission.stemmed(frame.peer, transactions) {
                        self.metrics.relay_dropped.inc();
                    }
                }
                Err(error) => {
                    self.metrics.malformed.inc();
                    debug!(peer = %frame.peer, %error, "relay frame dropped");
                }
            },
        }
    }

    fn extend_stem(&mut self, from: Option<PeerId>, transactions: Vec<Arc<SignedTransaction>>) {
        let chosen = self
            .net
            .peers()
            .into_iter()
            .filter(|peer| !self.accepts_strangers || peer.direction == Some(Direction::Outbound));
        let peers: Vec<_> =
            chosen.map(|peer| peer.key).filter(|peer| self.net.kind(peer) == Some(PeerKind::Full)).collect();
        let now = Instant::now();
        let Some(relay) = self.dandelion.route(from, &peers, now) else { return self.end_stem(transactions) };
        let (onward, ended): (Vec<_>, _) =
            transactions.into_iter().partition(|one| self.dandelion.hold(one, from, now));
        self.end_stem(ended);
        if wire::stem(&onward).into_iter().any(|frame| self.send(relay, frame).is_err()) {
            self.end_stem(onward);
        }
    }

    fn end_stem(&self, mut transactions: Vec<Arc<SignedTransaction>>) {
        transactions.retain(|transaction| !self.pool.unknown(&[transaction.id()]).is_empty());
        if !self.admission.relayed(None, transactions.into_iter().map(Arc::unwrap_or_clone).collect()) {
            self.metrics.relay_dropped.inc();
        }
    }

    fn on_accepted(&mut self, accepted: Accepted) {
        if !accepted.stem.is_empty() {
            return self.extend_stem(accepted.from, accepted.stem);
        }
        for id in &accepted.ids {
            self.requests.admitted(id);
            self.dandelion.release(id);
        }
        for (key, peer) in &mut self.peers {
            if accepted.from == Some(*key) {
                continue;
            }
            for id in &accepted.ids {
                if peer.news.len() < MAX_NEWS && peer.known.insert(id) {
                    peer.news.push(*id);
                }
            }
        }
    }

    fn on_announce(&mut self, from: PeerId, ids: &[Hash]) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        // Two neighbours often get a transaction at about the same time. If the peer has announced it first,
        // this node does not need to announce it back.
        let crossed: HashSet<&Hash> = ids.iter().filter(|id| !peer.known.insert(id)).collect();
        if !crossed.is_empty() {
            peer.news.retain(|id| !crossed.contains(id));
        }
        let deadline = Instant::now() + ANSWER + self.net.round_trip(&from);
        let unknown = self.pool.unknown(ids);
        let new = unknown.into_iter().filter(|id| self.requests.announced(*id, from, deadline));
        let want: Vec<Hash> = new.take(MAX_OWED.saturating_sub(peer.owed)).collect();
        peer.owed += want.len();
        self.want(from, &want);
    }

    fn want(&mut self, from: PeerId, ids: &[Hash]) {
        for chunk in ids.chunks(wire::MAX_IDS) {
            if self.send(from, wire::want(chunk)).is_err() {
                return;
            }
        }
    }

    fn on_want(&mut self, from: PeerId, ids: &[Hash]) {
        let transactions = self.pool.get_many(ids);
        for frame in wire::transactions(&transactions) {
            if self.send(from, frame).is_err() {
                return;
            }
        }
    }

    fn on_transactions(&mut self, from: PeerId, transactions: Vec<SignedTransaction>) {
        let Some(peer) = self.peers.get_mut(&from) else { return };
        let requested: Vec<SignedTransaction> = transactions
            .into_iter()
            .filter(|transaction| {
                let id = transaction.id();
                peer.known.insert(&id);
                self.requests.arrived(&id)
            })
            .collect();
        peer.owed = peer.owed.saturating_sub(requested.len());
        if !self.admission.relayed(Some(from), requested) {
            self.metrics.relay_dropped.inc();
        }
    }

    fn request_overdue(&mut self, now: Instant) {
        let mut again: HashMap<PeerId, Vec<Hash>> = HashMap::new();
        let net = &self.net;
        for (id, peer) in self.requests.overdue(now, |peer| now + ANSWER + net.round_trip(peer)) {
            again.entry(peer).or_default().push(id);
        }
        for (peer, ids) in again {
            let still_unknown = self.pool.unknown(&ids);
            self.want(peer, &still_unknown);
        }
    }

    /// Announces again the transactions that this node would propose next, if new blocks have left them out.
    /// Otherwise, a peer that abandoned its request or had no room would never hear of them again, and a full
    /// node never proposes them itself.
    fn remind(&mut self) {
        let height = self.pool.height();
        if std::mem::replace(&mut self.reminded, height) == height {
            return;
        }
        let ids = self.pool.next_older_than(LEFT_OUT_AFTER, MAX_REMINDED);
        for peer in self.peers.values_mut() {
            peer.news.extend(&ids);
        }
    }

    fn announce(&mut self) {
        for (key, peer) in &mut self.peers {
            let news = std::mem::take(&mut peer.news);
            for chunk in news.chunks(wire::MAX_IDS) {
                // A peer that is not reading will get these transactions from another peer, or in a block.
                if self.net.send(key, Class::Relay, wire::announce(chunk)).is_err() {
                    self.metrics.dropped(Class::Relay);
                    break;
                }
            }
        }
    }

    fn send(&self, to: PeerId, bytes: Bytes) -> Result<(), SendError> {
        self.net.send(&to, Class::Relay, bytes).inspect_err(|_| self.metrics.dropped(Class::Relay))
    }
}

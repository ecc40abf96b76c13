//! Transactions are relayed by announcement: a node announces ids in batches, and a peer requests those that
//! it lacks from one of the nodes that announced them, then from the next if no answer arrives. Transactions
//! that were not requested are dropped.

mod requests;
mod wire;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use netsplit_bft::PeerId;
use netsplit_core::{Hash, SignedTransaction};
use netsplit_net::{Class, NetEvent, NetHandle, PeerKind, SendError};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tracing::debug;

use crate::admission::{Accepted, AdmissionHandle};
use crate::metrics::Metrics;
use crate::pool::{Generations, Pool};
use requests::Requests;
use wire::RelayMessage;

/// How long ids are collected before they are announced.
const COLLECT: Duration = Duration::from_millis(20);
/// So many ids are announced at once, without waiting for more.
const ENOUGH: usize = 512;
/// Ids that wait to be announced to one peer; further ones are not announced.
const MAX_NEWS: usize = 20_000;
/// Ids that a peer is known to have, twice as many at most (8 bytes each).
const MAX_KNOWN: usize = 16_384;
/// How long a peer has to answer, beside the round trip.
const ANSWER: Duration = Duration::from_millis(500);

/// After this time a transaction that was accepted here reaches a peer's pool before anything that is sent now.
pub(crate) fn time_to_fetch(round_trip: Duration) -> Duration {
    const CHECKS: Duration = Duration::from_millis(30);
    COLLECT + round_trip + CHECKS
}

struct Peer {
    /// Ids that need no announcement: announced to it, or by it.
    known: Generations,
    news: Vec<Hash>,
}

pub(crate) struct Relay {
    pub net: NetHandle,
    pub pool: Arc<Pool>,
    pub admission: AdmissionHandle,
    pub metrics: Arc<Metrics>,
    /// For discovery, whose frames share this class of traffic.
    gossip: mpsc::Sender<(PeerId, Bytes)>,
    peers: HashMap<PeerId, Peer>,
    requests: Requests,
}

impl Relay {
    pub(crate) fn new(
        net: NetHandle,
        pool: Arc<Pool>,
        admission: AdmissionHandle,
        metrics: Arc<Metrics>,
        gossip: mpsc::Sender<(PeerId, Bytes)>,
    ) -> Self {
        Self { net, pool, admission, metrics, gossip, peers: HashMap::new(), requests: Requests::default() }
    }

    /// Runs until the network or the admission ends.
    pub(crate) async fn run(
        mut self,
        mut frames: mpsc::Receiver<NetEvent>,
        mut accepted: mpsc::Receiver<Accepted>,
    ) {
        // Set while something waits to be announced; an idle node sleeps.
        let mut flush_at: Option<Instant> = None;
        loop {
            let wake = [flush_at, self.requests.next_deadline()].into_iter().flatten().min();
            tokio::select! {
                event = frames.recv() => match event {
                    Some(event) => self.on_event(event),
                    None => return,
                },
                news = accepted.recv() => match news {
                    Some(news) => self.on_accepted(&news),
                    None => return,
                },
                () = tokio::time::sleep_until(wake.unwrap_or_else(Instant::now)), if wake.is_some() => {}
            }
            let now = Instant::now();
            self.request_overdue(now);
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
                // After a partition each side has what the other lacks.
                let news = self.pool.ids(MAX_NEWS);
                self.peers.insert(key, Peer { known: Generations::new(MAX_KNOWN), news });
            }
            NetEvent::PeerDown(key) => {
                self.peers.remove(&key);
            }
            NetEvent::Frame(frame) if netsplit_discovery::is_gossip(&frame.bytes) => {
                if let Err(error) = self.gossip.try_send((frame.peer, Bytes::copy_from_slice(&frame.bytes))) {
                    debug!(peer = %frame.peer, %error, "gossip dropped");
                }
            }
            NetEvent::Frame(frame) => match RelayMessage::from_bytes(&frame.bytes) {
                Ok(RelayMessage::Announce(ids)) => self.on_announce(frame.peer, &ids),
                Ok(RelayMessage::Want(ids)) => self.on_want(frame.peer, &ids),
                Ok(RelayMessage::Transactions(transactions)) => {
                    self.on_transactions(frame.peer, transactions);
                }
                Err(error) => {
                    self.metrics.malformed.inc();
                    debug!(peer = %frame.peer, %error, "relay frame dropped");
                }
            },
        }
    }

    fn on_accepted(&mut self, accepted: &Accepted) {
        accepted.ids.iter().for_each(|id| self.requests.admitted(id));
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
        for id in ids {
            peer.known.insert(id);
        }
        let deadline = Instant::now() + ANSWER + self.net.round_trip(&from);
        let unknown = self.pool.unknown(ids);
        let want: Vec<Hash> =
            unknown.into_iter().filter(|id| self.requests.announced(*id, from, deadline)).collect();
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
        if !self.admission.relayed(from, requested) {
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

    fn announce(&mut self) {
        for (key, peer) in &mut self.peers {
            let news = std::mem::take(&mut peer.news);
            for chunk in news.chunks(wire::MAX_IDS) {
                // A peer that does not read gets these from another one, or in a block.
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

//! The registry of peers and their current sessions, which the listener and the dialler share.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Instant;

use bytes::Bytes;
use netsplit_core::PublicKey;
use netsplit_proto::peer::refusal::Reason;
use parking_lot::{Mutex, RwLock};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio_util::sync::CancellationToken;

use crate::config::{NetConfig, StaticPeer};
use crate::distance::Distance;
use crate::handshake::HandshakeError;
use crate::log::LogBudget;
use crate::queue::SendError;
use crate::session::Session;
use crate::{Class, Direction, Inbound, NetEvent, PeerKind, PeerStatus, Traffic};

/// The maximum number of log lines a second about unknown peers.
const STRANGER_LINES: u32 = 5;
const MAX_BANNED: usize = 1024;

#[derive(Debug)]
pub(crate) struct Registry {
    pub config: NetConfig,
    /// A token that stops the whole network when it is cancelled.
    pub stop: CancellationToken,
    pub local_address: OnceLock<SocketAddr>,
    /// The rate limit for log lines about unknown peers.
    pub lines: LogBudget,
    /// The configured peers, and other peers for as long as they have a session.
    peers: RwLock<BTreeMap<PublicKey, Peer>>,
    /// The banned keys, each with the time at which its ban ends.
    banned: Mutex<BTreeMap<PublicKey, Instant>>,
    sinks: [Sink; 3],
    /// The bytes sent and received, indexed by class.
    sent: [AtomicU64; 3],
    received: [AtomicU64; 3],
    random: Mutex<SmallRng>,
}

#[derive(Debug)]
struct Peer {
    name: String,
    is_configured: bool,
    session: Option<Arc<Session>>,
    last_error: Option<String>,
}

/// The destination of the received frames of one class.
#[derive(Debug)]
struct Sink {
    events: mpsc::Sender<NetEvent>,
    bytes: Arc<Semaphore>,
    max_bytes: usize,
}

impl Registry {
    pub(crate) fn new(config: NetConfig) -> (Self, Inbound) {
        let sink = || {
            let (sender, receiver) = mpsc::channel(config.limits.inbound_frames);
            // The limit must admit at least one frame of the maximum size.
            let max_bytes = config.limits.inbound_bytes.max(crate::MAX_FRAME_BYTES);
            (Sink { events: sender, bytes: Arc::new(Semaphore::new(max_bytes)), max_bytes }, receiver)
        };
        let (consensus_sink, consensus) = sink();
        let (relay_sink, relay) = sink();
        let (bulk_sink, bulk) = sink();
        let peers = config.peers.iter().map(|peer| (peer.key, Peer::new(&peer.name, true))).collect();
        let registry = Self {
            stop: CancellationToken::new(),
            local_address: OnceLock::new(),
            lines: LogBudget::new(STRANGER_LINES),
            peers: RwLock::new(peers),
            banned: Mutex::default(),
            sinks: [consensus_sink, relay_sink, bulk_sink],
            sent: Default::default(),
            received: Default::default(),
            random: Mutex::new(SmallRng::seed_from_u64(config.seed)),
            config,
        };
        (registry, Inbound { consensus, relay, bulk })
    }

    pub(crate) fn local_address(&self) -> SocketAddr {
        self.local_address.get().copied().unwrap_or(self.config.listen)
    }

    pub(crate) fn is_configured(&self, key: &PublicKey) -> bool {
        self.peers.read().get(key).is_some_and(|peer| peer.is_configured)
    }

    pub(crate) fn accepts(&self, key: &PublicKey) -> bool {
        self.is_configured(key) || (self.config.strangers > 0 && *key != self.config.key.public())
    }

    pub(crate) fn ban(&self, key: &PublicKey) {
        let (mut banned, now) = (self.banned.lock(), Instant::now());
        banned.retain(|_, until| *until > now);
        if banned.len() < MAX_BANNED {
            banned.insert(*key, now + self.config.timing.ban);
        }
    }

    fn is_banned(&self, key: &PublicKey) -> bool {
        let banned = self.banned.lock();
        banned.get(key).is_some_and(|until| *until > Instant::now())
    }

    /// Returns the peer's name, or its key if the peer is unknown.
    pub(crate) fn name_of(&self, key: &PublicKey) -> String {
        self.peers.read().get(key).map_or_else(|| key.to_string(), |peer| peer.name.clone())
    }

    pub(crate) fn random<T>(&self, draw: impl FnOnce(&mut SmallRng) -> T) -> T {
        draw(&mut self.random.lock())
    }

    pub(crate) fn nonce(&self) -> u64 {
        self.random(RngExt::random)
    }

    /// Returns the maximum number of concurrent sessions: the peers to dial, plus inbound peers up to their
    /// limit.
    pub(crate) fn max_sessions(&self) -> usize {
        (self.config.peers.len() + self.config.strangers)
            .min(self.config.limits.max_inbound_peers + self.dialled_peers().count())
            .max(1)
    }

    /// Returns the configured peers that this node dials. The node with the smaller key dials, so that two
    /// peers never open two sessions at once.
    pub(crate) fn dialled_peers(&self) -> impl Iterator<Item = &StaticPeer> {
        let own = self.config.key.public();
        self.config.peers.iter().filter(move |peer| own < peer.key)
    }

    /// Records why the last attempt with this peer failed. Returns true if the reason differs from the
    /// previous one.
    pub(crate) fn failed(&self, key: &PublicKey, error: &str) -> bool {
        let mut peers = self.peers.write();
        peers
            .get_mut(key)
            .is_some_and(|peer| peer.last_error.replace(error.to_owned()).as_deref() != Some(error))
    }

    /// Makes a new session the peer's current one, and closes the previous session. The peer has proven its
    /// key, so the previous connection must be dead, even though it has not timed out yet. If two peers dial
    /// each other at the same time, both keep the session that the smaller key dialled.
    pub(crate) fn begin(
        &self,
        key: &PublicKey,
        name: &str,
        nonce: u64,
        direction: Direction,
        kind: PeerKind,
        place: (SocketAddr, Arc<Distance>),
    ) -> Result<(Arc<Session>, Option<Arc<Session>>), HandshakeError> {
        if self.is_banned(key) {
            return Err(HandshakeError::refuse(Reason::Banned, "the key is banned for misbehaviour"));
        }
        let limits = &self.config.limits;
        let preferred =
            if self.config.key.public() < *key { Direction::Outbound } else { Direction::Inbound };
        let mut peers = self.peers.write();
        let current = peers.get(key).and_then(Peer::direction);
        if current == Some(preferred) && direction != preferred {
            return Err(HandshakeError::refuse(Reason::Duplicate, "a session in the other direction exists"));
        }
        let inbound = peers.values().filter(|peer| peer.direction() == Some(Direction::Inbound)).count();
        if direction == Direction::Inbound
            && current != Some(direction)
            && inbound >= limits.max_inbound_peers
        {
            let detail = format!("{inbound} inbound peers are connected, the most allowed");
            return Err(HandshakeError::refuse(Reason::Full, detail));
        }
        let sessions = peers.values().filter_map(|peer| peer.session.as_ref());
        let beside =
            sessions.filter(|other| other.direction == direction && other.address.ip() == place.0.ip());
        if direction == Direction::Inbound
            && !peers.contains_key(key)
            && beside.count() >= limits.max_inbound_per_ip
        {
            return Err(HandshakeError::refuse(
                Reason::Full,
                "too many peers are connected from this address",
            ));
        }
        let session =
            Arc::new(Session::new(*key, nonce, direction, kind, place, limits, self.stop.child_token()));
        let peer = peers.entry(*key).or_insert_with(|| Peer::new(name, false));
        peer.last_error = None;
        let former = peer.session.replace(session.clone());
        if let Some(former) = &former {
            former.closed.cancel();
        }
        Ok((session, former))
    }

    /// Closes a session that [`Registry::begin`] has registered, and removes it from the registry.
    pub(crate) fn end(&self, session: &Arc<Session>) {
        session.closed.cancel();
        let mut peers = self.peers.write();
        if let Some(peer) = peers.get_mut(&session.peer)
            && peer.session.take_if(|current| Arc::ptr_eq(current, session)).is_some()
            && !peer.is_configured
        {
            peers.remove(&session.peer);
        }
    }

    pub(crate) fn session(&self, key: &PublicKey) -> Option<Arc<Session>> {
        self.peers.read().get(key)?.session.clone()
    }

    pub(crate) fn send(&self, key: &PublicKey, class: Class, bytes: Bytes) -> Result<(), SendError> {
        let length = bytes.len() as u64;
        self.session(key).ok_or(SendError::NotConnected)?.queue(class).push(bytes)?;
        self.sent[class as usize].fetch_add(length, Ordering::Relaxed);
        Ok(())
    }

    pub(crate) fn traffic(&self, class: Class) -> Traffic {
        let read = |counters: &[AtomicU64; 3]| counters[class as usize].load(Ordering::Relaxed);
        Traffic { sent: read(&self.sent), received: read(&self.received) }
    }

    pub(crate) fn connected(&self) -> Vec<PublicKey> {
        self.peers.read().values().filter_map(|peer| Some(peer.session.as_ref()?.peer)).collect()
    }

    pub(crate) fn peers(&self) -> Vec<PeerStatus> {
        let mut peers: Vec<_> = self.peers.read().iter().map(|(key, peer)| peer.status(*key)).collect();
        peers.sort_by(|a, b| a.name.cmp(&b.name));
        peers
    }

    /// Reserves room for a received frame. Waits while the class's limit on inbound bytes is exhausted.
    pub(crate) async fn admit(&self, class: Class, bytes: usize) -> Option<OwnedSemaphorePermit> {
        self.received[class as usize].fetch_add(bytes as u64, Ordering::Relaxed);
        let sink = &self.sinks[class as usize];
        let bytes = bytes.clamp(1, sink.max_bytes);
        sink.bytes.clone().acquire_many_owned(bytes as u32).await.ok()
    }

    /// Delivers an event. If the receiver is gone, the node is stopping, so the network is stopped too.
    pub(crate) async fn deliver(&self, class: Class, event: NetEvent) {
        if self.sinks[class as usize].events.send(event).await.is_err() {
            self.stop.cancel();
        }
    }
}

impl Peer {
    fn new(name: &str, is_configured: bool) -> Self {
        Self { name: name.to_owned(), is_configured, session: None, last_error: None }
    }

    fn direction(&self) -> Option<Direction> {
        self.session.as_ref().map(|session| session.direction)
    }

    fn status(&self, key: PublicKey) -> PeerStatus {
        PeerStatus {
            name: self.name.clone(),
            key,
            address: self.session.as_ref().map(|session| session.address),
            classes: self.session.as_ref().map_or_default(|session| session.classes_up()),
            direction: self.direction(),
            has_served: self
                .session
                .as_ref()
                .is_some_and(|session| session.has_served.load(Ordering::Relaxed)),
            last_error: self.last_error.clone(),
        }
    }
}

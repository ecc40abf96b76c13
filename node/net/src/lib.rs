//! Authenticated sessions between nodes.
//!
//! A session with a peer is three TCP connections, one for each [`Class`] of traffic, so that a slow reader
//! of one class never holds up another. Each is gRPC over TLS 1.3 with a raw ed25519 key on both sides: the
//! key identifies a peer, its address only locates it. The consensus connection leads: it is opened first, it
//! alone is probed while idle, and its loss closes the other two.
//!
//! Between two configured peers, the one with the smaller key dials. Every resource that a peer can consume
//! is bounded: frames, bytes waiting to be sent or read, connections before and after the handshake
//! ([`Limits`]).
//!
//! ```text
//! send(peer, class, bytes) -> queue -> Session stream ~~~ Session stream -> Inbound -> NetEvent::Frame
//! ```

mod config;
mod dial;
mod distance;
mod handshake;
mod io;
mod listen;
mod log;
mod pending;
mod queue;
mod registry;
mod session;
#[cfg(test)]
mod tests;
mod tls;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use netsplit_core::PublicKey;
use tokio::sync::{OwnedSemaphorePermit, mpsc};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

pub use config::{Limits, NetConfig, StaticPeer, Timing};
pub use dial::Caller;
pub use queue::SendError;

/// The version of the peer protocol. A peer that does not speak it is refused.
const PROTOCOL_VERSION: u32 = 3;

/// The kind of a peer, as its greeting declares it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerKind {
    /// A node that relays, accepts Dandelion++ stems, and serves proofs and files.
    Full,
    Light,
}

/// The maximum payload of a frame in either direction, in bytes.
pub const MAX_FRAME_BYTES: usize = 256 << 10;

/// The class of traffic that a connection carries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Class {
    /// The class for votes, proposals, block parts and certificates.
    Consensus = 0,
    /// The class for transactions.
    Relay = 1,
    /// The class for value sync, files and snapshots.
    Bulk = 2,
}

impl Class {
    pub const ALL: [Self; 3] = [Self::Consensus, Self::Relay, Self::Bulk];

    pub const fn name(self) -> &'static str {
        match self {
            Self::Consensus => "consensus",
            Self::Relay => "relay",
            Self::Bulk => "bulk",
        }
    }
}

/// An event of a session. Each peer produces `PeerUp`, any number of `Frame`s, and `PeerDown`, in this order.
/// The sequence repeats after each reconnection.
#[derive(Debug)]
pub enum NetEvent {
    PeerUp(PublicKey),
    PeerDown(PublicKey),
    Frame(Frame),
}

/// A frame received from a peer. Its bytes count against [`Limits::inbound_bytes`] until it is dropped.
#[derive(Debug)]
pub struct Frame {
    pub peer: PublicKey,
    pub class: Class,
    pub bytes: Bytes,
    _permit: OwnedSemaphorePermit,
}

/// The receivers of network events, one for each class. `PeerUp` and `PeerDown` arrive on all three. All
/// three must be read: a receiver that is not read blocks its class in every session through flow control,
/// although memory use stays bounded.
#[derive(Debug)]
pub struct Inbound {
    pub consensus: mpsc::Receiver<NetEvent>,
    pub relay: mpsc::Receiver<NetEvent>,
    pub bulk: mpsc::Receiver<NetEvent>,
}

impl Inbound {
    /// Returns the next event of any class, or `None` when the network has stopped.
    pub async fn next(&mut self) -> Option<NetEvent> {
        tokio::select! {
            event = self.consensus.recv() => event,
            event = self.relay.recv() => event,
            event = self.bulk.recv() => event,
        }
    }
}

/// A peer and the state of its session.
#[derive(Clone, Debug)]
pub struct PeerStatus {
    pub name: String,
    pub key: PublicKey,
    /// The remote address of the consensus connection, or `None` if there is no session.
    pub address: Option<SocketAddr>,
    /// The connections that are up.
    pub classes: Vec<Class>,
    pub direction: Option<Direction>,
    /// Whether the peer has delivered something valid in this session. See [`NetHandle::commend`].
    pub has_served: bool,
    /// The reason why the last attempt failed, or `None` after a success.
    pub last_error: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Direction {
    Inbound,
    Outbound,
}

impl Direction {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Inbound => "inbound",
            Self::Outbound => "outbound",
        }
    }
}

/// The payload bytes of one class, summed over all peers since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub struct Traffic {
    pub sent: u64,
    pub received: u64,
}

/// The reason why the network cannot start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("cannot listen for peers on {address}")]
    Listen {
        address: SocketAddr,
        #[source]
        source: std::io::Error,
    },
    #[error("cannot set up TLS for the node key")]
    Tls(#[source] rustls::Error),
}

/// The running network: listener, dialler, sessions.
#[derive(Debug)]
pub struct Net {
    handle: NetHandle,
    caller: Caller,
}

/// A cheap handle for sending frames and querying the state of peers.
#[derive(Clone, Debug)]
pub struct NetHandle {
    registry: Arc<registry::Registry>,
    interceptor: Option<Arc<dyn Interceptor>>,
}

/// A hook that receives outgoing frames instead of the sessions. Tests use it to make a correct node
/// misbehave.
pub trait Interceptor: std::fmt::Debug + Send + Sync {
    fn send(&self, peer: &PublicKey, class: Class, bytes: Bytes) -> Result<(), SendError>;
}

impl Net {
    /// Starts to listen, and keeps dialling the configured peers until the network stops. Panics outside a
    /// Tokio runtime.
    pub fn start(config: NetConfig) -> Result<(Self, Inbound), StartError> {
        let tls = Arc::new(tls::Tls::new(&config.key).map_err(StartError::Tls)?);
        let listener =
            listen::bind(&config).map_err(|source| StartError::Listen { address: config.listen, source })?;
        let (registry, inbound) = registry::Registry::new(config);
        let registry = Arc::new(registry);
        let tracker = TaskTracker::new();
        listen::spawn(&registry, &tls, listener, &tracker);
        tracker.close();
        let caller = Caller { registry: registry.clone(), tls, tracker };
        caller.dial_configured_peers();
        Ok((Self { handle: NetHandle { registry, interceptor: None }, caller }, inbound))
    }

    pub fn caller(&self) -> Caller {
        self.caller.clone()
    }

    pub fn handle(&self) -> NetHandle {
        self.handle.clone()
    }

    /// Closes every session and stops listening. Returns when all tasks have finished.
    pub async fn stop(self) {
        self.handle.registry.stop.cancel();
        self.caller.tracker.wait().await;
    }

    /// Returns a token that is cancelled when the network has to stop.
    pub fn stopping(&self) -> CancellationToken {
        self.handle.registry.stop.clone()
    }
}

impl NetHandle {
    /// Queues `bytes` for `peer`. Never waits: a full queue is an error, and the caller decides what to drop.
    pub fn send(&self, peer: &PublicKey, class: Class, bytes: Bytes) -> Result<(), SendError> {
        match &self.interceptor {
            Some(interceptor) => interceptor.send(peer, class, bytes),
            None => self.registry.send(peer, class, bytes),
        }
    }

    #[must_use]
    pub fn intercepted_by(self, interceptor: Arc<dyn Interceptor>) -> Self {
        Self { interceptor: Some(interceptor), ..self }
    }

    /// Returns the keys of the [full](PeerKind::Full) peers whose session is up.
    pub fn servers(&self) -> Vec<PublicKey> {
        self.connected().into_iter().filter(|peer| self.kind(peer) == Some(PeerKind::Full)).collect()
    }

    /// Returns the keys of the peers whose session is up.
    pub fn connected(&self) -> Vec<PublicKey> {
        self.registry.connected()
    }

    /// Returns the round trip to a peer, or zero if there is no session.
    pub fn round_trip(&self, peer: &PublicKey) -> Duration {
        self.registry.session(peer).map_or(Duration::ZERO, |session| session.distance.round_trip())
    }

    /// Ends the session with `peer`, if there is one.
    pub fn disconnect(&self, peer: &PublicKey) {
        if let Some(session) = self.registry.session(peer) {
            session.closed.cancel();
        }
    }

    /// Ends the session with `peer`, and refuses new ones for [`Timing::ban`].
    pub fn ban(&self, peer: &PublicKey) {
        self.registry.ban(peer);
        self.disconnect(peer);
    }

    /// Notes that `peer` has delivered something valid in this session.
    pub fn commend(&self, peer: &PublicKey) {
        if let Some(session) = self.registry.session(peer) {
            session.has_served.store(true, Ordering::Relaxed);
        }
    }

    /// Returns the kind of a peer, or `None` if there is no session.
    pub fn kind(&self, peer: &PublicKey) -> Option<PeerKind> {
        self.registry.session(peer).map(|session| session.kind)
    }

    /// Returns the configured peers and all other peers that have a session, sorted by name.
    pub fn peers(&self) -> Vec<PeerStatus> {
        self.registry.peers()
    }

    pub fn traffic(&self, class: Class) -> Traffic {
        self.registry.traffic(class)
    }

    /// Returns the address that the listener is bound to. If the configured port is 0, this has the port that
    /// the kernel chose.
    pub fn local_address(&self) -> SocketAddr {
        self.registry.local_address()
    }
}

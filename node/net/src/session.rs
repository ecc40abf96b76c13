//! The state that the three connections of a session share, and the code that reads each connection.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use netsplit_core::PublicKey;
use netsplit_proto::peer as wire;
use netsplit_proto::peer::frame::Kind;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use tonic::Streaming;
use tracing::info;

use crate::config::Limits;
use crate::distance::Distance;
use crate::queue::SendQueue;
use crate::registry::Registry;
use crate::{Class, Direction, Frame, MAX_FRAME_BYTES, NetEvent, PeerKind};

/// The size below which a frame is copied out of the receive buffer, so that a small frame does not keep a
/// large buffer alive.
const COPY_BELOW: usize = 4 << 10;

#[derive(Debug)]
pub(crate) struct Session {
    pub peer: PublicKey,
    /// The nonce that ties the relay and bulk connections to the consensus connection.
    pub nonce: u64,
    pub direction: Direction,
    pub kind: PeerKind,
    pub has_served: AtomicBool,
    pub address: SocketAddr,
    /// The round trip of the consensus connection.
    pub distance: Arc<Distance>,
    /// A token that closes all three connections when it is cancelled.
    pub closed: CancellationToken,
    /// A token that is cancelled once `PeerDown` has been delivered.
    pub finished: CancellationToken,
    lanes: [Lane; 3],
}

/// The send queue and the connection of one class within a session.
#[derive(Debug)]
struct Lane {
    queue: SendQueue,
    up: AtomicBool,
    /// A token that closes the lane's current connection.
    connection: Mutex<CancellationToken>,
}

impl Session {
    pub(crate) fn new(
        peer: PublicKey,
        nonce: u64,
        direction: Direction,
        kind: PeerKind,
        (address, distance): (SocketAddr, Arc<Distance>),
        limits: &Limits,
        closed: CancellationToken,
    ) -> Self {
        let lane = || Lane {
            queue: SendQueue::new(limits.send_queue_frames, limits.send_queue_bytes),
            up: AtomicBool::new(false),
            connection: Mutex::new(CancellationToken::new()),
        };
        let finished = CancellationToken::new();
        Self {
            peer,
            nonce,
            direction,
            kind,
            has_served: AtomicBool::new(false),
            address,
            distance,
            closed,
            finished,
            lanes: [lane(), lane(), lane()],
        }
    }

    pub(crate) fn queue(&self, class: Class) -> &SendQueue {
        &self.lanes[class as usize].queue
    }

    pub(crate) fn classes_up(&self) -> Vec<Class> {
        let up = |class: &Class| self.lanes[*class as usize].up.load(Ordering::Relaxed);
        Class::ALL.into_iter().filter(up).collect()
    }

    /// Registers `close` as the token of the lane's current connection, and closes the previous connection.
    pub(crate) fn take_lane(&self, class: Class, close: &CancellationToken) {
        let lane = &self.lanes[class as usize];
        let mut current = lane.connection.lock();
        std::mem::replace(&mut *current, close.clone()).cancel();
    }
}

/// A guard that ends the session when it is dropped, no matter how the session's task exits. It removes the
/// session from the registry, and wakes any successor that is waiting for it.
pub(crate) struct Running {
    registry: Arc<Registry>,
    session: Arc<Session>,
}

impl Running {
    pub(crate) fn new(registry: Arc<Registry>, session: Arc<Session>) -> Self {
        Self { registry, session }
    }

    /// Reads the consensus connection, and delivers the session's `PeerUp` and `PeerDown` events. Returns
    /// when either the connection or the session ends.
    pub(crate) async fn run(self, stream: Streaming<wire::Frame>, close: CancellationToken) {
        let (registry, session) = (&self.registry, &self.session);
        let name = registry.name_of(&session.peer);
        info!(peer = name, address = %session.address, direction = session.direction.name(), "peer is up");
        for class in Class::ALL {
            registry.deliver(class, NetEvent::PeerUp(session.peer)).await;
        }
        let why = run_lane(registry, session, Class::Consensus, stream, &close).await;
        session.closed.cancel();
        for class in Class::ALL {
            registry.deliver(class, NetEvent::PeerDown(session.peer)).await;
        }
        info!(peer = name, reason = why, "peer is down");
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.registry.end(&self.session);
        self.session.finished.cancel();
    }
}

/// Reads one connection until it or the session ends, and then closes the connection. Returns the reason.
pub(crate) async fn run_lane(
    registry: &Registry,
    session: &Session,
    class: Class,
    stream: Streaming<wire::Frame>,
    close: &CancellationToken,
) -> String {
    let lane = &session.lanes[class as usize];
    lane.up.store(true, Ordering::Relaxed);
    let why = tokio::select! {
        why = read(registry, session.peer, class, stream) => why,
        () = session.closed.cancelled() => "the session was closed".to_owned(),
        () = close.cancelled() => "the connection was closed".to_owned(),
    };
    lane.up.store(false, Ordering::Relaxed);
    close.cancel();
    why
}

async fn read(
    registry: &Registry,
    peer: PublicKey,
    class: Class,
    mut stream: Streaming<wire::Frame>,
) -> String {
    loop {
        let bytes = match stream.message().await {
            Ok(Some(wire::Frame { kind: Some(Kind::Data(data)) })) => data.bytes,
            Ok(Some(wire::Frame { kind: Some(Kind::Refusal(refusal)) })) => {
                return format!("the peer refused: {:.256}", refusal.detail);
            }
            Ok(Some(_)) => return "the peer sent an unexpected frame".to_owned(),
            Ok(None) => return "the peer ended the session".to_owned(),
            Err(status) => return format!("the connection failed: {:.256}", status.message()),
        };
        if bytes.len() > MAX_FRAME_BYTES {
            return format!("the peer sent a frame of {} bytes, {MAX_FRAME_BYTES} are allowed", bytes.len());
        }
        let Some(permit) = registry.admit(class, bytes.len()).await else {
            return "the node is stopping".to_owned();
        };
        let bytes = if bytes.len() < COPY_BELOW { Bytes::copy_from_slice(&bytes) } else { bytes };
        let frame = Frame { peer, class, bytes, _permit: permit };
        registry.deliver(class, NetEvent::Frame(frame)).await;
    }
}

//! The dialling side of sessions. It runs one long-lived task for each configured peer whose key is larger
//! than this node's, and makes one-off connections to other nodes.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use hyper_util::rt::TokioIo;
use netsplit_core::error_chain;
use netsplit_proto::peer as wire;
use netsplit_proto::peer::peer_client::PeerClient;
use rand::RngExt;
use tokio::net::{TcpSocket, TcpStream};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tokio_rustls::TlsConnector;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use tonic::Streaming;
use tonic::transport::{Channel, Endpoint, Uri};
use tracing::{debug, warn};

use crate::config::{NetConfig, StaticPeer, Timing};
use crate::distance::{Distance, FARTHEST};
use crate::handshake::{self, HandshakeError};
use crate::io::PeerIo;
use crate::listen::{MAX_HEADER_BYTES, MAX_MESSAGE_BYTES, PING_TIMEOUT, prepare};
use crate::queue::{Go, Outgoing};
use crate::registry::Registry;
use crate::session::{Running, Session, run_lane};
use crate::tls::{Tls, server_name};
use crate::{Class, Direction, PeerKind};

/// The reason why an attempt did not establish a session.
#[derive(Debug, thiserror::Error)]
enum DialError {
    #[error("cannot resolve {0:?}: {1}")]
    Resolve(String, io::Error),
    #[error("cannot connect to {0}: {1}")]
    Connect(SocketAddr, io::Error),
    #[error("TLS with {0} failed: {1}")]
    Tls(SocketAddr, io::Error),
    #[error("no HTTP/2 connection: {0}")]
    Http2(String),
    #[error(transparent)]
    Handshake(#[from] HandshakeError),
    #[error("the session is closed")]
    Closed,
}

impl DialError {
    /// Returns whether this is a refusal, after which another attempt rarely has a different result.
    fn is_refusal(&self) -> bool {
        match self {
            Self::Handshake(error) => error.is_refusal(),
            // `InvalidData` means that the peer has an unexpected key. A broken connection gives another kind
            // of error.
            Self::Tls(_, error) => error.kind() == io::ErrorKind::InvalidData,
            _ => false,
        }
    }

    /// Returns whether the peer was reached, in which case the attempt cost both sides a handshake.
    fn was_costly(&self) -> bool {
        !matches!(self, Self::Resolve(..) | Self::Connect(..))
    }
}

/// The backoff between attempts to reach a peer.
///
/// Handshakes time out on a busy machine, and repeating them immediately keeps it busy. The delay therefore
/// doubles with each failed handshake, up to the base delay times the number of dialled peers. At that limit,
/// the node starts handshakes at the same rate as a node with a single peer. An unreachable peer costs
/// nothing and is retried quickly, so that a heal is noticed.
struct Backoff {
    factor: u32,
    limit: u32,
}

impl Backoff {
    fn new(dialled_peers: usize) -> Self {
        Self { factor: 1, limit: dialled_peers.max(1) as u32 }
    }

    fn after(&mut self, failure: Option<&DialError>, timing: &Timing) -> Range<Duration> {
        self.factor =
            if failure.is_some_and(DialError::was_costly) { (2 * self.factor).min(self.limit) } else { 1 };
        if failure.is_some_and(DialError::is_refusal) {
            return timing.retry_refused.clone();
        }
        timing.retry.start * self.factor..timing.retry.end * self.factor
    }
}

/// A handle that opens outbound sessions.
#[derive(Clone, Debug)]
pub struct Caller {
    pub(crate) registry: Arc<Registry>,
    pub(crate) tls: Arc<Tls>,
    pub(crate) tracker: TaskTracker,
}

impl Caller {
    pub(crate) fn dial_configured_peers(&self) {
        for peer in self.registry.dialled_peers() {
            let dialling = self.clone().dialler(peer.clone()).run();
            self.tracker.spawn(self.registry.stop.clone().run_until_cancelled_owned(dialling));
        }
    }

    /// Opens a single session with a node whose round trip is `round_trip`. Returns when the session has
    /// ended, or could not be established.
    pub async fn call(self, peer: StaticPeer, round_trip: Duration) {
        let (dialler, patience) = (self.dialler(peer), Instant::now() + 2 * round_trip);
        let mut unanswered = None;
        while let Err(error) = dialler.session(&mut unanswered).await {
            if unanswered.is_none() || Instant::now() >= patience {
                debug!(peer = dialler.peer.name, address = dialler.peer.address, %error, "no session");
                return;
            }
            dialler.pause(&dialler.registry.config.timing.retry).await;
        }
    }

    fn dialler(self, peer: StaticPeer) -> Dialler {
        Dialler { registry: self.registry, tls: self.tls, peer, tracker: self.tracker }
    }
}

#[derive(Clone)]
struct Dialler {
    registry: Arc<Registry>,
    tls: Arc<Tls>,
    peer: StaticPeer,
    tracker: TaskTracker,
}

/// A connection whose handshake has succeeded on this side. It starts to send data once a message is sent to
/// `go`.
struct Dialled {
    kind: PeerKind,
    stream: Streaming<wire::Frame>,
    go: oneshot::Sender<Go>,
    address: SocketAddr,
    distance: Arc<Distance>,
    close: CancellationToken,
    /// The gRPC channel. Dropping it closes the HTTP/2 connection.
    channel: Channel,
}

impl Dialler {
    async fn run(self) {
        let mut unanswered = None;
        let mut backoff = Backoff::new(self.registry.dialled_peers().count());
        loop {
            let failure = self.session(&mut unanswered).await.err();
            if let Some(reason) = failure.as_ref().map(ToString::to_string)
                && self.registry.failed(&self.peer.key, &reason)
            {
                warn!(peer = self.peer.name, address = self.peer.address, reason, "no session");
            }
            self.pause(&backoff.after(failure.as_ref(), &self.registry.config.timing)).await;
        }
    }

    async fn pause(&self, range: &Range<Duration>) {
        let span = range.end.saturating_sub(range.start);
        let share: f64 = self.registry.random(RngExt::random);
        tokio::time::sleep(range.start + span.mul_f64(share)).await;
    }

    /// Runs one session, from opening its consensus connection until that connection is lost.
    async fn session(&self, unanswered: &mut Option<Call>) -> Result<(), DialError> {
        let nonce = self.registry.nonce();
        let dialled = self.dial(Class::Consensus, nonce, unanswered).await?;
        let place = (dialled.address, dialled.distance);
        let begun = self.registry.begin(
            &self.peer.key,
            &self.peer.name,
            nonce,
            Direction::Outbound,
            dialled.kind,
            place,
        );
        let (session, former) = match begun {
            Ok(begun) => begun,
            Err(error) => {
                refuse(dialled.go, &error);
                return Err(error.into());
            }
        };
        let running = Running::new(self.registry.clone(), session.clone());
        if let Some(former) = former {
            former.finished.cancelled().await;
        }
        session.take_lane(Class::Consensus, &dialled.close);
        let drain = session.queue(Class::Consensus).drain().await;
        dialled.go.send(Go::Session(drain)).map_err(|_| DialError::Closed)?;
        for class in [Class::Relay, Class::Bulk] {
            self.tracker.spawn(self.clone().lane(session.clone(), class));
        }
        // Run the session in its own task, because it must deliver `PeerDown` even if this task is cancelled.
        let run = self.tracker.spawn(running.run(dialled.stream, dialled.close));
        if let Err(error) = run.await {
            warn!(peer = self.peer.name, %error, "the session's task failed");
        }
        drop(dialled.channel);
        Ok(())
    }

    /// Keeps the session's relay or bulk connection up, and reconnects it until the session closes.
    async fn lane(self, session: Arc<Session>, class: Class) {
        let mut unanswered = None;
        let mut backoff = Backoff::new(self.registry.dialled_peers().count());
        while !session.closed.is_cancelled() {
            let attempt = async {
                let dialled = self.dial(class, session.nonce, &mut unanswered).await?;
                session.take_lane(class, &dialled.close);
                let drain = session.queue(class).drain().await;
                dialled.go.send(Go::Session(drain)).map_err(|_| DialError::Closed)?;
                let why = run_lane(&self.registry, &session, class, dialled.stream, &dialled.close).await;
                drop(dialled.channel);
                Ok::<_, DialError>(why)
            };
            let ended = tokio::select! {
                ended = attempt => ended,
                () = session.closed.cancelled() => return,
            };
            let pause = backoff.after(ended.as_ref().err(), &self.registry.config.timing);
            let why = ended.unwrap_or_else(|error| error.to_string());
            debug!(peer = self.peer.name, class = class.name(), why, "connection ended");
            tokio::select! {
                () = self.pause(&pause) => {}
                () = session.closed.cancelled() => return,
            }
        }
    }

    /// Connects, starts TLS and exchanges greetings.
    async fn dial(
        &self,
        class: Class,
        nonce: u64,
        unanswered: &mut Option<Call>,
    ) -> Result<Dialled, DialError> {
        let config = &self.registry.config;
        let (tcp, address) = connect(config, &self.peer.address, unanswered).await?;
        let distance = Distance::of(&tcp);
        prepare(&tcp, distance.timeout(config.timing.user_timeout))
            .map_err(|error| DialError::Connect(address, error))?;
        let wait = distance.timeout(config.timing.handshake_timeout);
        let close = self.registry.stop.child_token();
        let mut io = self.secure(tcp, address, class, wait, &close).await?;
        if class == Class::Consensus {
            io = io.watched(&config.timing, distance.clone());
        }
        let channel = self.http2(io, class).await?;
        let (go, decided) = oneshot::channel();
        let outgoing = Outgoing::greeting(handshake::hello(config, class, nonce), decided);
        let mut client = PeerClient::new(channel.clone())
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let mut stream = tokio::time::timeout(wait, client.session(outgoing))
            .await
            .map_err(|_| HandshakeError::Timeout(wait))?
            .map_err(|status| HandshakeError::Stream(format!("{:.256}", status.message())))?
            .into_inner();
        match handshake::receive(config, class, wait, &mut stream).await {
            Ok(hello) => {
                debug!(node = hello.node_name, agent = hello.agent, class = class.name(), "greeting");
                Ok(Dialled { kind: hello.kind, stream, go, address, distance, close, channel })
            }
            Err(error) => {
                refuse(go, &error);
                if matches!(error, HandshakeError::Refused { .. }) {
                    // The peer ends the stream when it has read the reason; dropping it now
                    // could lose the reason.
                    tokio::time::timeout(wait, stream.message()).await.ok();
                }
                Err(error.into())
            }
        }
    }

    async fn secure(
        &self,
        tcp: TcpStream,
        address: SocketAddr,
        class: Class,
        wait: Duration,
        close: &CancellationToken,
    ) -> Result<PeerIo, DialError> {
        let invalid = |error: rustls::Error| {
            DialError::Tls(address, io::Error::new(io::ErrorKind::InvalidInput, error))
        };
        let connector: TlsConnector = self.tls.connector(&self.peer.key).map_err(invalid)?;
        let stream = tokio::time::timeout(wait, connector.connect(server_name(class), tcp))
            .await
            .map_err(|_| DialError::Tls(address, io::ErrorKind::TimedOut.into()))?
            .map_err(|error| DialError::Tls(address, error))?;
        Ok(PeerIo::new(stream.into(), close.clone(), None))
    }

    async fn http2(&self, io: PeerIo, class: Class) -> Result<Channel, DialError> {
        let config = &self.registry.config;
        let windows = config.limits.windows(class, self.registry.max_sessions());
        let mut endpoint = Endpoint::from_static("http://netsplit.peer")
            .initial_stream_window_size(windows.stream)
            .initial_connection_window_size(windows.connection)
            .http2_max_header_list_size(MAX_HEADER_BYTES)
            .buffer_size(4_usize);
        if class == Class::Consensus {
            endpoint = endpoint
                .http2_keep_alive_interval(config.timing.keepalive_interval)
                .keep_alive_timeout(PING_TIMEOUT)
                .keep_alive_while_idle(true);
        }
        // The connector hands out the existing connection only once. If that connection is lost, the whole
        // attempt starts again.
        let mut io = Some(io);
        let connector = tower::service_fn(move |_: Uri| {
            let io = io.take().map(TokioIo::new);
            async move { io.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)) }
        });
        endpoint
            .connect_with_connector(connector)
            .await
            .map_err(|error| DialError::Http2(error_chain(&error)))
    }
}

/// Sends the peer the reason, if this node refuses the session.
fn refuse(go: oneshot::Sender<Go>, error: &HandshakeError) {
    if let HandshakeError::Refused { reason, detail } = error {
        // A failed send means that the stream is gone, so nobody is left to read the reason.
        go.send(Go::Refuse(handshake::refusal(*reason, detail))).ok();
    }
}

/// A TCP connection attempt that has not been answered yet.
struct Call {
    address: SocketAddr,
    answer: BoxFuture<'static, io::Result<TcpStream>>,
    /// The time at which the attempt is abandoned.
    until: Instant,
}

/// Waits for the result of an earlier connection attempt that was left pending. Never returns if there is
/// none.
async fn late_answer(unanswered: &mut Option<Call>) -> (SocketAddr, io::Result<TcpStream>) {
    let Some(call) = unanswered else { return std::future::pending().await };
    let answer = tokio::time::timeout_at(call.until, &mut call.answer).await;
    let address = call.address;
    *unanswered = None;
    (address, answer.unwrap_or_else(|_| Err(io::ErrorKind::TimedOut.into())))
}

/// Connects to the first address that answers in time.
///
/// A missing answer has two possible causes. If packets were lost, only a new attempt will be answered soon.
/// If the link is slow, the first attempt will be answered late. One attempt is therefore kept in
/// `unanswered` while the next ones are made.
async fn connect(
    config: &NetConfig,
    target: &str,
    unanswered: &mut Option<Call>,
) -> Result<(TcpStream, SocketAddr), DialError> {
    let resolve = |error| DialError::Resolve(target.to_owned(), error);
    let wait = config.timing.connect_timeout;
    let addresses: Vec<_> = match target.parse::<SocketAddr>() {
        Ok(address) => vec![address],
        Err(_) => tokio::time::timeout(wait, tokio::net::lookup_host(target))
            .await
            .map_err(|_| resolve(io::ErrorKind::TimedOut.into()))?
            .map_err(resolve)?
            .collect(),
    };
    let mut last = resolve(io::Error::new(io::ErrorKind::NotFound, "the name has no address"));
    for address in addresses {
        let mut answer: BoxFuture<_> = Box::pin(connect_to(config.listen.ip(), address));
        let (from, answered) = tokio::select! {
            answered = &mut answer => (address, answered),
            late = late_answer(unanswered) => late,
            () = tokio::time::sleep(wait) => {
                let until = Instant::now() + FARTHEST;
                unanswered.get_or_insert(Call { address, answer, until });
                (address, Err(io::ErrorKind::TimedOut.into()))
            }
        };
        match answered {
            Ok(stream) => {
                *unanswered = None;
                return Ok((stream, from));
            }
            Err(error) => last = DialError::Connect(from, error),
        }
    }
    Err(last)
}

async fn connect_to(own: IpAddr, address: SocketAddr) -> io::Result<TcpStream> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    if !own.is_unspecified() && own.is_ipv4() == address.is_ipv4() {
        socket.bind(SocketAddr::new(own, 0))?;
    }
    socket.connect(address).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_failed_handshakes_make_the_pause_grow() {
        let address = ([127, 0, 0, 1], 1).into();
        let slow = DialError::Tls(address, io::ErrorKind::TimedOut.into());
        let cut = DialError::Connect(address, io::ErrorKind::TimedOut.into());
        let mut backoff = Backoff::new(5);
        let failures = [Some(&slow), Some(&slow), Some(&slow), Some(&cut), Some(&slow), None];
        let pauses = failures.map(|failure| backoff.after(failure, &Timing::default()).start.as_millis());
        assert_eq!(pauses, [200, 400, 500, 100, 200, 100]);
    }
}

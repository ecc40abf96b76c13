//! The accepting side of sessions. It enforces limits before TLS, runs one HTTP/2 server for each class, and
//! answers the handshake.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::Map;
use netsplit_proto::peer as wire;
use netsplit_proto::peer::peer_server::{Peer, PeerServer};
use netsplit_proto::peer::refusal::Reason;
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::task::TaskTracker;
use tonic::{Request, Response, Status, Streaming};
use tracing::{debug, error, info, warn};

use crate::config::NetConfig;
use crate::distance::{Distance, FARTHEST};
use crate::handshake::{self, HandshakeError};
use crate::io::{Connection, PeerIo};
use crate::pending::{Pending, PendingLimit};
use crate::queue::Outgoing;
use crate::registry::Registry;
use crate::session::{Running, run_lane};
use crate::tls::{Tls, class_of, key_of};
use crate::{Class, Direction, MAX_FRAME_BYTES};

/// The maximum size of a gRPC message, which is one frame plus its protobuf framing.
pub(crate) const MAX_MESSAGE_BYTES: usize = MAX_FRAME_BYTES + 64;
/// The maximum size of a stream's request headers. Our own headers take a few hundred bytes.
pub(crate) const MAX_HEADER_BYTES: u32 = 8 << 10;
/// The number of streams on a connection. Each connection carries one session, so a second stream waits until
/// the first has ended.
const MAX_STREAMS: u32 = 1;
const BACKLOG: u32 = 1024;
/// The timeout for HTTP/2 pings. HTTP/2 applies the same timeout to nearby and distant peers, so it must be
/// long enough that [`crate::distance::Watch`] detects a dead connection first.
pub(crate) const PING_TIMEOUT: Duration = FARTHEST.saturating_mul(4);

/// Binds the configured address.
pub(crate) fn bind(config: &NetConfig) -> io::Result<TcpListener> {
    let socket = if config.listen.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    // A restarted node must get its port back while old connections linger in TIME_WAIT.
    socket.set_reuseaddr(true)?;
    socket.bind(config.listen)?;
    socket.listen(BACKLOG)
}

/// Sets the options that every peer socket needs, whether it is inbound or outbound.
pub(crate) fn prepare(stream: &TcpStream, user_timeout: Duration) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let timeout = user_timeout.as_millis() as u32;
    nix::sys::socket::setsockopt(stream, nix::sys::socket::sockopt::TcpUserTimeout, &timeout)?;
    Ok(())
}

pub(crate) fn spawn(registry: &Arc<Registry>, tls: &Arc<Tls>, listener: TcpListener, tracker: &TaskTracker) {
    if let Ok(address) = listener.local_addr() {
        registry.local_address.get_or_init(|| address);
    }
    let mut servers = Vec::with_capacity(3);
    for class in Class::ALL {
        let (connections, incoming) = mpsc::channel(16);
        servers.push(connections);
        let service = PeerService { registry: registry.clone(), tracker: tracker.clone() };
        let service = PeerServer::new(service)
            .max_decoding_message_size(MAX_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES);
        let server = server(registry, class).serve_with_incoming(service, ReceiverStream::new(incoming));
        let stop = registry.stop.clone();
        tracker.spawn(async move {
            tokio::select! {
                result = server => if let Err(source) = result {
                    error!(class = class.name(), %source, "the peer server ended");
                    stop.cancel();
                },
                () = stop.cancelled() => {}
            }
        });
    }
    let acceptor = Arc::new(Acceptor {
        registry: registry.clone(),
        tls: tls.acceptor(),
        servers,
        pending: PendingLimit::new(&registry.config.limits),
    });
    tracker.spawn(accept(acceptor, listener, tracker.clone()));
}

fn server(registry: &Registry, class: Class) -> tonic::transport::Server {
    let windows = registry.config.limits.windows(class, registry.max_sessions());
    let keepalive = (class == Class::Consensus).then_some(registry.config.timing.keepalive_interval);
    tonic::transport::Server::builder()
        .initial_stream_window_size(windows.stream)
        .initial_connection_window_size(windows.connection)
        .max_concurrent_streams(MAX_STREAMS)
        .http2_max_header_list_size(MAX_HEADER_BYTES)
        .http2_max_pending_accept_reset_streams(Some(8))
        .http2_keepalive_interval(keepalive)
        .http2_keepalive_timeout(Some(PING_TIMEOUT))
}

/// Admits connections, and passes them to the server of their class.
struct Acceptor {
    registry: Arc<Registry>,
    tls: TlsAcceptor,
    servers: Vec<mpsc::Sender<io::Result<PeerIo>>>,
    pending: Arc<PendingLimit>,
}

async fn accept(acceptor: Arc<Acceptor>, listener: TcpListener, tracker: TaskTracker) {
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = acceptor.registry.stop.cancelled() => return,
        };
        match accepted {
            Ok((stream, address)) => {
                if let Some(pending) = acceptor.pending.admit(address.ip()) {
                    tracker.spawn(acceptor.clone().greet(stream, address, pending));
                } else {
                    acceptor.log_refusal(address, "too many connections without a session");
                }
            }
            Err(source) => {
                // Most often there are no file descriptors left: wait until some are closed.
                if let Some(suppressed) = acceptor.registry.lines.take(Instant::now()) {
                    warn!(%source, suppressed, "cannot accept a peer connection");
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
    }
}

impl Acceptor {
    fn log_refusal(&self, address: SocketAddr, reason: &str) {
        if let Some(suppressed) = self.registry.lines.take(Instant::now()) {
            info!(%address, reason, suppressed, "connection refused");
        }
    }

    async fn greet(self: Arc<Self>, stream: TcpStream, address: SocketAddr, pending: Pending) {
        let timing = &self.registry.config.timing;
        let distance = Distance::of(&stream);
        let wait = distance.timeout(timing.handshake_timeout);
        let close = self.registry.stop.child_token();
        let secured = async {
            prepare(&stream, distance.timeout(timing.user_timeout))?;
            self.tls.accept(stream).await
        };
        let stream = tokio::select! {
            secured = tokio::time::timeout(wait, secured) => match secured {
                Ok(Ok(stream)) => stream,
                Ok(Err(error)) => return self.log_refusal(address, &format!("TLS failed: {error}")),
                Err(_) => return self.log_refusal(address, "TLS was not finished in time"),
            },
            () = close.cancelled() => return,
        };
        let (_, state) = stream.get_ref();
        let class = state.server_name().and_then(class_of);
        let peer = state.peer_certificates().and_then(|chain| key_of(chain.first()?));
        let (Some(class), Some(peer)) = (class, peer) else {
            return self.log_refusal(address, "TLS named no class of traffic or no key");
        };
        let watch = pending.clone();
        let connection =
            Connection { peer, class, address, close: close.clone(), pending, distance: distance.clone() };
        let mut io = PeerIo::new(stream.into(), close.clone(), Some(connection));
        if class == Class::Consensus {
            io = io.watched(timing, distance);
        }
        if self.servers[class as usize].send(Ok(io)).await.is_err() {
            return;
        }
        // A connection that begins no session in time is closed, whatever it sends.
        tokio::select! {
            () = tokio::time::sleep(wait) => {}
            () = close.cancelled() => return,
        }
        if !watch.session_began() {
            close.cancel();
        }
    }
}

type ToResult = fn(wire::Frame) -> Result<wire::Frame, Status>;

struct PeerService {
    registry: Arc<Registry>,
    tracker: TaskTracker,
}

#[async_trait::async_trait]
impl Peer for PeerService {
    type SessionStream = Map<Outgoing, ToResult>;

    async fn session(
        &self,
        request: Request<Streaming<wire::Frame>>,
    ) -> Result<Response<Self::SessionStream>, Status> {
        let connection = request
            .extensions()
            .get::<Option<Connection>>()
            .cloned()
            .flatten()
            .ok_or_else(|| Status::internal("the connection has no identity"))?;
        let outgoing = match self.answer(&connection, request.into_inner()).await {
            Ok(outgoing) => outgoing,
            Err(HandshakeError::Refused { reason, detail }) => {
                self.log_failure(&connection, &format!("refused: {detail}"));
                Outgoing::last(handshake::refusal(reason, &detail))
            }
            Err(error) => {
                self.log_failure(&connection, &error.to_string());
                connection.close.cancel();
                return Err(Status::aborted(error.to_string()));
            }
        };
        Ok(Response::new(outgoing.map(Ok as ToResult)))
    }
}

impl PeerService {
    async fn answer(
        &self,
        connection: &Connection,
        mut stream: Streaming<wire::Frame>,
    ) -> Result<Outgoing, HandshakeError> {
        let registry = &self.registry;
        let Connection { peer, class, address, close, pending, distance } = connection;
        if !registry.accepts(peer) {
            let detail = format!("the key {peer} is not in the list of peers");
            return Err(HandshakeError::refuse(Reason::UnknownKey, detail));
        }
        let wait = distance.timeout(registry.config.timing.handshake_timeout);
        let hello = handshake::receive(&registry.config, *class, wait, &mut stream).await?;
        debug!(node = hello.node_name, agent = hello.agent, class = class.name(), "greeting");
        if *class == Class::Consensus {
            let (session, former) = registry.begin(
                peer,
                &hello.node_name,
                hello.nonce,
                Direction::Inbound,
                hello.kind,
                (*address, distance.clone()),
            )?;
            let running = Running::new(registry.clone(), session.clone());
            if let Some(former) = former {
                former.finished.cancelled().await;
            }
            session.take_lane(*class, close);
            let drain = session.queue(*class).drain().await;
            pending.begin_session();
            self.tracker.spawn(running.run(stream, close.clone()));
            let first = handshake::hello(&registry.config, *class, hello.nonce);
            return Ok(Outgoing::session(first, drain));
        }
        let session = registry
            .session(peer)
            .filter(|session| session.nonce == hello.nonce && session.direction == Direction::Inbound)
            .ok_or_else(|| HandshakeError::refuse(Reason::Duplicate, "no session has this nonce"))?;
        session.take_lane(*class, close);
        let drain = session.queue(*class).drain().await;
        pending.begin_session();
        let (registry, class, close) = (registry.clone(), *class, close.clone());
        let first = handshake::hello(&registry.config, class, hello.nonce);
        self.tracker.spawn(async move {
            let why = run_lane(&registry, &session, class, stream, &close).await;
            debug!(peer = registry.name_of(&session.peer), class = class.name(), why, "connection ended");
        });
        Ok(Outgoing::session(first, drain))
    }

    fn log_failure(&self, connection: &Connection, error: &str) {
        let (peer, address) = (&connection.peer, connection.address);
        let class = connection.class.name();
        if self.registry.is_configured(peer) {
            if self.registry.failed(peer, error) {
                warn!(peer = self.registry.name_of(peer), %address, class, reason = error, "no session");
            }
        } else if let Some(suppressed) = self.registry.lines.take(Instant::now()) {
            info!(%peer, %address, class, reason = error, suppressed, "no session");
        }
    }
}

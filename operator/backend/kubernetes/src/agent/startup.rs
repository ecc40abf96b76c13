//! The agent's HTTP endpoints.
//!
//! `GET /startup` reports whether the node may start. A negative answer is delayed, so that the node starts
//! as soon as it may, and not only at the kubelet's next probe.
//!
//! `POST /leader` announces that its sender is the leader. Anyone can claim that, which is harmless: the
//! agent checks the certificate at that address as it does at any other, and then continues with the
//! addresses of the operator's DNS name.

use std::{
    future::Future,
    io,
    net::{IpAddr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use axum::{Router, extract::State, http::StatusCode, routing::post};
use hyper::server::conn::http1;
use hyper_util::{
    rt::{TokioIo, TokioTimer},
    service::TowerToHyperService,
};
use tokio::{
    net::{TcpListener, TcpStream},
    sync::{Semaphore, watch},
    time::timeout,
};

use super::PodAgentError;

/// The whole request with which a leader announces itself. The leader does not wait for the response.
pub(in super::super) const LEADER_REQUEST: &[u8] = b"POST /leader HTTP/1.0\r\n\r\n";
/// The longest delay of a negative answer. It is shorter than the kubelet's timeout.
const READINESS_TIMEOUT: Duration = Duration::from_secs(8);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum size of a request. It is enough for `GET /startup` with a kubelet's headers.
const MAX_REQUEST: usize = 4096;
const MAX_CONNECTIONS: usize = 8;

/// The state that the handlers of one connection use.
#[derive(Clone)]
struct Connection {
    peer: IpAddr,
    readiness: watch::Receiver<bool>,
    leader: watch::Sender<Option<IpAddr>>,
}

/// Starts listening, and returns the future that serves requests. That future ends only with an error.
pub(super) async fn serve(
    address: SocketAddr,
    readiness: watch::Receiver<bool>,
    leader: watch::Sender<Option<IpAddr>>,
) -> Result<impl Future<Output = PodAgentError>, PodAgentError> {
    let failed = move |source| PodAgentError::Startup { address, source };
    let listener = TcpListener::bind(address).await.map_err(failed)?;
    Ok(async move {
        let room = Arc::new(Semaphore::new(MAX_CONNECTIONS));
        loop {
            let (stream, peer) = match listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => continue,
                Err(error) => return failed(error),
            };
            // A kubelet never needs this many connections, so the excess is dropped.
            let Ok(permit) = Arc::clone(&room).try_acquire_owned() else { continue };
            let connection =
                Connection { peer: peer.ip(), readiness: readiness.clone(), leader: leader.clone() };
            tokio::spawn(async move {
                if let Err(error) = serve_connection(stream, connection).await {
                    tracing::debug!(%error, "a startup probe failed");
                }
                drop(permit);
            });
        }
    })
}

/// Serves one request. This calls hyper directly, because `axum::serve` cannot set any of these limits.
async fn serve_connection(stream: TcpStream, connection: Connection) -> hyper::Result<()> {
    let routes: Router =
        Router::new().route("/leader", post(record_leader)).fallback(answer_probe).with_state(connection);
    let serving = http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(REQUEST_TIMEOUT)
        .max_header_size(MAX_REQUEST)
        .keep_alive(false)
        // A leader closes the connection as soon as it has sent its request, which must still be handled.
        .half_close(true)
        .serve_connection(TokioIo::new(stream), TowerToHyperService::new(routes));
    serving.await
}

async fn record_leader(State(connection): State<Connection>) -> StatusCode {
    connection.leader.send_replace(Some(connection.peer.to_canonical()));
    StatusCode::NO_CONTENT
}

async fn answer_probe(State(connection): State<Connection>) -> (StatusCode, &'static str) {
    let mut readiness = connection.readiness;
    let ready =
        timeout(READINESS_TIMEOUT, readiness.wait_for(|ready| *ready)).await.is_ok_and(|ready| ready.is_ok());
    if ready {
        (StatusCode::OK, "the node may start\n")
    } else {
        (StatusCode::SERVICE_UNAVAILABLE, "no link table yet: the node must wait\n")
    }
}

#[cfg(test)]
mod tests {
    use std::net::Ipv4Addr;

    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

    use super::*;

    const PROBE: &[u8] = b"GET /startup HTTP/1.1\r\n\r\n";

    /// Sends the bytes, and returns the client's end, the server's end, and the state of an agent that is
    /// ready.
    async fn send(request: &[u8]) -> (TcpStream, TcpStream, Connection) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let mut client = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        client.write_all(request).await.unwrap();
        let (server, peer) = listener.accept().await.unwrap();
        let connection =
            Connection { peer: peer.ip(), readiness: watch::channel(true).1, leader: watch::channel(None).0 };
        (client, server, connection)
    }

    #[tokio::test]
    async fn only_the_leaders_request_names_its_sender() {
        for (request, expected) in [(PROBE, None), (LEADER_REQUEST, Some(IpAddr::from(Ipv4Addr::LOCALHOST)))]
        {
            let (mut client, server, connection) = send(request).await;
            client.shutdown().await.unwrap();
            let leader = connection.leader.subscribe();
            serve_connection(server, connection).await.unwrap();
            assert_eq!(*leader.borrow(), expected);
        }
    }

    #[tokio::test]
    async fn the_connection_is_closed_after_one_response() {
        let (mut client, server, connection) = send(PROBE).await;
        serve_connection(server, connection).await.unwrap();
        let mut response = String::new();
        client.read_to_string(&mut response).await.unwrap();
        assert!(response.starts_with("HTTP/1.1 200 OK"), "{response}");
        assert!(response.ends_with("the node may start\n"), "{response}");
    }

    #[tokio::test]
    async fn an_incomplete_request_times_out() {
        let (_client, server, connection) = send(b"GET /startup HTTP/1.1\r\n").await;
        assert!(serve_connection(server, connection).await.unwrap_err().is_timeout());
    }

    #[tokio::test]
    async fn an_oversized_request_is_refused() {
        let request = format!("GET /startup HTTP/1.1\r\npadding: {}\r\n\r\n", "x".repeat(MAX_REQUEST));
        let (_client, server, connection) = send(request.as_bytes()).await;
        assert!(serve_connection(server, connection).await.unwrap_err().is_parse());
    }
}

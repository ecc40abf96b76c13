//! An HTTP/1.1 client for one port of one node, over connections that a backend opens. It does not follow
//! redirects.

use std::{
    io,
    pin::Pin,
    task::{Context, Poll},
    time::Duration,
};

use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Full};
use hyper::{
    Method, Request, StatusCode, Uri, header,
    rt::{Read, ReadBufCursor, Write},
};
use hyper_util::{
    client::legacy::{
        Client,
        connect::{Connected, Connection},
    },
    rt::{TokioExecutor, TokioIo, TokioTimer},
};
use netsplit_chain_api::{Connector, Io};
use tokio::time::timeout;

use crate::memory::{Account, Exhausted};

/// The time limit for opening a connection.
const CONNECT_LIMIT: Duration = Duration::from_secs(1);
/// The time for which an idle connection is kept. It is shorter than the idle timeout of common servers.
const IDLE_LIMIT: Duration = Duration::from_secs(2);
/// The maximum number of idle connections that are kept for later calls.
const IDLE_MOST: usize = 64;
pub(super) const MAX_ANSWER_BYTES: usize = 16 << 20;

pub(super) type Cause = Box<dyn std::error::Error + Send + Sync>;

pub(super) enum HttpError {
    /// The connection could not be opened, or was lost.
    Unreachable(Cause),
    /// The path or a header does not form a valid request.
    Malformed(String),
    /// The node does not speak TLS, or has another certificate.
    Handshake(String),
    TooLarge,
    Memory(Exhausted),
}

pub(super) struct Answer {
    pub status: StatusCode,
    pub body: Bytes,
}

/// An HTTP client. Calls may run concurrently, each on its own connection.
pub(super) struct Http {
    client: Client<Connect, Full<Bytes>>,
    /// The value of the `Host` header. The connector knows where the node is, and servers that check this
    /// header accept `localhost` with their own port.
    host: String,
    authorization: Option<String>,
    memory: Account,
}

impl Http {
    pub fn new(connector: Connector, port: u16, authorization: Option<String>, memory: Account) -> Self {
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_LIMIT)
            .pool_max_idle_per_host(IDLE_MOST)
            .build(Connect(connector));
        Self { client, host: format!("localhost:{port}"), authorization, memory }
    }

    /// Sends a request. The body, if any, must be JSON.
    pub async fn send(&self, method: Method, path: &str, body: Option<String>) -> Result<Answer, HttpError> {
        let uri = Uri::builder().scheme("http").authority(self.host.as_str()).path_and_query(path).build();
        let uri = uri.map_err(|error| HttpError::Malformed(error.to_string()))?;
        let mut request = Request::builder().method(method).uri(uri);
        if body.is_some() {
            request = request.header(header::CONTENT_TYPE, "application/json");
        }
        if let Some(authorization) = &self.authorization {
            request = request.header(header::AUTHORIZATION, authorization);
        }
        let request = request.body(Full::from(body.unwrap_or_default()));
        let request = request.map_err(|error| HttpError::Malformed(error.to_string()))?;
        let answer = self.client.request(request).await.map_err(|error| match tls_error(&error) {
            Some(why) => HttpError::Handshake(why),
            None => HttpError::Unreachable(error.into()),
        })?;
        let status = answer.status();
        let mut frames = answer.into_body();
        let mut body = Vec::new();
        let mut memory = self.memory.reserve();
        while let Some(frame) = frames.frame().await {
            let frame = frame.map_err(|error| HttpError::Unreachable(error.into()))?;
            let Some(data) = frame.data_ref() else { continue };
            if body.len() + data.len() > MAX_ANSWER_BYTES {
                return Err(HttpError::TooLarge);
            }
            memory.grow(data.len()).map_err(HttpError::Memory)?;
            body.extend_from_slice(data);
        }
        Ok(Answer { status, body: body.into() })
    }
}

/// Returns the reason why TLS refused a connection, or `None` if the connection was merely lost.
fn tls_error(error: &dyn std::error::Error) -> Option<String> {
    let cause = error.source()?.downcast_ref::<io::Error>()?.get_ref()?;
    cause.is::<rustls::Error>().then(|| cause.to_string())
}

/// Makes connections for hyper's pool.
#[derive(Clone)]
struct Connect(Connector);

impl tower::Service<Uri> for Connect {
    type Response = Stream;
    type Error = io::Error;
    type Future = BoxFuture<'static, io::Result<Stream>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Uri) -> Self::Future {
        let connecting = (self.0)();
        Box::pin(async move {
            match timeout(CONNECT_LIMIT, connecting).await {
                Ok(connected) => connected.map(|stream| Stream(TokioIo::new(stream))),
                Err(elapsed) => Err(io::Error::new(io::ErrorKind::TimedOut, elapsed)),
            }
        })
    }
}

/// Adapts a backend's connection for hyper.
struct Stream(TokioIo<Box<dyn Io>>);

impl Connection for Stream {
    fn connected(&self) -> Connected {
        Connected::new()
    }
}

impl Read for Stream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: ReadBufCursor<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl Write for Stream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}

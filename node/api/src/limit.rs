//! Listeners that limit the number of open connections. The API, the HTTP server and the admin socket use
//! them.

use std::future::Future;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpSocket, TcpStream, UnixListener, UnixStream};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::Sleep;
use tonic::transport::server::Connected;
use tracing::warn;

use crate::unread::Turns;

/// The length of the preface with which a client starts HTTP/2. After the preface, the server pings the
/// client, and disconnects it if it does not answer.
const PREFACE: usize = 24;

/// The deadline at which a connection is closed, even if it is active.
#[derive(Clone, Copy, Debug)]
pub enum Deadline {
    /// The connection is closed after this time, unless the client has sent the HTTP/2 preface.
    Http2(Duration),
    /// The connection is always closed after this time.
    Whole(Duration),
}

/// An abstraction over TCP and Unix socket listeners.
pub trait Accept: Send + Sync {
    type Stream: AsyncRead + AsyncWrite + Unpin + Send;
    type Address;

    fn accept(&self) -> impl Future<Output = io::Result<(Self::Stream, Self::Address)>> + Send;
}

impl Accept for TcpListener {
    type Stream = TcpStream;
    type Address = SocketAddr;

    async fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        let (stream, address) = Self::accept(self).await?;
        if let Err(error) = stream.set_nodelay(true) {
            warn!(%error, "cannot set TCP_NODELAY");
        }
        Ok((stream, address))
    }
}

impl Accept for UnixListener {
    type Stream = UnixStream;
    type Address = ();

    async fn accept(&self) -> io::Result<(UnixStream, ())> {
        Self::accept(self).await.map(|(stream, _)| (stream, ()))
    }
}

/// A listener that accepts connections only while fewer than the maximum are open. Further connections wait
/// in the kernel's queue.
pub struct Limited<L> {
    listener: L,
    places: Arc<Semaphore>,
    deadline: Deadline,
}

/// Binds a TCP listener for one of the node's servers.
pub fn bind(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = if address.is_ipv4() { TcpSocket::new_v4()? } else { TcpSocket::new_v6()? };
    socket.set_reuseaddr(true)?;
    socket.bind(address)?;
    socket.listen(256)
}

impl<L: Accept> Limited<L> {
    /// Wraps `listener` so that at most `most` of its connections are open at a time.
    pub fn new(listener: L, most: usize, deadline: Deadline) -> Self {
        Self { listener, places: Arc::new(Semaphore::new(most)), deadline }
    }

    /// Waits for a free slot, and then accepts the next connection.
    pub async fn next(&self) -> (LimitedIo<L::Stream>, L::Address) {
        loop {
            let place = self.places.clone().acquire_owned().await.expect("the semaphore is never closed");
            match self.listener.accept().await {
                Ok((stream, address)) => {
                    let (time, awaited) = match self.deadline {
                        Deadline::Http2(time) => (time, Some(PREFACE)),
                        Deadline::Whole(time) => (time, None),
                    };
                    let io = LimitedIo {
                        stream,
                        deadline: Some(Box::pin(tokio::time::sleep(time))),
                        awaited,
                        turns: Turns::default(),
                        _place: place,
                    };
                    return (io, address);
                }
                Err(error) => {
                    warn!(%error, "cannot accept a connection");
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
            }
        }
    }
}

impl axum::serve::Listener for Limited<TcpListener> {
    type Io = LimitedIo<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> (LimitedIo<TcpStream>, SocketAddr) {
        self.next().await
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}

/// A connection that occupies a slot until it is dropped, and that fails once its deadline has passed.
pub struct LimitedIo<S> {
    stream: S,
    deadline: Option<Pin<Box<Sleep>>>,
    /// The number of bytes that still have to be read before the deadline is lifted, or `None` if it is never
    /// lifted.
    awaited: Option<usize>,
    turns: Turns,
    _place: OwnedSemaphorePermit,
}

impl<S> Connected for LimitedIo<S> {
    type ConnectInfo = Turns;

    fn connect_info(&self) -> Turns {
        self.turns.clone()
    }
}

impl<S> LimitedIo<S> {
    fn check(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        let Some(sleep) = &mut self.deadline else { return Ok(()) };
        match sleep.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::ErrorKind::TimedOut.into()),
            Poll::Pending => Ok(()),
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for LimitedIo<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check(context)?;
        let before = buffer.filled().len();
        let polled = Pin::new(&mut self.stream).poll_read(context, buffer);
        let read = buffer.filled().len() - before;
        self.awaited = self.awaited.map(|awaited| awaited.saturating_sub(read));
        if self.awaited == Some(0) {
            self.deadline = None;
        }
        polled
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for LimitedIo<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

//! A TLS connection that can be closed from outside. The HTTP/2 layer owns the socket, and would otherwise
//! keep a dead one open until the kernel gives up.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};

use netsplit_core::PublicKey;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_rustls::TlsStream;
use tokio_util::sync::{CancellationToken, WaitForCancellationFutureOwned};
use tonic::transport::server::Connected;

use crate::Class;
use crate::config::Timing;
use crate::distance::{Distance, Watch};
use crate::pending::Pending;

/// The details of an accepted connection, which are passed to the session's handler.
#[derive(Clone, Debug)]
pub(crate) struct Connection {
    pub peer: PublicKey,
    pub class: Class,
    pub address: SocketAddr,
    /// A token that makes all reads and writes fail once it is cancelled.
    pub close: CancellationToken,
    /// The connection's slot among those without a session. It is released when the session begins.
    pub pending: Pending,
    pub distance: Arc<Distance>,
}

pub(crate) struct PeerIo {
    stream: TlsStream<TcpStream>,
    closed: Pin<Box<WaitForCancellationFutureOwned>>,
    connection: Option<Connection>,
    watch: Option<Watch>,
}

impl PeerIo {
    /// Wraps a TLS stream. `connection` is present only on the accepting side.
    pub(crate) fn new(
        stream: TlsStream<TcpStream>,
        close: CancellationToken,
        connection: Option<Connection>,
    ) -> Self {
        Self { stream, closed: Box::pin(close.cancelled_owned()), connection, watch: None }
    }

    /// Makes the connection fail when the peer has been silent for too long.
    pub(crate) fn watched(mut self, timing: &Timing, distance: Arc<Distance>) -> Self {
        let near = timing.keepalive_interval + timing.keepalive_timeout;
        self.watch = Some(Watch::new(near, distance, self.stream.get_ref().0));
        self
    }

    fn check_open(&mut self, context: &mut Context<'_>) -> io::Result<()> {
        match self.closed.as_mut().poll(context) {
            Poll::Ready(()) => Err(io::Error::new(io::ErrorKind::ConnectionAborted, "session closed")),
            Poll::Pending => Ok(()),
        }
    }
}

impl Connected for PeerIo {
    type ConnectInfo = Option<Connection>;

    fn connect_info(&self) -> Option<Connection> {
        self.connection.clone()
    }
}

impl AsyncRead for PeerIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        let Self { stream, watch, .. } = &mut *self;
        let read = Pin::new(&mut *stream).poll_read(context, buffer);
        let Some(watch) = watch else { return read };
        if read.is_ready() {
            watch.heard();
        } else if let Poll::Ready(silence) = watch.poll_silence(stream.get_ref().0, context) {
            let text = format!("nothing was received for {:.1} s", silence.as_secs_f64());
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, text)));
        }
        read
    }
}

impl AsyncWrite for PeerIo {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        self.check_open(context)?;
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}

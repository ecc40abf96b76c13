//! Sends and receives the frames of [`netsplit_links::frame`] from async tasks.

use std::{
    io,
    os::fd::{AsFd, BorrowedFd, OwnedFd},
    pin::pin,
    time::Duration,
};

use netsplit_links::frame::{self, Assembly, Frame, Packets, Received};
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    io::{Interest, unix::AsyncFd},
    sync::Mutex,
    time::timeout,
};

/// The time after which a link agent that has not answered is considered to hang.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
const ANSWER_PARTS: u32 = 4;

/// Calls a link agent, one request at a time.
#[derive(Debug)]
pub struct Caller {
    channel: Channel,
    assembly: Assembly,
}

impl Caller {
    /// Creates a caller. It must be called inside a Tokio runtime.
    pub fn new(socket: OwnedFd) -> io::Result<Self> {
        Ok(Self { channel: Channel::new(socket)?, assembly: Assembly::default() })
    }

    /// Sends a request and waits for the answer. After an error, the agent must be replaced.
    pub async fn ask<A: DeserializeOwned>(
        &mut self,
        request: &impl Serialize,
        fds: &[OwnedFd],
    ) -> Result<A, String> {
        let exchange = async {
            let bytes = frame::encode(request).map_err(|error| error.to_string())?;
            self.channel.send(&bytes, fds).await.map_err(|error| error.to_string())?;
            let frame = self.channel.receive(&mut self.assembly).await.map_err(|error| error.to_string())?;
            let frame = frame.ok_or("it ended")?;
            frame::decode(&frame.bytes).map_err(|error| error.to_string())
        };
        let mut exchange = pin!(exchange);
        // If this process was stopped, a timeout fires as soon as it resumes. The wait is split into parts so
        // that this uses up only one of them.
        for _ in 0..ANSWER_PARTS {
            if let Ok(answer) = timeout(ANSWER_TIMEOUT / ANSWER_PARTS, exchange.as_mut()).await {
                return answer;
            }
        }
        Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()))
    }
}

/// One end of a message socket. Any task may send, but only one may receive.
#[derive(Debug)]
pub struct Channel {
    socket: AsyncFd<OwnedFd>,
    /// A lock that covers the sending of a whole message, so that the packets of two messages are not mixed.
    sending: Mutex<()>,
}

impl Channel {
    /// Creates a channel. It must be called inside a Tokio runtime.
    #[expect(
        deprecated,
        reason = "its replacement is unsafe for the sake of types that lie about their descriptor; `OwnedFd` does not"
    )]
    pub fn new(socket: OwnedFd) -> io::Result<Self> {
        let flags = OFlag::from_bits_retain(fcntl(&socket, FcntlArg::F_GETFL)?);
        fcntl(&socket, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK))?;
        let interest = Interest::READABLE | Interest::WRITABLE;
        Ok(Self { socket: AsyncFd::with_interest(socket, interest)?, sending: Mutex::new(()) })
    }

    /// Sends a message. A cancelled call may send half of it, so a caller that can be cancelled must send
    /// from a separate task.
    pub async fn send(&self, message: &[u8], fds: &[OwnedFd]) -> io::Result<()> {
        let mut packets = Packets::new(message)?;
        let _sending = self.sending.lock().await;
        loop {
            let last = self
                .socket
                .async_io(Interest::WRITABLE, |socket| {
                    let fds: Vec<BorrowedFd<'_>> = fds.iter().map(AsFd::as_fd).collect();
                    packets.send_next(socket.as_fd(), &fds)
                })
                .await?;
            if last {
                return Ok(());
            }
        }
    }

    /// Receives a message, or returns `None` once the other end is closed. If the call is cancelled,
    /// `assembly` keeps the pieces that have arrived.
    pub async fn receive(&self, assembly: &mut Assembly) -> io::Result<Option<Frame>> {
        loop {
            let received = self
                .socket
                .async_io(Interest::READABLE, |socket| assembly.receive_next(socket.as_fd()))
                .await;
            match received {
                Ok(Received::Whole(frame)) => return Ok(Some(frame)),
                Ok(Received::Partial) => {}
                Ok(Received::End) => return Ok(None),
                Err(error) if error.kind() == io::ErrorKind::ConnectionReset => return Ok(None),
                Err(error) => return Err(error),
            }
        }
    }
}

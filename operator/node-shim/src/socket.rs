//! The shim's socket. It never blocks: a client that sends half a line, or does not read, delays neither
//! the node nor other clients.

use std::{
    io::{self, Read as _, Write as _},
    os::{
        fd::{AsFd, BorrowedFd},
        unix::net::{UnixListener, UnixStream},
    },
    path::Path,
};

use netsplit_shim_protocol::{Answer, MAX_LINE, Request, Status, sockets, to_line};

use super::Failure;

/// The maximum number of connections. There is only one agent, and one that hangs must not lock out its
/// successor, so the oldest connection is closed when the limit is reached.
const MAX_CLIENTS: usize = 4;

#[derive(Debug)]
pub(super) struct Socket {
    listener: UnixListener,
    clients: Vec<Client>,
}

#[derive(Debug)]
struct Client {
    stream: UnixStream,
    /// The received part of a line whose line feed has not arrived yet.
    unfinished: Vec<u8>,
}

/// Listens at this path without blocking, and replaces the socket file of an earlier shim.
pub(super) fn listen(path: &Path) -> Result<UnixListener, Failure> {
    sockets::listen(path).and_then(|listener| listener.set_nonblocking(true).map(|()| listener)).map_err(
        |error| Failure::new(Failure::SYSTEM, format!("cannot listen at {}: {error}", path.display())),
    )
}

impl Socket {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        Ok(Self { listener: listen(path)?, clients: Vec::new() })
    }

    /// Returns the descriptors to poll for reading.
    pub(super) fn fds(&self) -> impl Iterator<Item = BorrowedFd<'_>> {
        [self.listener.as_fd()].into_iter().chain(self.clients.iter().map(|client| client.stream.as_fd()))
    }

    /// Answers all requests that have arrived.
    pub(super) fn serve(
        &mut self,
        mut handle: impl FnMut(Request) -> Result<Status, Failure>,
    ) -> Result<(), Failure> {
        while let Ok((stream, _)) = self.listener.accept() {
            // A blocking connection could delay the node, so it is closed.
            if stream.set_nonblocking(true).is_ok() {
                if self.clients.len() == MAX_CLIENTS {
                    self.clients.remove(0);
                }
                self.clients.push(Client { stream, unfinished: Vec::new() });
            }
        }
        let mut kept = Vec::new();
        for mut client in std::mem::take(&mut self.clients) {
            if client.serve(&mut handle)? {
                kept.push(client);
            }
        }
        self.clients = kept;
        Ok(())
    }
}

impl Client {
    /// Answers the client's complete requests. Returns `false` if the connection has to be closed.
    fn serve(
        &mut self,
        handle: &mut impl FnMut(Request) -> Result<Status, Failure>,
    ) -> Result<bool, Failure> {
        let mut buffer = [0; MAX_LINE];
        let read = match self.stream.read(&mut buffer) {
            Ok(0) => return Ok(false),
            Ok(read) => read,
            Err(error) => {
                let waits = [io::ErrorKind::WouldBlock, io::ErrorKind::Interrupted];
                return Ok(waits.contains(&error.kind()));
            }
        };
        self.unfinished.extend(&buffer[..read]);
        while let Some(end) = self.unfinished.iter().position(|byte| *byte == b'\n') {
            let line: Vec<u8> = self.unfinished.drain(..=end).collect();
            let answer: Answer = match Request::from_line(&line) {
                Ok(request) => Ok(handle(request)?),
                Err(why) => Err(why),
            };
            // If the write fails, the client has left so many answers unread that the send buffer is full.
            if self.stream.write_all(&to_line(&answer)).is_err() {
                return Ok(false);
            }
        }
        Ok(self.unfinished.len() < MAX_LINE)
    }
}

//! One connection to the control socket. It never blocks, because a client that hangs must not stop the node.

use std::{
    io::{self, ErrorKind, IoSliceMut, Write as _},
    os::{
        fd::{AsFd as _, AsRawFd as _, FromRawFd as _, OwnedFd, RawFd},
        unix::net::UnixStream,
    },
};

use nix::{
    poll::{PollFd, PollFlags},
    sys::socket::{ControlMessageOwned, MsgFlags, recvmsg},
};

use super::Node;
use crate::{frame, protocol::Answer};

const MAX_REQUEST: usize = 256;

pub struct Connection {
    stream: UnixStream,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl Connection {
    pub fn new(stream: UnixStream) -> io::Result<Self> {
        stream.set_nonblocking(true)?;
        Ok(Self { stream, input: Vec::new(), output: Vec::new() })
    }

    pub fn poll_fd(&self) -> PollFd<'_> {
        PollFd::new(
            self.stream.as_fd(),
            if self.output.is_empty() { PollFlags::POLLIN } else { PollFlags::POLLOUT },
        )
    }

    /// Reads or writes once, and returns whether the connection stays open.
    pub fn advance(&mut self, node: &mut Node) -> bool {
        let result = if self.output.is_empty() { self.receive(node) } else { self.send() };
        result.unwrap_or_else(|error| matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted))
    }

    fn send(&mut self) -> io::Result<bool> {
        let count = self.stream.write(&self.output)?;
        self.output.drain(..count);
        Ok(true)
    }

    #[allow(unsafe_code, reason = "nix returns received descriptors as numbers")]
    fn receive(&mut self, node: &mut Node) -> io::Result<bool> {
        let mut buffer = [0; MAX_REQUEST];
        let mut control = nix::cmsg_space!(RawFd);
        let mut parts = [IoSliceMut::new(&mut buffer)];
        let message = recvmsg::<()>(
            self.stream.as_raw_fd(),
            &mut parts,
            Some(&mut control),
            MsgFlags::MSG_CMSG_CLOEXEC,
        )?;
        let count = message.bytes;
        let attachment = message.cmsgs()?.next();
        if let Some(ControlMessageOwned::ScmRights(fds)) = attachment {
            // SAFETY: The kernel has just created these descriptors, so nothing else owns them.
            let filters: Vec<_> = fds.into_iter().map(|fd| unsafe { OwnedFd::from_raw_fd(fd) }).collect();
            let name = String::from_utf8_lossy(buffer.get(1..count).unwrap_or_default());
            filters.into_iter().try_for_each(|filter| node.attach(filter, buffer[0].try_into()?, &name))?;
            return Ok(true);
        }
        self.input.extend(&buffer[..count]);
        while let Some(request) = frame::take(&mut self.input, MAX_REQUEST)? {
            let answer: Answer = node.answer(request).map_err(|error| error.to_string());
            self.output.extend(frame::encode(&answer));
        }
        Ok(count > 0)
    }
}

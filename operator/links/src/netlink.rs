//! Netlink framing, and a socket to nf_tables. This module encodes messages and attributes without
//! interpreting them.

use std::{
    io,
    os::fd::{AsRawFd, OwnedFd},
    time::Duration,
};

use nix::{
    errno::Errno,
    sys::{
        socket::{
            AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, getsockname, recv,
            send, setsockopt, socket, sockopt,
        },
        time::TimeVal,
    },
};

/// Message types and flags of `linux/netlink.h` and `linux/netfilter/nfnetlink.h`.
const NLMSG_ERROR: u16 = 2;
const NLMSG_DONE: u16 = 3;
pub(crate) const NLM_F_REQUEST: u16 = 1;
const NLM_F_ACK: u16 = 4;
const NLM_F_DUMP: u16 = 0x300;
pub(crate) const NLM_F_CREATE: u16 = 0x400;
pub(crate) const NLM_F_APPEND: u16 = 0x800;
const BATCH_BEGIN: u16 = 0x10;
const BATCH_END: u16 = 0x11;
const NLA_F_NESTED: u16 = 0x8000;
const NLA_TYPE_MASK: u16 = 0x3fff;
const SUBSYSTEM_NFTABLES: u16 = 10;
/// The table family that covers both IPv4 and IPv6.
pub(crate) const NFPROTO_INET: u8 = 1;

pub(crate) const HEADER: usize = 16;
const GENERIC_HEADER: usize = 4;
/// The requested size of the socket buffers. A rootless process gets what `net.core.{w,r}mem_max` allows.
const BUFFER: usize = 4 << 20;
/// The time limit for an answer. The kernel normally answers at once.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, thiserror::Error)]
pub enum NetlinkError {
    #[error("cannot open a netlink socket to nf_tables")]
    Open(#[source] io::Error),
    #[error(
        "the transaction has {bytes} bytes and does not fit the netlink socket's send buffer (net.core.wmem_max)"
    )]
    TooLarge { bytes: usize },
    #[error("cannot {what} the netlink socket")]
    Socket {
        what: &'static str,
        #[source]
        source: io::Error,
    },
    #[error("the kernel refused the nf_tables request")]
    Refused(#[source] io::Error),
    #[error("the kernel's answer is malformed: {0}")]
    Malformed(&'static str),
}

impl NetlinkError {
    /// Returns the kernel's error number if the kernel refused the request.
    pub fn errno(&self) -> Option<i32> {
        match self {
            Self::Refused(source) => source.raw_os_error(),
            _ => None,
        }
    }
}

/// Appends attributes to a message.
#[derive(Debug, Default)]
pub(crate) struct Attributes(Vec<u8>);

impl Attributes {
    pub(crate) fn bytes(&mut self, kind: u16, value: &[u8]) -> &mut Self {
        self.0.extend(attribute_length(4 + value.len()).to_ne_bytes());
        self.0.extend(kind.to_ne_bytes());
        self.0.extend(value);
        self.pad();
        self
    }

    pub(crate) fn text(&mut self, kind: u16, value: &str) -> &mut Self {
        let mut bytes = value.as_bytes().to_vec();
        bytes.push(0);
        self.bytes(kind, &bytes)
    }

    pub(crate) fn u32(&mut self, kind: u16, value: u32) -> &mut Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    pub(crate) fn u64(&mut self, kind: u16, value: u64) -> &mut Self {
        self.bytes(kind, &value.to_be_bytes())
    }

    pub(crate) fn nest(&mut self, kind: u16, fill: impl FnOnce(&mut Self)) -> &mut Self {
        let start = self.0.len();
        // The length is filled in once the content is complete, so it includes the content's padding.
        self.bytes(kind | NLA_F_NESTED, &[]);
        fill(self);
        let length = attribute_length(self.0.len() - start);
        self.0[start..start + 2].copy_from_slice(&length.to_ne_bytes());
        self
    }

    pub(crate) fn as_bytes(&self) -> &[u8] {
        &self.0
    }

    fn pad(&mut self) {
        self.0.resize(self.0.len().next_multiple_of(4), 0);
    }
}

fn attribute_length(bytes: usize) -> u16 {
    u16::try_from(bytes).expect("attributes are built from bounded pieces")
}

/// Iterates over the attributes of a received message.
pub(crate) fn attributes(mut bytes: &[u8]) -> impl Iterator<Item = (u16, &[u8])> {
    std::iter::from_fn(move || {
        let length = usize::from(u16::from_ne_bytes([*bytes.first()?, *bytes.get(1)?]));
        let kind = u16::from_ne_bytes([*bytes.get(2)?, *bytes.get(3)?]) & NLA_TYPE_MASK;
        let value = bytes.get(4..length)?;
        bytes = bytes.get(length.next_multiple_of(4)..).unwrap_or_default();
        Some((kind, value))
    })
}

pub(crate) fn attribute(bytes: &[u8], kind: u16) -> Option<&[u8]> {
    attributes(bytes).find(|(found, _)| *found == kind).map(|(_, value)| value)
}

/// One transaction: the kernel applies all of it or nothing.
#[derive(Debug)]
pub(crate) struct Batch {
    bytes: Vec<u8>,
    messages: u32,
    /// The offset of the last message's flags. Only that message requests an acknowledgement.
    last_flags: usize,
    /// The family of the tables that the transaction changes.
    family: u8,
}

impl Batch {
    /// Starts a transaction on tables that cover both IPv4 and IPv6.
    pub(crate) fn new() -> Self {
        Self::for_family(NFPROTO_INET)
    }

    /// Starts a transaction on tables of this `NFPROTO_*` family.
    pub(crate) fn for_family(family: u8) -> Self {
        let mut batch = Self { bytes: Vec::new(), messages: 0, last_flags: 0, family };
        batch.frame(BATCH_BEGIN, 0, 0, SUBSYSTEM_NFTABLES, &[]);
        batch
    }

    pub(crate) fn push(&mut self, kind: u16, flags: u16, fill: impl FnOnce(&mut Attributes)) {
        let mut attributes = Attributes::default();
        fill(&mut attributes);
        self.last_flags = self.bytes.len() + 6;
        self.frame(nftables(kind), flags, self.family, 0, &attributes.0);
    }

    fn frame(&mut self, kind: u16, flags: u16, family: u8, resource: u16, attributes: &[u8]) {
        let length = (HEADER + GENERIC_HEADER + attributes.len()) as u32;
        self.messages += 1;
        self.bytes.extend(length.to_ne_bytes());
        self.bytes.extend(kind.to_ne_bytes());
        self.bytes.extend((flags | NLM_F_REQUEST).to_ne_bytes());
        self.bytes.extend(self.messages.to_ne_bytes());
        self.bytes.extend(0u32.to_ne_bytes());
        self.bytes.extend([family, 0]);
        self.bytes.extend(resource.to_be_bytes());
        self.bytes.extend(attributes);
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.last_flags == 0
    }
}

fn nftables(kind: u16) -> u16 {
    SUBSYSTEM_NFTABLES << 8 | kind
}

/// A netlink socket to nf_tables of the network namespace it was opened in.
#[derive(Debug)]
pub(crate) struct Socket {
    fd: OwnedFd,
    buffer: Vec<u8>,
}

impl Socket {
    pub(crate) fn open() -> Result<Self, NetlinkError> {
        let open = || -> nix::Result<OwnedFd> {
            let fd = socket(
                AddressFamily::Netlink,
                SockType::Raw,
                SockFlag::SOCK_CLOEXEC,
                SockProtocol::NetlinkNetFilter,
            )?;
            bind(fd.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
            // The forced options need privileges on the host. The ordinary options are capped by the host's
            // settings.
            if setsockopt(&fd, sockopt::SndBufForce, &BUFFER).is_err() {
                setsockopt(&fd, sockopt::SndBuf, &BUFFER)?;
            }
            if setsockopt(&fd, sockopt::RcvBufForce, &BUFFER).is_err() {
                setsockopt(&fd, sockopt::RcvBuf, &BUFFER)?;
            }
            setsockopt(
                &fd,
                sockopt::ReceiveTimeout,
                &TimeVal::new(i64::try_from(ANSWER_TIMEOUT.as_secs()).unwrap_or(i64::MAX), 0),
            )?;
            Ok(fd)
        };
        let fd = open().map_err(|errno| NetlinkError::Open(errno.into()))?;
        Ok(Self { fd, buffer: vec![0; 256 * 1024] })
    }

    /// Returns the socket's port id, which is unique among the netfilter sockets of this network namespace.
    pub(crate) fn port(&self) -> Result<u32, NetlinkError> {
        let address = getsockname::<NetlinkAddr>(self.fd.as_raw_fd());
        let address = address.map_err(|errno| NetlinkError::Socket { what: "name", source: errno.into() })?;
        Ok(address.pid())
    }

    /// Sends the transaction and waits until the kernel has applied or refused it.
    pub(crate) fn commit(&mut self, mut batch: Batch) -> Result<(), NetlinkError> {
        if batch.is_empty() {
            return Ok(());
        }
        let last = batch.messages;
        let flags = batch.last_flags;
        batch.bytes[flags] |= NLM_F_ACK as u8;
        batch.frame(BATCH_END, 0, 0, SUBSYSTEM_NFTABLES, &[]);
        self.drain()?;
        self.transmit(&batch.bytes)?;
        // The kernel answers each refused message in order, and always answers the last message. It reports a
        // failure of the whole transaction under the first sequence number.
        loop {
            let mut done = false;
            let mut refused = None;
            self.receive(|kind, sequence, payload| {
                if kind == NLMSG_ERROR {
                    let code = error_code(payload)?;
                    if code != 0 && refused.is_none() {
                        refused = Some(code);
                    }
                    done |= sequence >= last || code != 0;
                }
                Ok(())
            })?;
            if let Some(code) = refused {
                return Err(NetlinkError::Refused(io::Error::from_raw_os_error(-code)));
            }
            if done {
                return Ok(());
            }
        }
    }

    /// Lists the objects in tables of an `NFPROTO_*` family, and calls `each` with the attributes of each
    /// one.
    pub(crate) fn dump(
        &mut self,
        family: u8,
        kind: u16,
        fill: impl FnOnce(&mut Attributes),
        mut each: impl FnMut(&[u8]),
    ) -> Result<(), NetlinkError> {
        let mut attributes = Attributes::default();
        fill(&mut attributes);
        let mut request = Batch { bytes: Vec::new(), messages: 0, last_flags: 0, family };
        request.frame(nftables(kind), NLM_F_DUMP, family, 0, &attributes.0);
        self.drain()?;
        self.transmit(&request.bytes)?;
        loop {
            let mut done = false;
            self.receive(|kind, _, payload| {
                match kind {
                    NLMSG_DONE => done = true,
                    NLMSG_ERROR => {
                        return Err(NetlinkError::Refused(io::Error::from_raw_os_error(-error_code(
                            payload,
                        )?)));
                    }
                    _ => each(payload.get(GENERIC_HEADER..).unwrap_or_default()),
                }
                Ok(())
            })?;
            if done {
                return Ok(());
            }
        }
    }

    fn transmit(&self, bytes: &[u8]) -> Result<(), NetlinkError> {
        match send(self.fd.as_raw_fd(), bytes, MsgFlags::empty()) {
            Ok(_) => Ok(()),
            Err(Errno::EMSGSIZE | Errno::ENOBUFS) => Err(NetlinkError::TooLarge { bytes: bytes.len() }),
            Err(errno) => Err(NetlinkError::Socket { what: "write to", source: errno.into() }),
        }
    }

    /// Reads one datagram, and calls `each` with the type, sequence number and payload of each message in it.
    fn receive(
        &mut self,
        mut each: impl FnMut(u16, u32, &[u8]) -> Result<(), NetlinkError>,
    ) -> Result<(), NetlinkError> {
        let length = loop {
            match recv(self.fd.as_raw_fd(), &mut self.buffer, MsgFlags::empty()) {
                Ok(length) => break length,
                Err(Errno::EINTR) => {}
                Err(errno) => return Err(NetlinkError::Socket { what: "read from", source: errno.into() }),
            }
        };
        let mut rest = &self.buffer[..length];
        while rest.len() >= HEADER {
            let field = |at: usize| [rest[at], rest[at + 1], rest[at + 2], rest[at + 3]];
            let size = u32::from_ne_bytes(field(0)) as usize;
            let kind = u16::from_ne_bytes([rest[4], rest[5]]);
            let sequence = u32::from_ne_bytes(field(8));
            let payload = rest.get(HEADER..size).ok_or(NetlinkError::Malformed("a message is truncated"))?;
            each(kind, sequence, payload)?;
            rest = rest.get(size.next_multiple_of(4)..).unwrap_or_default();
        }
        Ok(())
    }

    /// Discards late answers to an earlier request, so that they are not mistaken for answers to the next
    /// one.
    fn drain(&mut self) -> Result<(), NetlinkError> {
        loop {
            match recv(self.fd.as_raw_fd(), &mut self.buffer, MsgFlags::MSG_DONTWAIT) {
                Ok(_) | Err(Errno::ENOBUFS) => {}
                Err(Errno::EAGAIN) => return Ok(()),
                Err(errno) => return Err(NetlinkError::Socket { what: "empty", source: errno.into() }),
            }
        }
    }
}

fn error_code(payload: &[u8]) -> Result<i32, NetlinkError> {
    let code = payload.get(..4).and_then(|bytes| bytes.try_into().ok());
    code.map(i32::from_ne_bytes).ok_or(NetlinkError::Malformed("an error message has no error code"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_are_padded_nested_and_read_back() {
        let mut built = Attributes::default();
        built.text(1, "ab").nest(2, |inner| {
            inner.u32(3, 7);
        });
        assert_eq!(built.0.len() % 4, 0);
        assert_eq!(attribute(&built.0, 1), Some(&b"ab\0"[..]));
        let nested = attribute(&built.0, 2).unwrap();
        assert_eq!(attribute(nested, 3), Some(&7u32.to_be_bytes()[..]));
        assert_eq!(attribute(&built.0, 4), None);
    }

    #[test]
    fn a_truncated_attribute_ends_the_list() {
        let mut built = Attributes::default();
        built.u32(1, 7);
        assert_eq!(attributes(&built.0[..6]).count(), 0);
    }
}

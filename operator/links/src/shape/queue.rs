//! A raw netlink client for NFQUEUE, which reads packets and sends verdicts in batches.

use std::{
    fs,
    io::{self, IoSliceMut},
    ops::Range,
    os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd},
};

use nix::{
    errno::Errno,
    sys::{
        socket::{
            AddressFamily, MsgFlags, MultiHeaders, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv,
            recvmmsg, send, setsockopt, socket, sockopt,
        },
        time::TimeVal,
    },
};

use super::system;
use crate::netlink::{Attributes, attributes};

/// The constants of `linux/netfilter/nfnetlink_queue.h`.
const PACKET: u16 = 0x300;
const VERDICT: u16 = 0x301;
const CONFIG: u16 = 0x302;
const NLMSG_ERROR: u16 = 2;
const NLM_F_REQUEST: u16 = 1;
const NLM_F_ACK: u16 = 4;
const PACKET_HEADER: u16 = 1;
const VERDICT_HEADER: u16 = 2;
const MARK: u16 = 3;
const TIMESTAMP: u16 = 4;
const PAYLOAD: u16 = 10;
const FULL_LENGTH: u16 = 13;
const COMMAND: u16 = 1;
const PARAMETERS: u16 = 2;
const MAX_LENGTH: u16 = 3;
const FLAGS_MASK: u16 = 4;
const FLAGS: u16 = 5;
const BIND: u8 = 1;
const COPY_PACKET: u8 = 2;
const FAIL_OPEN: u32 = 1;
const GSO: u32 = 4;
const DROP: u32 = 0;
const ACCEPT: u32 = 1;

/// The combined length of a message's netlink header and netfilter header.
const HEADER: usize = 20;
/// The number of bytes copied from a packet whose payload is not needed. They cover its headers and a probe.
const HEADERS_ONLY: u32 = 128;
const WHOLE: u32 = 0xffff;
/// The maximum number of packets in a queue, over all of its links. The kernel enforces this limit.
const QUEUE_LENGTH: u32 = 65_536;
/// The maximum number of packets in one queue that may wait for their verdict. The remaining room is for
/// packets that have not been read yet, because only root can read how many an overflowing queue has lost.
const MAX_WAITING: u32 = QUEUE_LENGTH - 8_192;
/// The number of packets read at a time.
const BATCH: usize = 64;
/// The buffer size for one message, which fits the largest packet of an exact queue with its attributes.
const MESSAGE: usize = 16 * 1024;
/// The requested size of the receive buffer. A rootless process gets what `net.core.rmem_max` allows.
const BUFFER: usize = 64 << 20;
/// The number of buffered bytes at which the verdicts are sent.
const VERDICTS: usize = 32 * 1024;
const ANSWER_SECONDS: i64 = 5;

/// The error returned if the packet queues cannot be set up.
#[derive(Debug, thiserror::Error)]
#[error("cannot {what}; the kernel needs CONFIG_NETFILTER_NETLINK_QUEUE")]
pub struct QueueError {
    what: &'static str,
    #[source]
    source: io::Error,
}

/// Identifies a packet that waits for its verdict.
#[derive(Debug, Clone, Copy)]
pub(super) struct Ticket {
    queue: u16,
    id: u32,
}

#[derive(Debug)]
pub(super) struct Packet<'a> {
    pub(super) ticket: Ticket,
    /// The length of the whole packet, or burst of segments.
    pub(super) length: usize,
    /// The start of the packet, or the whole packet on an exact queue.
    pub(super) payload: &'a [u8],
    /// The time at which the packet entered this network namespace, in nanoseconds of
    /// [`super::arrival::clock`]. TCP packets have no timestamp, and other packets have one only while some
    /// socket requests timestamps.
    pub(super) came: Option<u64>,
    /// Whether the queue has room for the packet to wait for its verdict. A queue that overflows would lose
    /// packets without their being counted.
    pub(super) may_wait: bool,
}

/// The numbers of packets that were lost before they were read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Losses {
    /// The packets lost because a queue was full.
    pub(super) queue: u64,
    /// The packets lost because the socket's receive buffer was full.
    pub(super) buffer: u64,
}

pub(super) struct Queues {
    fd: OwnedFd,
    numbers: Range<u16>,
    buffer: Vec<u8>,
    headers: MultiHeaders<()>,
    lengths: Vec<usize>,
    verdicts: Vec<u8>,
    /// The number of verdicts that the kernel refused.
    refused: u64,
    /// The queues, in the order of `numbers`.
    each: Vec<Queue>,
    /// The number of packet ids that were skipped, because the socket had no room for those packets.
    missing: u64,
}

#[derive(Debug, Clone, Default)]
struct Queue {
    /// The number of the last packet that was read.
    last: u32,
    /// The number of packets that have no verdict yet.
    waiting: u32,
}

impl Queue {
    /// Counts a packet. Returns how many are missing before it, and whether it may wait for its verdict.
    fn record(&mut self, id: u32) -> (u32, bool) {
        let missing = id.wrapping_sub(self.last).wrapping_sub(1);
        let may_wait = self.waiting < MAX_WAITING;
        self.last = id;
        self.waiting += 1;
        (missing, may_wait)
    }
}

impl std::fmt::Debug for Queues {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queues").field("numbers", &self.numbers).finish_non_exhaustive()
    }
}

impl Queues {
    /// Binds the queues of this network namespace. The `gso` queues keep bursts whole, and the `exact` queues
    /// split them into packets. The `exact` range must directly follow the `gso` range.
    pub(super) fn open(gso: Range<u16>, exact: Range<u16>) -> Result<Self, QueueError> {
        let fd = open_socket()
            .map_err(|errno| QueueError { what: "open a packet queue", source: errno.into() })?;
        system::lose_single_packets(fd.as_fd())
            .map_err(|source| QueueError { what: "set up a packet queue", source })?;
        let numbers = gso.start..exact.end;
        let mut queues = Self {
            fd,
            each: vec![Queue::default(); numbers.len()],
            missing: 0,
            numbers,
            buffer: vec![0; BATCH * MESSAGE],
            headers: MultiHeaders::preallocate(BATCH, None),
            lengths: Vec::with_capacity(BATCH),
            verdicts: Vec::with_capacity(VERDICTS + MESSAGE),
            refused: 0,
        };
        for (numbers, copy, flags) in [(gso, HEADERS_ONLY, GSO), (exact, WHOLE, 0)] {
            for number in numbers {
                queues
                    .configure(number, copy, flags)
                    .map_err(|source| QueueError { what: "bind a packet queue", source })?;
            }
        }
        Ok(queues)
    }

    pub(super) fn as_fd(&self) -> BorrowedFd<'_> {
        self.fd.as_fd()
    }

    pub(super) fn refused(&self) -> u64 {
        self.refused
    }

    fn configure(&mut self, number: u16, copy: u32, flags: u32) -> io::Result<()> {
        self.request(number, |a| {
            a.bytes(COMMAND, &[BIND, 0, 0, 0]);
        })?;
        let mut parameters = copy.to_be_bytes().to_vec();
        parameters.push(COPY_PACKET);
        self.request(number, |a| {
            a.bytes(PARAMETERS, &parameters).u32(MAX_LENGTH, QUEUE_LENGTH);
            // `FAIL_OPEN` stays off. A packet that bypassed a full queue would overtake others unnoticed,
            // whereas a lost packet is counted.
            a.u32(FLAGS_MASK, FAIL_OPEN | GSO).u32(FLAGS, flags);
        })
    }

    fn request(&mut self, number: u16, fill: impl FnOnce(&mut Attributes)) -> io::Result<()> {
        let mut attributes = Attributes::default();
        fill(&mut attributes);
        let mut message = Vec::with_capacity(HEADER + attributes.as_bytes().len());
        header(&mut message, CONFIG, NLM_F_ACK, number, attributes.as_bytes().len());
        message.extend(attributes.as_bytes());
        send(self.fd.as_raw_fd(), &message, MsgFlags::empty())?;
        loop {
            let length = recv(self.fd.as_raw_fd(), &mut self.buffer, MsgFlags::empty())?;
            if let Some(code) = error_of(&self.buffer[..length]) {
                return if code == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(-code)) };
            }
        }
    }

    /// Reads at most one batch of messages. Returns whether there may be more.
    pub(super) fn receive(&mut self) -> io::Result<bool> {
        self.lengths.clear();
        let mut slices: Vec<[IoSliceMut<'_>; 1]> =
            self.buffer.chunks_mut(MESSAGE).map(|chunk| [IoSliceMut::new(chunk)]).collect();
        let flags = MsgFlags::MSG_DONTWAIT;
        match recvmmsg(self.fd.as_raw_fd(), &mut self.headers, slices.iter_mut(), flags, None) {
            Ok(received) => self.lengths.extend(received.map(|message| message.bytes)),
            Err(Errno::EAGAIN | Errno::EINTR | Errno::ENOBUFS) => {}
            Err(errno) => return Err(errno.into()),
        }
        Ok(self.lengths.len() == BATCH)
    }

    /// Returns how many messages the last call of [`Self::receive`] has read.
    pub(super) fn received(&self) -> usize {
        self.lengths.len()
    }

    /// Returns the packet in the received message with this index, if it contains one. Call this once for
    /// each message.
    pub(super) fn packet(&mut self, index: usize) -> Option<Packet<'_>> {
        let message = &self.buffer[index * MESSAGE..][..self.lengths[index].min(MESSAGE)];
        if error_of(message).is_some_and(|code| code != 0) {
            self.refused += 1;
        }
        let mut packet = parse(message)?;
        let Ticket { queue, id } = packet.ticket;
        if let Some(queue) = self.each.get_mut(usize::from(queue.wrapping_sub(self.numbers.start))) {
            let (missing, may_wait) = queue.record(id);
            self.missing += u64::from(missing);
            packet.may_wait = may_wait;
        }
        Some(packet)
    }

    /// Accepts a packet, and optionally replaces its content or sets its mark.
    pub(super) fn accept(&mut self, ticket: Ticket, content: Option<&[u8]>, mark: Option<u32>) {
        self.verdict(ticket, ACCEPT, content, mark);
    }

    pub(super) fn drop(&mut self, ticket: Ticket) {
        self.verdict(ticket, DROP, None, None);
    }

    fn verdict(&mut self, ticket: Ticket, verdict: u32, content: Option<&[u8]>, mark: Option<u32>) {
        if let Some(queue) = self.each.get_mut(usize::from(ticket.queue.wrapping_sub(self.numbers.start))) {
            queue.waiting = queue.waiting.saturating_sub(1);
        }
        let mut attributes = Attributes::default();
        let mut code = [0; 8];
        code[..4].copy_from_slice(&verdict.to_be_bytes());
        code[4..].copy_from_slice(&ticket.id.to_be_bytes());
        attributes.bytes(VERDICT_HEADER, &code);
        if let Some(content) = content {
            attributes.bytes(PAYLOAD, content);
        }
        if let Some(mark) = mark {
            attributes.u32(MARK, mark);
        }
        header(&mut self.verdicts, VERDICT, 0, ticket.queue, attributes.as_bytes().len());
        self.verdicts.extend(attributes.as_bytes());
        if self.verdicts.len() >= VERDICTS {
            self.flush();
        }
    }

    /// Sends the buffered verdicts.
    pub(super) fn flush(&mut self) {
        if self.verdicts.is_empty() {
            return;
        }
        // The kernel applies them within the call, and answers a refused one with an error message.
        while let Err(errno) = send(self.fd.as_raw_fd(), &self.verdicts, MsgFlags::empty()) {
            if errno != Errno::EINTR {
                self.refused += 1;
                break;
            }
        }
        self.verdicts.clear();
    }

    /// Returns how many packets were lost before they were read, since the queues were bound.
    ///
    /// Only the host's root can read the kernel's counters. For other users, the skipped packet ids show what
    /// the receive buffer has lost. That buffer fills up before a queue does, unless `net.core.rmem_max` was
    /// raised a lot.
    pub(super) fn losses(&self) -> io::Result<Losses> {
        // /proc/net would show the namespace of the process, which may differ from this thread's.
        match fs::read_to_string("/proc/thread-self/net/netfilter/nfnetlink_queue") {
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Ok(Losses { queue: 0, buffer: self.missing })
            }
            text => Ok(losses(&text?, &self.numbers)),
        }
    }
}

fn open_socket() -> nix::Result<OwnedFd> {
    let fd = socket(
        AddressFamily::Netlink,
        SockType::Raw,
        SockFlag::SOCK_CLOEXEC,
        SockProtocol::NetlinkNetFilter,
    )?;
    bind(fd.as_raw_fd(), &NetlinkAddr::new(0, 0))?;
    if setsockopt(&fd, sockopt::RcvBufForce, &BUFFER).is_err() {
        setsockopt(&fd, sockopt::RcvBuf, &BUFFER)?;
    }
    setsockopt(&fd, sockopt::ReceiveTimeout, &TimeVal::new(ANSWER_SECONDS, 0))?;
    Ok(fd)
}

fn header(out: &mut Vec<u8>, kind: u16, flags: u16, queue: u16, attributes: usize) {
    out.extend(((HEADER + attributes) as u32).to_ne_bytes());
    out.extend(kind.to_ne_bytes());
    out.extend((flags | NLM_F_REQUEST).to_ne_bytes());
    // The sequence number and the port are not needed, since answers to verdicts are only counted.
    out.extend([0; 8]);
    out.extend([0, 0]);
    out.extend(queue.to_be_bytes());
}

fn kind_of(message: &[u8]) -> Option<u16> {
    Some(u16::from_ne_bytes(message.get(4..6)?.try_into().ok()?))
}

fn error_of(message: &[u8]) -> Option<i32> {
    if kind_of(message)? != NLMSG_ERROR {
        return None;
    }
    Some(i32::from_ne_bytes(message.get(16..20)?.try_into().ok()?))
}

fn parse(message: &[u8]) -> Option<Packet<'_>> {
    if kind_of(message)? != PACKET {
        return None;
    }
    let queue = u16::from_be_bytes(message.get(18..20)?.try_into().ok()?);
    let body = message.get(HEADER..)?;
    let mut id = None;
    let mut payload: &[u8] = &[];
    let (mut length, mut came) = (None, None);
    // If the message was larger than the buffer, its last attribute is truncated and not listed.
    for (kind, value) in attributes(body) {
        match kind {
            PACKET_HEADER => id = value.get(..4)?.try_into().ok().map(u32::from_be_bytes),
            PAYLOAD => payload = value,
            TIMESTAMP => came = time(value),
            FULL_LENGTH => length = value.try_into().ok().map(u32::from_be_bytes),
            _ => {}
        }
    }
    let length = length.map_or(payload.len(), |length| length as usize);
    Some(Packet { ticket: Ticket { queue, id: id? }, length, payload, came, may_wait: true })
}

/// Converts a timestamp to nanoseconds. It consists of seconds and microseconds, eight bytes each.
fn time(value: &[u8]) -> Option<u64> {
    let (seconds, rest) = value.split_first_chunk()?;
    let microseconds = u64::from_be_bytes(*rest.first_chunk()?);
    Some(u64::from_be_bytes(*seconds) * 1_000_000_000 + microseconds * 1_000)
}

/// Sums the losses of these queues in the kernel's statistics. The first columns are: queue, reader, waiting,
/// copy mode, copy range, dropped by the queue, and dropped by the socket.
fn losses(text: &str, numbers: &Range<u16>) -> Losses {
    let mut total = Losses::default();
    for line in text.lines() {
        let columns: Vec<u64> = line.split_whitespace().map_while(|word| word.parse().ok()).collect();
        if let [queue, _, _, _, _, by_queue, by_socket, ..] = columns[..]
            && u16::try_from(queue).is_ok_and(|queue| numbers.contains(&queue))
        {
            total.queue += by_queue;
            total.buffer += by_socket;
        }
    }
    total
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_losses_of_our_own_queues_count() {
        let text = "  100   1234    0 2   128     3     4        9  1\n  101   1234    0 2   128     5     6        9  1\n   \
                    7    999    0 2   128    50    60        9  1\n";
        assert_eq!(losses(text, &(100..102)), Losses { queue: 8, buffer: 10 });
        assert_eq!(losses("", &(100..102)), Losses::default());
    }

    #[test]
    fn a_queue_counts_missing_packets_and_limits_waiting_ones() {
        let mut queue = Queue { last: u32::MAX - 1, waiting: 0 };
        assert_eq!([u32::MAX, 0, 3].map(|id| queue.record(id)), [(0, true), (0, true), (2, true)]);
        queue.waiting = MAX_WAITING;
        assert_eq!(queue.record(4), (0, false));
        queue.waiting -= 2;
        assert_eq!(queue.record(5), (0, true));
    }

    #[test]
    fn a_packet_is_read_with_its_full_length() {
        let mut attributes = Attributes::default();
        attributes
            .bytes(PACKET_HEADER, &[0, 0, 0, 9, 8, 0, 0])
            .bytes(PAYLOAD, b"head")
            .bytes(TIMESTAMP, &[[0, 0, 0, 0, 0, 0, 0, 2], [0, 0, 0, 0, 0, 0, 0, 3]].concat())
            .u32(FULL_LENGTH, 1_500);
        let mut message = Vec::new();
        header(&mut message, PACKET, 0, 103, attributes.as_bytes().len());
        message.extend(attributes.as_bytes());
        let packet = parse(&message).unwrap();
        assert_eq!((packet.ticket.queue, packet.ticket.id), (103, 9));
        assert_eq!((packet.length, packet.payload), (1_500, &b"head"[..]));
        assert_eq!(packet.came, Some(2_000_003_000));
        for cut in 0..message.len() - 8 {
            assert!(parse(&message[..cut]).is_none_or(|packet| packet.length <= 1_500));
        }
    }
}

//! Detects the kernel's features, and chooses the methods that suit them. All faults work on Linux 5.10 and
//! later.
//!
//! The kernel's version number is ignored, because distributions backport features to older kernels.

use std::os::fd::AsRawFd as _;

use nix::{
    libc::{EINVAL, EOPNOTSUPP},
    sys::{
        socket::{
            AddressFamily, MsgFlags, NetlinkAddr, SockFlag, SockProtocol, SockType, bind, recv, send,
            setsockopt, socket, sockopt,
        },
        time::TimeVal,
    },
};

use crate::{
    family::Family,
    netlink::{ANSWER_TIMEOUT, Batch, HEADER, NLM_F_REQUEST, NetlinkError, Socket, attributes},
    nft,
};

/// The maximum size in bytes of a burst, which is a run of TCP segments that is handled as one packet. Long
/// bursts save work in the kernel and in the link agent. Kernels without this feature keep their limit of 64
/// KiB.
const LONG_BURST: u32 = 192 << 10;

const GET_LINK: u16 = 18;
const NEW_LINK: u16 = 16;
/// The index of the first device in every network namespace.
const LOOPBACK: i32 = 1;
/// The size of `struct ifinfomsg`.
const LINK_HEADER: usize = 16;
/// The link attribute with the burst limit. Only kernels that support long bursts report it.
const LONGEST_BURST: u16 = 59;
/// The link attribute with the separate burst limit for IPv4.
const LONGEST_BURST_V4: u16 = 63;

/// The detected features of the kernel. Tests override them to simulate old kernels.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Answers {
    /// Whether a table can be tied to the socket that created it, and is removed with it (Linux 5.12).
    pub owned_tables: bool,
    /// Whether IPv6 bursts may be longer than 64 KiB (Linux 5.19).
    pub long_bursts_v6: bool,
    /// Whether IPv4 bursts may be longer than 64 KiB (Linux 6.3). Kernels before 5.17 accept the limit, but
    /// then send packets with a wrong length.
    pub long_bursts_v4: bool,
}

/// The methods that suit a kernel.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Means {
    pub tables: Tables,
    /// The burst limit to set on a device, in bytes. `None` keeps the default of 64 KiB.
    pub burst: Option<u32>,
}

/// How the rules that send packets to the queues are removed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Tables {
    /// The kernel removes the rules, however the process that created them exits. No other process can change
    /// them.
    Owned,
    /// The process that created the rules removes them. If it is killed, its rules soon let all packets pass.
    /// They remain until the next process replaces them or the network namespace is deleted.
    Unowned,
}

impl Answers {
    /// Detects the features in the network namespace of the calling thread, and leaves nothing behind.
    pub fn ask() -> Result<Self, NetlinkError> {
        let attributes = loopback_attributes()?;
        Ok(Self {
            owned_tables: supports_owned_tables()?,
            long_bursts_v6: attributes.contains(&LONGEST_BURST),
            long_bursts_v4: attributes.contains(&LONGEST_BURST_V4),
        })
    }

    /// Returns the methods to use on a kernel with these features.
    pub fn means(self, family: Family) -> Means {
        let has_long_bursts = match family {
            Family::V4 => self.long_bursts_v4,
            Family::V6 => self.long_bursts_v6,
        };
        Means {
            tables: if self.owned_tables { Tables::Owned } else { Tables::Unowned },
            burst: has_long_bursts.then_some(LONG_BURST),
        }
    }
}

fn supports_owned_tables() -> Result<bool, NetlinkError> {
    let mut socket = Socket::open()?;
    // The name is unique, because another process may run the same test in this namespace concurrently.
    let scratch = format!("netsplit-ask-{}", socket.port()?);
    let mut batch = Batch::new();
    nft::owned_table(&mut batch, &scratch);
    nft::delete_table(&mut batch, &scratch);
    match socket.commit(batch) {
        Ok(()) => Ok(true),
        // The kernel does not know the flag.
        Err(error) if matches!(error.errno(), Some(EINVAL | EOPNOTSUPP)) => Ok(false),
        Err(error) => Err(error),
    }
}

/// Returns the types of the attributes that the kernel reports for the loopback device.
fn loopback_attributes() -> Result<Vec<u16>, NetlinkError> {
    let failed = |what| move |errno: nix::Error| NetlinkError::Socket { what, source: errno.into() };
    let fd =
        socket(AddressFamily::Netlink, SockType::Raw, SockFlag::SOCK_CLOEXEC, SockProtocol::NetlinkRoute)
            .map_err(failed("open"))?;
    bind(fd.as_raw_fd(), &NetlinkAddr::new(0, 0)).map_err(failed("bind"))?;
    let patience = TimeVal::new(i64::try_from(ANSWER_TIMEOUT.as_secs()).unwrap_or(i64::MAX), 0);
    setsockopt(&fd, sockopt::ReceiveTimeout, &patience).map_err(failed("set up"))?;

    let mut request = Vec::with_capacity(HEADER + LINK_HEADER);
    request.extend(((HEADER + LINK_HEADER) as u32).to_ne_bytes());
    request.extend(GET_LINK.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    // The sequence number and the port are not needed for a single request.
    request.extend([0; 8]);
    request.extend([0; 4]);
    request.extend(LOOPBACK.to_ne_bytes());
    request.extend([0; 8]);
    send(fd.as_raw_fd(), &request, MsgFlags::empty()).map_err(failed("write to"))?;

    let mut answer = vec![0; 32 << 10];
    let length = recv(fd.as_raw_fd(), &mut answer, MsgFlags::empty()).map_err(failed("read from"))?;
    link_attributes(&answer[..length])
}

fn link_attributes(answer: &[u8]) -> Result<Vec<u16>, NetlinkError> {
    let kind = answer.get(4..6).and_then(|kind| kind.try_into().ok()).map(u16::from_ne_bytes);
    let bytes = answer.get(HEADER + LINK_HEADER..).filter(|_| kind == Some(NEW_LINK));
    let bytes = bytes.ok_or(NetlinkError::Malformed("it does not describe the loopback device"))?;
    Ok(attributes(bytes).map(|(kind, _)| kind).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::netlink::Attributes;

    #[test]
    fn each_kernel_gets_only_methods_that_it_supports() {
        use Tables::{Owned, Unowned};
        let long = Some(LONG_BURST);
        let answers = |owned_tables, long_bursts_v6, long_bursts_v4| Answers {
            owned_tables,
            long_bursts_v6,
            long_bursts_v4,
        };
        for (kernel, answers, tables, v4, v6) in [
            ("5.10", answers(false, false, false), Unowned, None, None),
            ("5.15, 5.17 and 5.18", answers(true, false, false), Owned, None, None),
            ("5.19 and 6.1", answers(true, true, false), Owned, None, long),
            ("6.3 and newer", answers(true, true, true), Owned, long, long),
        ] {
            assert_eq!(answers.means(Family::V4), Means { tables, burst: v4 }, "Linux {kernel}, IPv4");
            assert_eq!(answers.means(Family::V6), Means { tables, burst: v6 }, "Linux {kernel}, IPv6");
        }
    }

    #[test]
    fn the_attributes_of_a_link_are_read() {
        let answer = |kind: u16, known: &[u16]| {
            let mut attributes = Attributes::default();
            for kind in known {
                attributes.u32(*kind, 65_536);
            }
            let mut answer = vec![0; HEADER + LINK_HEADER];
            answer[4..6].copy_from_slice(&kind.to_ne_bytes());
            answer.extend(attributes.as_bytes());
            answer
        };
        assert_eq!(link_attributes(&answer(NEW_LINK, &[3, 41, 59])).unwrap(), [3, 41, 59]);
        // Both an error message and a truncated answer are rejected.
        link_attributes(&answer(2, &[])).unwrap_err();
        link_attributes(&answer(NEW_LINK, &[])[..20]).unwrap_err();
    }
}

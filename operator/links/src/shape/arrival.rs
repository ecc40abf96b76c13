//! Receives probes together with the kernel's timestamp of their arrival.

use std::{
    io::{self, IoSliceMut},
    net::{IpAddr, UdpSocket},
    os::fd::AsRawFd,
};

use nix::{
    sys::socket::{ControlMessageOwned, MsgFlags, SockaddrStorage, recvmsg, setsockopt, sockopt},
    sys::time::TimeSpec,
    time::{ClockId, clock_gettime},
};

use super::timed::{LENGTH, TimedProbe};

/// Opens a probe socket in the network namespace of the calling thread.
pub(crate) fn open(address: IpAddr, port: u16) -> io::Result<UdpSocket> {
    let socket = UdpSocket::bind((address, port))?;
    socket.set_nonblocking(true)?;
    setsockopt(&socket, sockopt::ReceiveTimestampns, &true)?;
    Ok(socket)
}

/// Reads the clock that the kernel uses for packet timestamps, in nanoseconds.
pub(crate) fn clock() -> nix::Result<u64> {
    clock_gettime(ClockId::CLOCK_REALTIME).map(nanoseconds)
}

fn nanoseconds(time: TimeSpec) -> u64 {
    time.tv_sec() as u64 * 1_000_000_000 + time.tv_nsec() as u64
}

/// Receives a probe, its source address, and the time at which the kernel first saw it in the socket's
/// namespace. Returns `None` if there is nothing to read.
pub(crate) fn receive(socket: &UdpSocket) -> Option<(TimedProbe, IpAddr, u64)> {
    let mut buffer = [0; LENGTH + 1];
    let mut slices = [IoSliceMut::new(&mut buffer)];
    let mut space = nix::cmsg_space!(TimeSpec);
    let flags = MsgFlags::MSG_DONTWAIT;
    let (length, from, came) = {
        let message =
            recvmsg::<SockaddrStorage>(socket.as_raw_fd(), &mut slices, Some(&mut space), flags).ok()?;
        let came = message.cmsgs().ok()?.find_map(|control| match control {
            ControlMessageOwned::ScmTimestampns(time) => Some(nanoseconds(time)),
            _ => None,
        });
        (message.bytes, ip(message.address?)?, came?)
    };
    // A datagram that is not a probe gets a link number that does not exist, so it is ignored.
    let probe = TimedProbe::decode(&buffer[..length]);
    Some((probe.unwrap_or(TimedProbe { session: 0, link: u32::MAX, number: 0, sent: 0 }), from, came))
}

fn ip(address: SockaddrStorage) -> Option<IpAddr> {
    let v4 = || address.as_sockaddr_in().map(|address| IpAddr::V4(address.ip()));
    v4().or_else(|| address.as_sockaddr_in6().map(|address| IpAddr::V6(address.ip())))
}

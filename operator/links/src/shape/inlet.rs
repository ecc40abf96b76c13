//! Measures where probes arrive how long their link held them, by one clock.
//!
//! The kernel stamps a packet when it enters the namespace, before any rule, and the stamp stays with it
//! through the queue. When the probe is read from its socket, the same clock is read. The difference is the
//! link's delay, on whichever machine the sender is. It does not depend on the configured latency: a probe
//! that was released too early, or that passed no queue, arrives early.
//!
//! The shaping thread reads the socket right after it has released packets: another thread would add its time
//! to wake up.

use std::{net::IpAddr, net::UdpSocket, os::fd::AsFd, os::fd::BorrowedFd, sync::mpsc::SyncSender};

use super::{arrival, timed::TimedProbe};

/// Probes read at a time, so that a flood cannot block the thread.
const TAKEN_AT_ONCE: usize = 256;

/// A probe that has passed its link. Both times are of one clock, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayedProbe {
    pub probe: TimedProbe,
    pub from: IpAddr,
    /// When it entered the namespace.
    pub came: u64,
    /// When it had left the queue.
    pub left: u64,
}

/// Receives probes that have passed their link.
#[derive(Debug)]
pub struct Inlet {
    socket: UdpSocket,
    delayed: SyncSender<DelayedProbe>,
    /// Probes for which `delayed` had no room.
    missed: u64,
}

impl Inlet {
    /// `socket` is one of [`arrival::open`] that nothing else reads.
    pub(crate) fn new(socket: UdpSocket, delayed: SyncSender<DelayedProbe>) -> Self {
        Self { socket, delayed, missed: 0 }
    }

    pub(super) fn as_fd(&self) -> BorrowedFd<'_> {
        self.socket.as_fd()
    }

    pub(super) fn missed(&self) -> u64 {
        self.missed
    }

    /// Reads the probes that have arrived.
    pub(super) fn take(&mut self) {
        for _ in 0..TAKEN_AT_ONCE {
            let Some((probe, from, came)) = arrival::receive(&self.socket) else { return };
            let Ok(left) = arrival::clock() else { return };
            let delayed = DelayedProbe { probe, from, came, left };
            self.missed += u64::from(self.delayed.try_send(delayed).is_err());
        }
    }
}

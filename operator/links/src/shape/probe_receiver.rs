//! Measures at the receiving end how long a link delayed each probe, using a single clock.
//!
//! The kernel timestamps a packet when it enters the namespace, before any rule, and the packet keeps that
//! timestamp in the queue. The same clock is read again when the probe is read from its socket. The
//! difference is the link's delay, whichever machine the sender is on. The measurement does not rely on the
//! configured latency: a probe that was released too early, or that passed no queue, arrives early.
//!
//! The shaping thread reads the socket right after it has released packets. Another thread would add its own
//! wake-up time to the measurement.

use std::{net::IpAddr, net::UdpSocket, os::fd::AsFd, os::fd::BorrowedFd, sync::mpsc::SyncSender};

use super::{arrival, timed::TimedProbe};

/// The maximum number of probes read at a time, so that a flood cannot block the thread.
const READ_AT_ONCE: usize = 256;

/// A probe that has passed its link. Both times come from the same clock, in nanoseconds.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DelayedProbe {
    pub probe: TimedProbe,
    pub from: IpAddr,
    /// The time at which the probe entered the namespace.
    pub came: u64,
    /// The time at which the probe was read, after it had left the queue.
    pub left: u64,
}

/// Receives probes that have passed their link.
#[derive(Debug)]
pub struct ProbeReceiver {
    socket: UdpSocket,
    delayed: SyncSender<DelayedProbe>,
    /// The number of probes that were discarded because the `delayed` channel was full.
    missed: u64,
}

impl ProbeReceiver {
    /// Creates a receiver. `socket` must come from [`arrival::open`], and nothing else may read from it.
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
    pub(super) fn receive(&mut self) {
        for _ in 0..READ_AT_ONCE {
            let Some((probe, from, came)) = arrival::receive(&self.socket) else { return };
            let Ok(left) = arrival::clock() else { return };
            let delayed = DelayedProbe { probe, from, came, left };
            self.missed += u64::from(self.delayed.try_send(delayed).is_err());
        }
    }
}

//! Measures the round trip to a peer, and derives timeouts from it. A link with a delay of two seconds is
//! slow, but not dead.

use std::future::Future;
use std::os::fd::{AsFd, AsRawFd};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep};

/// The round trip of the slowest link that a testnet can have.
pub(crate) const FARTHEST: Duration = Duration::from_secs(20);
/// The round trip that is assumed for a connection that the kernel has not measured. This happens when the
/// first packets were retransmitted, as they are on slow links.
const UNKNOWN: Duration = Duration::from_secs(5);
/// The number of round trips that are added to each timeout: one for the answer, and the others for lost
/// packets.
const ROUND_TRIPS: u32 = 3;

/// The round trip to a peer. The kernel measures it from TCP acknowledgements, so a busy peer does not appear
/// to be far away.
#[derive(Debug)]
pub(crate) struct Distance {
    micros: AtomicU64,
}

impl Distance {
    pub(crate) fn of(socket: &TcpStream) -> Arc<Self> {
        let distance = Self { micros: AtomicU64::new(UNKNOWN.as_micros() as u64) };
        distance.measure(socket);
        Arc::new(distance)
    }

    fn measure(&self, socket: &TcpStream) {
        if let Some(round_trip) = measured(socket) {
            self.micros.store(round_trip.min(FARTHEST).as_micros() as u64, Ordering::Relaxed);
        }
    }

    pub(crate) fn round_trip(&self) -> Duration {
        Duration::from_micros(self.micros.load(Ordering::Relaxed))
    }

    /// Returns the timeout for this peer, given the timeout for a nearby peer.
    pub(crate) fn timeout(&self, near: Duration) -> Duration {
        near + ROUND_TRIPS * self.round_trip()
    }
}

#[allow(unsafe_code, reason = "an option that nix does not know")]
fn measured(socket: &TcpStream) -> Option<Duration> {
    use nix::libc;
    // SAFETY: the structure contains only integers, for which 0 is a valid value.
    let mut info: libc::tcp_info = unsafe { std::mem::zeroed() };
    let mut length = size_of_val(&info) as libc::socklen_t;
    // SAFETY: the kernel writes at most `length` bytes, all of them into `info`, and the length that it
    // wrote; both live through the call.
    let result = unsafe {
        libc::getsockopt(
            socket.as_fd().as_raw_fd(),
            libc::IPPROTO_TCP,
            libc::TCP_INFO,
            (&raw mut info).cast(),
            &raw mut length,
        )
    };
    (result == 0 && info.tcpi_rtt > 0).then(|| Duration::from_micros(info.tcpi_rtt.into()))
}

/// Detects that a connection has gone silent. Both ends send HTTP/2 pings while it is idle, so on a working
/// connection the next bytes arrive one ping interval and one round trip after the last ones.
#[derive(Debug)]
pub(crate) struct Watch {
    /// How long a nearby peer may be silent.
    near: Duration,
    distance: Arc<Distance>,
    heard: Instant,
    timer: Pin<Box<Sleep>>,
}

impl Watch {
    pub(crate) fn new(near: Duration, distance: Arc<Distance>, socket: &TcpStream) -> Self {
        distance.measure(socket);
        Self { near, distance, heard: Instant::now(), timer: Box::pin(sleep(near)) }
    }

    pub(crate) fn heard(&mut self) {
        self.heard = Instant::now();
    }

    /// Resolves with the duration of the silence once it exceeds the timeout. The round trip is measured
    /// again from time to time, because links change.
    pub(crate) fn poll_silence(&mut self, socket: &TcpStream, context: &mut Context<'_>) -> Poll<Duration> {
        while self.timer.as_mut().poll(context).is_ready() {
            self.distance.measure(socket);
            let silence = self.heard.elapsed();
            let timeout = self.distance.timeout(self.near);
            if silence >= timeout {
                return Poll::Ready(silence);
            }
            self.timer.as_mut().reset(self.heard + timeout);
        }
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_peer_on_this_machine_is_near() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let socket = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let distance = Distance::of(&socket);
        assert!(distance.round_trip() < Duration::from_millis(500), "{distance:?}");
        distance.micros.store(4_000_000, Ordering::Relaxed);
        assert_eq!(distance.timeout(Duration::from_secs(2)), Duration::from_secs(14));
    }
}

//! Limits the rate at which pieces are transferred.

use std::time::Duration;

use crate::PIECE_BYTES;

/// The maximum number of open requests to one peer.
pub(crate) const MAX_WINDOW: usize = 16;
/// The queueing delay that file transfers may add to a link, where it also delays votes. A link that is slow
/// anyway is allowed more.
const TARGET_DELAY: Duration = Duration::from_millis(5);
/// The amount of unused time that a pacer may make up for in a burst.
const BURST: Duration = Duration::from_millis(100);

/// A bandwidth limiter.
#[derive(Debug)]
pub(crate) struct Pacer {
    a_piece: Duration,
    next: Duration,
}

impl Pacer {
    pub fn new(bits_per_second: Option<u64>) -> Self {
        Self {
            a_piece: bits_per_second.map_or(Duration::ZERO, |bits| {
                Duration::from_nanos(8_000_000_000 * PIECE_BYTES / bits.max(1))
            }),
            next: Duration::ZERO,
        }
    }

    pub fn allows(&self, now: Duration) -> bool {
        self.next <= now
    }

    pub fn spend(&mut self, now: Duration) {
        self.next = self.next.max(now.saturating_sub(BURST)) + self.a_piece;
    }

    pub fn refund(&mut self) {
        self.next = self.next.saturating_sub(self.a_piece);
    }
}

/// The number of requests that may be open to a peer. It grows until the peer's pieces begin to queue, as in
/// LEDBAT (RFC 6817).
#[derive(Debug, Default)]
pub(crate) struct Window {
    beyond_one: f64,
    quickest: Option<Duration>,
}

impl Window {
    pub fn size(&self) -> usize {
        1 + self.beyond_one as usize
    }

    pub fn answered(&mut self, took: Duration) {
        // Let the minimum drift upwards, because the link's latency may have increased.
        let quickest =
            *self.quickest.insert(self.quickest.map_or(took, |before| took.min(before + took / 256)));
        let step = if took <= quickest + TARGET_DELAY.max(quickest / 4) { 1.0 } else { -1.0 };
        self.beyond_one = (self.beyond_one + step / self.size() as f64).clamp(0.0, MAX_WINDOW as f64 - 1.0);
    }
}

//! How fast pieces may travel.

use std::time::Duration;

use crate::PIECE_BYTES;

/// Open requests to one peer.
pub(crate) const MAX_WINDOW: usize = 16;
/// The queue that files may add to a link, on which votes wait, too; more on a link that is slow anyway.
const TARGET_DELAY: Duration = Duration::from_millis(5);
/// So much unused time is made up for.
const BURST: Duration = Duration::from_millis(100);

/// A limit of the bandwidth.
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

/// How many requests are open to a peer: more until its pieces begin to queue, as in LEDBAT (RFC 6817).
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
        // It creeps up, since a link may have become longer.
        let quickest =
            *self.quickest.insert(self.quickest.map_or(took, |before| took.min(before + took / 256)));
        let step = if took <= quickest + TARGET_DELAY.max(quickest / 4) { 1.0 } else { -1.0 };
        self.beyond_one = (self.beyond_one + step / self.size() as f64).clamp(0.0, MAX_WINDOW as f64 - 1.0);
    }
}

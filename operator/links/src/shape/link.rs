//! The model of one directed link. It is pure: times are passed as arguments, and random decisions come from
//! the link's [`Stream`].
//!
//! The effects are applied to a packet in this order: cut, loss, rate, latency and jitter, reorder,
//! duplicate, corrupt.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{
    random::{Purpose, Stream},
    state::LinkState,
};

/// The maximum number of packets that one link queues at a time. Further packets are dropped and counted. On
/// a link with a rate, they count as exceeding the rate.
pub const MAX_QUEUED: usize = 8_192;
/// The longest time, in nanoseconds, that a packet may wait because of the link's rate. A packet that would
/// wait longer is dropped and counted, since a longer queue would only add latency to a slow link.
const MAX_BACKLOG: u64 = 100_000_000;
/// The length of a jitter slot, as a multiple of the jitter. All packets in a slot get the same jitter, so
/// they keep their order without raising the mean latency. If the jitter were drawn for each packet, 20 +- 10
/// ms would average 27 ms at 1,000 packets per second.
const SLOT_FACTOR: u64 = 4;
/// The minimum length of a slot, in nanoseconds.
const MIN_SLOT: u64 = 1_000_000;

/// The kind of an arriving packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Arrival {
    Traffic,
    /// A probe with this number. The number alone decides its loss, jitter and so on. A probe is exempt from
    /// the rate limit, so that it measures the link rather than the link's load.
    Probe(u64),
    /// A packet of a train: only the rate and the latency apply to it.
    Train,
}

/// Why a packet is dropped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Dropped {
    Cut,
    Loss,
    /// More packets arrived than the link's rate allows.
    Overflow,
    /// A link without a rate had too many queued packets. This is a limit of the emulation, not of the link.
    Excess,
}

/// The decision about what happens to a packet.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[must_use]
pub enum Fate {
    Drop(Dropped),
    /// The packet leaves at `at` (in nanoseconds), and is sent twice if `duplicate` is set. If `corrupt` is
    /// set, that number selects a bit to flip.
    Leave {
        at: u64,
        duplicate: bool,
        corrupt: Option<u64>,
    },
}

/// The counters of a link. Unless the link is [exact](LinkState::is_exact), a whole burst of up to 64 KiB
/// counts as one packet.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct Counters {
    /// The number of packets that entered the link.
    pub packets: u64,
    pub bytes: u64,
    /// The number of packets dropped by the link's configured loss.
    pub lost: u64,
    /// The number of packets dropped because more arrived than the link's rate allows.
    pub overflowed: u64,
    /// The number of packets dropped by a cut, including those that were already queued.
    pub cut: u64,
    pub duplicated: u64,
    pub reordered: u64,
    pub corrupted: u64,
    /// The number of packets that are queued in the link now, including probes.
    #[serde(rename = "held")]
    pub queued: u64,
}

#[derive(Debug)]
pub struct Link {
    state: LinkState,
    stream: Stream,
    cut: bool,
    /// The number of cuts that have begun. A packet that was queued before a cut must not leave after it.
    era: u32,
    counters: Counters,
    queued: usize,
    /// The time at which the link has finished transmitting the earlier packets at its rate.
    free_at: u64,
    /// The departure time of the latest packet that was not reordered.
    latest: u64,
    slot: Slot,
}

#[derive(Debug, Default)]
struct Slot {
    number: u64,
    ends: u64,
    jitter: i64,
}

impl Link {
    pub fn new(state: LinkState, stream: Stream) -> Self {
        Self {
            state,
            stream,
            cut: false,
            era: 0,
            counters: Counters::default(),
            queued: 0,
            free_at: 0,
            latest: 0,
            slot: Slot::default(),
        }
    }

    pub fn state(&self) -> LinkState {
        self.state
    }

    pub fn counters(&self) -> Counters {
        Counters { queued: self.queued as u64, ..self.counters }
    }

    /// Changes the state for future packets. Packets that are already queued leave as scheduled.
    pub fn set_state(&mut self, state: LinkState) {
        if self.state.jitter != state.jitter {
            self.slot.ends = 0;
        }
        if self.state.rate != state.rate {
            self.free_at = 0;
        }
        self.state = state;
    }

    /// Starts or ends a cut. Starting one drops all queued packets.
    pub fn set_cut(&mut self, cut: bool) {
        if cut && !self.cut {
            self.era += 1;
        }
        self.cut = cut;
    }

    /// Returns the current era, which the caller stores with a queued packet and passes to [`Self::release`].
    pub fn era(&self) -> u32 {
        self.era
    }

    /// Decides what happens to a packet of `length` bytes that arrives at `now`, in nanoseconds of any
    /// monotonic clock. A packet that is not dropped counts as queued until [`Self::release`] is called.
    pub fn admit(&mut self, arrival: Arrival, length: usize, now: u64) -> Fate {
        let number = match arrival {
            Arrival::Traffic => {
                self.counters.packets += 1;
                self.counters.bytes += length as u64;
                self.counters.packets
            }
            Arrival::Probe(number) => number,
            Arrival::Train => return self.train(length, now),
        };
        let is_probe = arrival != Arrival::Traffic;
        if self.cut {
            self.counters.cut += 1;
            return Fate::Drop(Dropped::Cut);
        }
        let purpose = if is_probe { Purpose::ProbeLoss } else { Purpose::Loss };
        if self.stream.hits(purpose, number, self.state.loss) {
            self.counters.lost += u64::from(!is_probe);
            return Fate::Drop(Dropped::Loss);
        }
        if self.queued >= MAX_QUEUED {
            if self.state.rate.is_none() {
                return Fate::Drop(Dropped::Excess);
            }
            self.counters.overflowed += 1;
            return Fate::Drop(Dropped::Overflow);
        }
        let fate = if is_probe { self.probe(number, now) } else { self.traffic(number, length, now) };
        self.queued += usize::from(matches!(fate, Fate::Leave { .. }));
        fate
    }

    /// Releases a packet that was queued in `era`. Returns `false` if the packet must be dropped, because a
    /// cut has begun since then.
    #[must_use]
    pub fn release(&mut self, era: u32) -> bool {
        self.queued = self.queued.saturating_sub(1);
        let leaves = era == self.era;
        self.counters.cut += u64::from(!leaves);
        leaves
    }

    fn probe(&self, number: u64, now: u64) -> Fate {
        let LinkState { jitter, reorder, duplicate, corrupt, .. } = self.state;
        let hits = |purpose, share| self.stream.hits(purpose, number, share);
        let jitter = self.stream.jitter(Purpose::ProbeJitter, number, jitter);
        Fate::Leave {
            at: if hits(Purpose::ProbeReorder, reorder) { now } else { self.delayed(now, jitter) },
            duplicate: hits(Purpose::ProbeDuplicate, duplicate),
            corrupt: hits(Purpose::ProbeCorrupt, corrupt)
                .then(|| self.stream.draw(Purpose::ProbeCorrupt, !number)),
        }
    }

    /// Admits a packet of a train. It passes however long the backlog is, so that a link under load can be
    /// measured too. Trains are rare, so they add little load.
    fn train(&mut self, length: usize, now: u64) -> Fate {
        if self.cut {
            return Fate::Drop(Dropped::Cut);
        }
        if self.queued >= MAX_QUEUED {
            return Fate::Drop(Dropped::Overflow);
        }
        self.queued += 1;
        let at = self.transmitted(length, now);
        Fate::Leave { at: self.delayed(at, 0), duplicate: false, corrupt: None }
    }

    /// Returns the time at which the link, at its rate, finishes transmitting this packet.
    fn transmitted(&mut self, length: usize, now: u64) -> u64 {
        let Some(rate) = self.state.rate else { return now };
        let takes = u128::from(length as u64) * 8 * 1_000_000_000 / u128::from(rate.max(1));
        let starts = self.free_at.max(now);
        self.free_at = starts.saturating_add(u64::try_from(takes).unwrap_or(u64::MAX));
        self.free_at
    }

    fn traffic(&mut self, number: u64, length: usize, now: u64) -> Fate {
        if self.state.rate.is_some() && self.free_at.saturating_sub(now) > MAX_BACKLOG {
            self.counters.overflowed += 1;
            return Fate::Drop(Dropped::Overflow);
        }
        let mut at = self.transmitted(length, now);
        if self.stream.hits(Purpose::Reorder, number, self.state.reorder) {
            self.counters.reordered += 1;
        } else {
            let jitter = self.slot_jitter(now);
            at = self.delayed(at, jitter).max(self.latest);
            self.latest = at;
        }
        let duplicate = self.stream.hits(Purpose::Duplicate, number, self.state.duplicate);
        let corrupt = self.stream.hits(Purpose::Corrupt, number, self.state.corrupt);
        self.counters.duplicated += u64::from(duplicate);
        self.counters.corrupted += u64::from(corrupt);
        // Another number of the same stream chooses the bit.
        let corrupt = corrupt.then(|| self.stream.draw(Purpose::Corrupt, !number));
        Fate::Leave { at, duplicate, corrupt }
    }

    fn slot_jitter(&mut self, now: u64) -> i64 {
        if self.state.jitter == Duration::ZERO {
            return 0;
        }
        if now >= self.slot.ends {
            let length = (self.state.jitter.as_nanos() as u64).saturating_mul(SLOT_FACTOR).max(MIN_SLOT);
            let number = self.slot.number + 1;
            let jitter = self.stream.jitter(Purpose::Jitter, number, self.state.jitter);
            self.slot = Slot { number, ends: now.saturating_add(length), jitter };
        }
        self.slot.jitter
    }

    fn delayed(&self, at: u64, jitter: i64) -> u64 {
        let latency = self.state.latency.as_nanos() as u64;
        // Even if the jitter is larger than the latency, a packet does not leave before it arrives.
        at.saturating_add(latency.saturating_add_signed(jitter))
    }
}

#[cfg(test)]
mod tests;

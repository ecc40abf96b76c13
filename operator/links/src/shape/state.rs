//! The state of a directed link.

use std::{fmt, net::IpAddr, time::Duration};

use serde::{Deserialize, Serialize};

/// A share of all packets, in millionths. It is an integer, so that equal states compare equal.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Share(u32);

impl Share {
    pub const NONE: Self = Self(0);
    pub const ALL: Self = Self(1_000_000);

    /// Creates a share. A value above one million is capped.
    pub fn millionths(share: u32) -> Self {
        Self(share.min(Self::ALL.0))
    }

    pub fn as_millionths(self) -> u32 {
        self.0
    }

    pub fn as_fraction(self) -> f64 {
        f64::from(self.0) / f64::from(Self::ALL.0)
    }
}

impl fmt::Display for Share {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} %", self.as_fraction() * 100.0)
    }
}

/// The number of probes needed to measure a link's latency.
const ENOUGH: usize = 30;
/// The number of probes needed to also measure shares of packets, such as the loss.
const ENOUGH_FOR_SHARES: usize = 70;

/// The shaping of a link that is not cut. The default changes nothing.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LinkState {
    /// The one-way latency.
    pub latency: Duration,
    /// The largest deviation from `latency` in either direction. The deviations are uniformly distributed.
    pub jitter: Duration,
    pub loss: Share,
    /// The rate limit in bits per second, including IP headers, or `None` for no limit.
    pub rate: Option<u64>,
    pub duplicate: Share,
    /// The share of packets that skip the latency, and so overtake others.
    pub reorder: Share,
    /// The share of packets in which one bit is flipped.
    pub corrupt: Share,
}

impl LinkState {
    /// Returns whether the link leaves packets unchanged, so that they need not be queued.
    pub fn is_clear(&self) -> bool {
        *self == Self::default()
    }

    /// Returns whether bursts must be split into packets. A single decision for a whole burst of TCP segments
    /// would lose, duplicate or reorder 64 KiB at once.
    pub fn is_exact(&self) -> bool {
        [self.loss, self.duplicate, self.reorder, self.corrupt].iter().any(|share| *share != Share::NONE)
    }

    /// Returns how many probes are needed to verify that a link has this state.
    pub fn probes_wanted(&self) -> usize {
        if self.is_exact() { ENOUGH_FOR_SHARES } else { ENOUGH }
    }

    /// Returns whether a probe that took this long has skipped the latency and its jitter. Both arguments are
    /// in nanoseconds. The result is reliable only if the delay is longer than the packet's normal transit
    /// time.
    pub(crate) fn is_overtaking(&self, took: i64, jitter: i64) -> bool {
        took < i64::midpoint(self.latency.as_nanos() as i64, jitter)
    }
}

/// One shaped link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkEntry {
    pub from: IpAddr,
    pub to: IpAddr,
    /// The link's number in its testnet, which does not depend on its addresses. Its random decisions are
    /// derived from this number.
    pub number: u32,
    pub state: LinkState,
}

impl LinkEntry {
    pub(crate) fn pair(&self) -> (IpAddr, IpAddr) {
        (self.from, self.to)
    }
}

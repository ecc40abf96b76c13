//! Computes the expected measurements of a link directly from the spec and the faults.
//!
//! This module shares no code with the link tables that the agents receive, so that measuring finds any error
//! in those tables. It therefore reads a pack as text, and works out each node's region again.

use std::collections::BTreeMap;
use std::time::Duration;

use netsplit_spec::{Links, Matrix, NodeIndex, Share, Testnet, wan};

use crate::faults::LinkFault;

/// The configured links of one testnet.
#[derive(Clone, Debug, Default)]
pub struct Expected {
    /// The region of each node, which is empty if the node has none.
    regions: Vec<String>,
    /// The settings by source region, and then by destination region.
    by_region: BTreeMap<String, BTreeMap<String, Configured>>,
    /// The settings that apply where `by_region` has none.
    otherwise: Configured,
}

#[derive(Clone, Copy, Debug, Default)]
struct Configured {
    latency: Option<Duration>,
    jitter: Option<Duration>,
    loss: Option<Share>,
    duplicate: Option<Share>,
    reorder: Option<Share>,
    corrupt: Option<Share>,
    rate: Option<u64>,
}

impl From<&Links> for Configured {
    fn from(links: &Links) -> Self {
        let Links { latency, jitter, loss, duplicate, reorder, corrupt, rate } = *links;
        Self { latency, jitter, loss, duplicate, reorder, corrupt, rate }
    }
}

/// What happens to a link's probes, as shares from 0 to 1.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Shares {
    /// The share of the sent probes that is lost. A receiver drops a probe with a flipped bit.
    pub lost: f64,
    /// The share of the arriving probes that is duplicated.
    pub duplicated: f64,
    /// The share of the arriving probes that is reordered.
    pub reordered: f64,
}

impl Expected {
    /// Returns the configured links of a testnet, which must be valid.
    pub fn of(testnet: &Testnet) -> Self {
        let mut expected = Self::default();
        for group in &testnet.nodes {
            let mut regions = group.regions.iter().cycle();
            expected.regions.extend((0..group.count).map(|_| regions.next().cloned().unwrap_or_default()));
        }
        let Some(base) = &testnet.links else { return expected };
        expected.otherwise = Configured::from(&base.links);
        if let Some(Matrix::Rows(rows)) = &base.matrix {
            for row in rows {
                expected.configure(&row.from, &row.to, Configured::from(&row.links));
            }
        }
        for line in base.regions.as_deref().and_then(wan::text).unwrap_or_default().lines() {
            let mut cells = line.split(',');
            if let (Some(from), Some(to), Some(round_trip)) = (cells.next(), cells.next(), cells.next())
                && let Ok(milliseconds) = round_trip.parse::<f64>()
            {
                let latency = Some(Duration::from_secs_f64(milliseconds / 2_000.0));
                expected.configure(from, to, Configured { latency, ..Configured::default() });
            }
        }
        expected
    }

    fn configure(&mut self, from: &str, to: &str, configured: Configured) {
        self.by_region.entry(from.to_owned()).or_default().insert(to.to_owned(), configured);
    }

    fn base(&self, from: NodeIndex, to: NodeIndex) -> Configured {
        let region = |node: NodeIndex| self.regions.get(node).map_or("", String::as_str);
        let by_region = self.by_region.get(region(from)).and_then(|to_regions| to_regions.get(region(to)));
        let by_region = by_region.copied().unwrap_or_default();
        let otherwise = self.otherwise;
        Configured {
            latency: by_region.latency.or(otherwise.latency),
            jitter: by_region.jitter.or(otherwise.jitter),
            loss: by_region.loss.or(otherwise.loss),
            duplicate: by_region.duplicate.or(otherwise.duplicate),
            reorder: by_region.reorder.or(otherwise.reorder),
            corrupt: by_region.corrupt.or(otherwise.corrupt),
            rate: by_region.rate.or(otherwise.rate),
        }
    }

    /// Returns the one-way latency of the link between two nodes.
    pub fn latency(&self, faults: &[LinkFault], from: NodeIndex, to: NodeIndex) -> Duration {
        let changed = touching(faults, from, to).filter_map(|links| links.latency).max();
        changed.or(self.base(from, to).latency).unwrap_or_default()
    }

    /// Returns the largest deviation from the latency, which is never more than the latency itself.
    pub fn jitter(&self, faults: &[LinkFault], from: NodeIndex, to: NodeIndex) -> Duration {
        let changed = touching(faults, from, to).filter_map(|links| links.jitter).max();
        changed.or(self.base(from, to).jitter).unwrap_or_default().min(self.latency(faults, from, to))
    }

    /// Returns the rate limit in bits per second.
    pub fn rate(&self, faults: &[LinkFault], from: NodeIndex, to: NodeIndex) -> Option<u64> {
        let changed = touching(faults, from, to).filter_map(|links| links.rate).min();
        changed.or(self.base(from, to).rate)
    }

    /// Returns what happens to the probes between two nodes.
    pub fn shares(&self, faults: &[LinkFault], from: NodeIndex, to: NodeIndex) -> Shares {
        let base = self.base(from, to);
        let share = |of_fault: fn(&Links) -> Option<Share>, of_base: Option<Share>| {
            let changed = touching(faults, from, to).filter_map(of_fault).max().or(of_base);
            changed.map_or(0.0, |share| f64::from(share.as_millionths()) / 1e6)
        };
        let loss = share(|links| links.loss, base.loss);
        let duplicate = share(|links| links.duplicate, base.duplicate);
        let corrupt = share(|links| links.corrupt, base.corrupt);
        // Only one of the two copies is corrupted.
        let comes = 1.0 - corrupt * (1.0 - duplicate);
        Shares {
            lost: 1.0 - (1.0 - loss) * comes,
            duplicated: if comes > 0.0 { duplicate * (1.0 - corrupt) / comes } else { 0.0 },
            reordered: share(|links| links.reorder, base.reorder),
        }
    }
}

fn touching(faults: &[LinkFault], from: NodeIndex, to: NodeIndex) -> impl Iterator<Item = &Links> {
    let touches = move |fault: &&LinkFault| {
        fault.link_sets.iter().any(|link_set| link_set.from.contains(&from) && link_set.to.contains(&to))
    };
    faults.iter().filter(touches).map(|fault| &fault.links)
}

/// Returns whether the latency is long enough to notice a packet that skipped it.
pub fn shows_order(latency: Duration) -> bool {
    latency >= Duration::from_millis(2)
}

/// Returns the range in which a measured rate is accepted.
pub fn rate_bounds(rate: u64) -> std::ops::RangeInclusive<u64> {
    rate - rate / 5..=rate + rate / 5
}

/// Returns the accepted range for the median deviation of about 30 packets with this jitter. The expected
/// value is half of the jitter, and the chance that it is below a twentieth is less than one in a billion. A
/// busy machine increases it.
pub fn spread_bounds(jitter: Duration, latency: Duration) -> std::ops::RangeInclusive<Duration> {
    jitter / 20..=jitter + lateness(latency)
}

/// Returns how much measured lateness of a busy machine is accepted before a link counts as not as
/// configured.
pub fn lateness(latency: Duration) -> Duration {
    (latency / 5).max(Duration::from_millis(5))
}

/// Returns the tolerance of a measured latency, excluding the machine's lateness.
pub fn tolerance(latency: Duration) -> Duration {
    (latency / 20).max(Duration::from_millis(1))
}

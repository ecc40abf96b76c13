//! Faults that change the latency, loss, rate or other settings of links.

use std::fmt::{self, Display};
use std::time::Duration;

use netsplit_spec::{Links, NodeIndex, Ramp, Share, format_duration};
use serde::{Deserialize, Serialize};

use super::{Kind, LinkSet, Words, cut::sides};
use crate::experiment::limits::MEASURE_LINK_MS;

/// A fault that gives these links the settings in `links`. Any other settings stay as they are.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "N: crate::spans::Index")]
pub struct LinkFault<N = NodeIndex> {
    pub link_sets: Vec<LinkSet<N>>,
    pub links: Links,
    /// How the links gradually reach the settings in `links`. Without a ramp, these apply at once.
    pub ramp: Option<Ramp>,
}

impl<N> LinkFault<N> {
    /// Returns the settings of the links `since_ms` after the fault's start.
    pub fn links_after(&self, since_ms: u64) -> Links {
        self.ramp.map_or(self.links, |ramp| ramped(&ramp, self.links, since_ms))
    }
}

impl<N> Kind<N> for LinkFault<N> {
    fn link_sets(&self) -> &[LinkSet<N>] {
        &self.link_sets
    }

    fn words(&self) -> Words {
        Words {
            targets: "links",
            healed: "open",
            proof: "links measured as configured",
            witness: "the link agent",
        }
    }

    /// Each changed link must be measured, and probes take as long as their link.
    fn extra_proof_ms(&self) -> u64 {
        let longest = self.links.latency.unwrap_or_default() + self.links.jitter.unwrap_or_default();
        let count: usize =
            self.link_sets.iter().map(|link_set| link_set.from.len() * link_set.to.len()).sum();
        longest.as_millis() as u64 + count as u64 * MEASURE_LINK_MS
    }

    fn growth_ms(&self) -> u64 {
        self.ramp.map_or(0, |ramp| ramp.over.as_millis() as u64)
    }
}

impl<N: Display> Display for LinkFault<N> {
    /// Writes a text such as `a -> b; b -> a: latency 80ms, over 10s`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", sides(&self.link_sets), self.links)?;
        self.ramp.map_or(Ok(()), |ramp| write!(f, ", over {}", format_duration(ramp.over)))
    }
}

/// The time from one step of a ramp to the next.
const RAMP_STEP_MS: u64 = 500;

/// Returns the settings of links on a ramp to `goal`, `since_ms` after its start. After the ramp, they stay
/// at `goal`. The first step is taken at once, so that the last one leaves the most time for the proof.
pub fn ramped(ramp: &Ramp, goal: Links, since_ms: u64) -> Links {
    let steps = (ramp.over.as_millis() as u64).div_ceil(RAMP_STEP_MS).max(1);
    let step = (since_ms / RAMP_STEP_MS + 1).min(steps);
    let between = |from: u64, to: u64| {
        let moved = u128::from(from.abs_diff(to)) * u128::from(step) / u128::from(steps);
        if from < to { from + moved as u64 } else { from - moved as u64 }
    };
    let micros = |latency: Duration| latency.as_micros() as u64;
    let millionths = |loss: Share| u64::from(loss.as_millionths());
    let latency = goal
        .latency
        .map(|to| between(micros(ramp.latency.unwrap_or_default()), micros(to)))
        .map(Duration::from_micros);
    let loss = goal.loss.map(|to| between(millionths(ramp.loss.unwrap_or_default()), millionths(to)));
    Links { latency, loss: loss.map(|loss| Share::millionths(loss as u32)), ..goal }
}

//! An overloaded host: what it does to the chain, and what netsplit can measure of it.

use std::ops::Range;

use netsplit_plan::experiment::{CpuWait, HostPressure};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;

use super::{BLOCK_MS, NEVER, NODES, STEP_MS, draw::pick, instant};

/// How late netsplit's threads wake if the sign of an overload is a lag.
const LAG_MS: u64 = 400;

#[derive(Clone, Debug)]
pub struct Overload {
    pub during: Range<u64>,
    victim: Victim,
    processors: Processors,
    sign: Sign,
}

/// What gets no blocks during the overload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    Nobody,
    Node(usize),
    Chain,
}

/// Whether the nodes get processor time during the overload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Processors {
    Enough,
    /// If the victim is one node, only that node is starved.
    Starved,
    /// The kernel does not report how long the nodes wait.
    Unknown,
}

#[derive(Clone, Copy, Debug)]
enum Sign {
    Pressure,
    Steal,
    Lag,
}

impl Overload {
    pub fn draw(rng: &mut ChaCha8Rng) -> Self {
        use Processors::{Enough, Starved, Unknown};
        let node = Victim::Node(rng.random_range(0..NODES));
        let victim = pick(rng, &[Victim::Nobody, Victim::Nobody, Victim::Chain, Victim::Chain, node]);
        let processors = pick(rng, &[Enough, Enough, Enough, Enough, Starved, Unknown]);
        // An overload cannot stop nodes for good while they get a processor.
        let is_endless = match processors {
            Enough => victim == Victim::Nobody && rng.random_bool(0.6),
            Starved => true,
            Unknown => rng.random_bool(0.5),
        };
        let from_ms = instant(rng);
        let during = match (is_endless, victim) {
            (true, Victim::Nobody) => 0..NEVER,
            (true, _) => from_ms..NEVER,
            (false, _) => from_ms..from_ms + STEP_MS * rng.random_range(4..=48),
        };
        Self { during, victim, processors, sign: pick(rng, &[Sign::Pressure, Sign::Steal, Sign::Lag]) }
    }

    /// Returns the period in which the overload keeps a node from receiving blocks. If `node` is `None`,
    /// returns the period in which it keeps the chain from making blocks. The block that is in progress when
    /// the overload begins still arrives.
    pub fn delay_of(&self, node: Option<usize>) -> Range<u64> {
        let is_victim = self.victim == Victim::Chain || node.map(Victim::Node) == Some(self.victim);
        if is_victim { self.during.start + BLOCK_MS..self.during.end } else { 0..0 }
    }

    /// Returns whether nodes are starved, or whether that cannot be measured.
    pub fn may_starve(&self) -> bool {
        self.processors != Processors::Enough
    }

    /// Returns how long the overload delays netsplit.
    pub fn lag_ms(&self) -> u64 {
        if matches!(self.sign, Sign::Lag) { LAG_MS } else { 0 }
    }

    pub fn pressure(&self, now_ms: u64) -> HostPressure {
        let quiet = HostPressure::default();
        if !self.during.contains(&now_ms) {
            return quiet;
        }
        match self.sign {
            Sign::Pressure => HostPressure { cpu_pressure: Some(0.95), ..quiet },
            Sign::Steal => HostPressure { steal: Some(0.6), ..quiet },
            Sign::Lag => HostPressure { lag_p99_ms: LAG_MS as f64, lag_max_ms: LAG_MS as f64, ..quiet },
        }
    }

    /// Returns the node's wait for a processor in this period, as the kernel would measure it.
    pub fn cpu_wait(&self, node: usize, time: Range<u64>) -> CpuWait {
        if self.processors == Processors::Unknown {
            return CpuWait::default();
        }
        let is_spared = matches!(self.victim, Victim::Node(victim) if victim != node);
        let tenths = if self.processors == Processors::Starved && !is_spared { 9 } else { 2 };
        let overloaded_ms = time.end.min(self.during.end).saturating_sub(time.start.max(self.during.start));
        CpuWait { measured_ms: time.end - time.start, waited_ms: overloaded_ms * tenths / 10 }
    }
}

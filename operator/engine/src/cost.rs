//! Measures how much work a final block costs all nodes together.

use netsplit_observe::NodeView;
use netsplit_outcome::Cost;

/// Accumulates the nodes' counters, which restart at zero with each new process.
#[derive(Default)]
pub(crate) struct Meter {
    last: Vec<[u64; 2]>,
    sums: [u64; 2],
    first_height: Option<u64>,
    height: u64,
}

impl Meter {
    pub fn see(&mut self, views: &[NodeView]) {
        let now: Vec<_> = views.iter().map(|view| [view.consensus.hashes, view.consensus.cpu_ms]).collect();
        for (now, last) in now.iter().zip(&self.last).filter(|(_, last)| **last != [0; 2]) {
            self.sums = std::array::from_fn(|n| self.sums[n] + now[n].checked_sub(last[n]).unwrap_or(now[n]));
        }
        self.last = now;
        self.height = views.iter().map(|view| view.final_height).max().unwrap_or(0);
        self.first_height.get_or_insert(self.height);
    }

    /// Returns the cost per block, or `None` if no block was finalized or the chain does not report its CPU
    /// time.
    pub fn cost(&self) -> Option<Cost> {
        let (blocks, [hashes, cpu_ms]) = (self.height.saturating_sub(self.first_height?), self.sums);
        (blocks > 0 && cpu_ms > 0)
            .then(|| Cost { hashes: hashes / blocks, cpu_seconds: cpu_ms as f64 / 1000.0 / blocks as f64 })
    }
}

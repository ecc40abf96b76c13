//! Estimates how late netsplit may have read a block because the host delayed netsplit.

use serde::{Deserialize, Serialize};

use crate::experiment::{
    FinalBlock, HostPressure,
    limits::{LAG_MS, LAGGED_READ_MS},
};

/// The lags that are recent enough to have delayed a block, at most one for each step.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ReadLags(Vec<Lag>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Lag {
    seen_at_ms: u64,
    lasted_ms: u64,
}

impl Lag {
    fn affects(self, read_at_ms: u64) -> bool {
        read_at_ms <= self.seen_at_ms + LAGGED_READ_MS
    }
}

impl ReadLags {
    pub fn see(&mut self, now_ms: u64, host: &HostPressure) {
        if host.lag_max_ms > LAG_MS {
            self.0.push(Lag { seen_at_ms: now_ms, lasted_ms: host.lag_max_ms as u64 });
        }
    }

    /// Returns the lag that the host has caused for this block. It is 0 if the node reports the block's time.
    pub fn of(&self, block: &FinalBlock) -> u64 {
        let is_timed_here = block.is_timed_on_arrival || block.is_polled;
        let lags = self.0.iter().filter(|lag| is_timed_here && lag.affects(block.at_ms));
        lags.map(|lag| lag.lasted_ms).max().unwrap_or(0)
    }

    /// Returns the lag of values that were sampled in this step, such as a node's peers.
    pub fn longest_ms(&self) -> u64 {
        self.0.iter().map(|lag| lag.lasted_ms).max().unwrap_or(0)
    }

    /// Drops the lags that are too old to matter. They still apply to the blocks of the same step, which may have
    /// been read long before it.
    pub fn prune(&mut self, now_ms: u64) {
        self.0.retain(|lag| lag.affects(now_ms));
    }
}

//! Estimates how late netsplit may have read a block, because the host delayed netsplit or because a node
//! answered its polls slowly.
//!
//! If netsplit times such a block itself, it dates the block too late. That can turn a miss into a pass,
//! because a pause looks shorter, or a block from within a fault seems to come after the heal. An expectation
//! therefore passes only if its margin is at least this lag.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use super::{
    limits::{LAG_MS, LAGGED_READ_MS},
    nodes::Fresh,
    observed::{FinalBlock, HostPressure},
};

/// How much too late a block may be dated.
#[derive(Clone, Copy, Debug, Default)]
#[expect(clippy::struct_field_names, reason = "the name of each time ends with its unit")]
pub(crate) struct BlockLag {
    /// The lag due to a busy host or to slow polls.
    pub read_ms: u64,
    /// The lag due to slow polls alone. Unlike the host's lag, it is not explained by an overload.
    pub poll_ms: u64,
    /// The same as `read_ms`, but including the time in which the node was suspended. The block may be from
    /// just before that suspension, or from a shutdown during which the node did not answer.
    pub across_suspension_ms: u64,
}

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

    /// Drops the lags that are too old to matter. Call it after handling the blocks of a step, which may have
    /// been read long before that step.
    pub fn prune(&mut self, now_ms: u64) {
        self.0.retain(|lag| lag.affects(now_ms));
    }
}

/// A block that seems to be from after a heal only because it may have been read late.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LaggedBlock {
    pub height: u64,
    pub at_ms: u64,
    /// See [`Fresh::suspended_node`].
    pub suspended_node: Option<usize>,
}

impl LaggedBlock {
    /// Returns the highest lagged block among `known` and the new blocks. If several nodes report that
    /// height, the first report counts.
    pub fn highest(
        known: Option<Self>,
        fresh: &[Fresh],
        heal_ms: u64,
        lag_ms: fn(&Fresh) -> u64,
    ) -> Option<Self> {
        let is_lagged =
            |block: &&Fresh| (heal_ms..heal_ms.saturating_add(lag_ms(block))).contains(&block.at_ms);
        let new = fresh.iter().filter(is_lagged).map(|block| Self {
            height: block.height,
            at_ms: block.at_ms,
            suspended_node: block.suspended_node(heal_ms),
        });
        known.into_iter().chain(new).min_by_key(|block| Reverse(block.height))
    }
}

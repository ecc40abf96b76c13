//! How late netsplit may have read a block because the host held it up, or because a node answered its polls slowly.
//!
//! A block that netsplit times itself is then dated too late. That can turn a miss into a pass: a pause looks shorter, and a
//! block from within a fault seems to come after its heal. So an expectation does not pass by less than this lag.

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
    /// Because of a busy host or slow polls.
    pub read_ms: u64,
    /// Because of slow polls alone. Unlike the host's lag, no overload accounts for it.
    pub poll_ms: u64,
    /// As `read_ms`, but it includes the time in which a fault held the node. The block may be from just before that hold,
    /// or from a shutdown in which the node no longer answered.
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

    /// The lag that the host has caused. A block whose node tells its time has none.
    pub fn of(&self, block: &FinalBlock) -> u64 {
        let is_timed_here = block.is_timed_on_arrival || block.is_polled;
        let lags = self.0.iter().filter(|lag| is_timed_here && lag.affects(block.at_ms));
        lags.map(|lag| lag.lasted_ms).max().unwrap_or(0)
    }

    /// The lag of what was sampled in this step, such as a node's peers.
    pub fn longest_ms(&self) -> u64 {
        self.0.iter().map(|lag| lag.lasted_ms).max().unwrap_or(0)
    }

    /// To be called after the blocks of a step, which may have been read long before that step.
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
    #[serde(rename = "held", default, skip_serializing_if = "Option::is_none")]
    pub suspended_node: Option<usize>,
}

impl LaggedBlock {
    /// The highest among the one that is known and the new blocks. Of several reports of one height, the first counts.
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

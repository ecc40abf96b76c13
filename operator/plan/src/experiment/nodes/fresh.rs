//! New blocks, and how well their times are known.

use super::{NodeState, Nodes, Suspension};
use crate::experiment::{read_lag::BlockLag, unseen::Replayed};

/// A block above every height that its node has reported before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fresh {
    pub node: usize,
    pub height: u64,
    /// The earliest time at which the block can have become final. It equals `at_ms` if the block's time is
    /// known.
    pub earliest_ms: u64,
    pub at_ms: u64,
    /// How much too late `earliest_ms` and `at_ms` may be.
    pub lag: BlockLag,
    pub replayed: Option<Replayed>,
    /// The node's [`overtaken_at_ms`](crate::experiment::unseen::Unseen::overtaken_at_ms).
    pub overtaken_at_ms: u64,
}

impl Fresh {
    /// Returns how old the block may be if it is replayed, or 0 if it cannot be a replay.
    pub fn replay_lag_ms(&self) -> u64 {
        self.replayed.map_or(0, |replayed| replayed.age_ms)
    }

    /// Returns how much too late the block may be dated for any reason, including a node's suspension.
    pub fn longest_lag_ms(&self) -> u64 {
        let hidden_ms = self.lag.across_suspension_ms.min(self.at_ms.saturating_sub(self.overtaken_at_ms));
        hidden_ms.max(self.replay_lag_ms())
    }

    /// Returns the node that may already have had the block during a fault, if read lag alone cannot place
    /// the block before the heal at `heal_ms`.
    pub fn suspended_node(&self, heal_ms: u64) -> Option<usize> {
        let is_read_in_time = self.at_ms >= heal_ms.saturating_add(self.lag.read_ms);
        is_read_in_time.then(|| self.replayed.map_or(self.node, |replayed| replayed.node))
    }
}

impl Nodes {
    /// Marks the blocks that may be replays. Any node that reports a block may have fetched it from a node
    /// that replayed it after a fault.
    pub(super) fn mark_replayed(&self, fresh: &mut [Fresh], suspensions: &[Suspension]) {
        let replaying: Vec<(usize, &NodeState)> =
            self.list.iter().enumerate().filter(|(_, node)| node.unseen.replay.is_some()).collect();
        for block in fresh {
            let is_source = |(index, node): &&(usize, &NodeState)| {
                *index == block.node
                    || (node.up && suspensions.get(*index).is_none_or(|suspension| !suspension.is_suspended))
            };
            let replayed = |&(index, node): &(usize, &NodeState)| {
                let replay = node.unseen.replay_of(block.height)?;
                let age_ms = block.at_ms.saturating_sub(replay.since_ms.max(node.unseen.overtaken_at_ms));
                Some(Replayed { node: index, age_ms, unseen_ms: replay.lasted_ms })
            };
            block.replayed =
                replaying.iter().filter(is_source).filter_map(replayed).max_by_key(|one| one.age_ms);
        }
    }

    /// Returns how long the chain may have made progress unseen after its highest known block.
    pub fn unseen_ms(&self) -> u64 {
        let replays =
            self.list.iter().filter_map(|node| node.unseen.replay_of(self.height.saturating_add(1)));
        replays.map(|replay| replay.lasted_ms).max().unwrap_or(0)
    }
}

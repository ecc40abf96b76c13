//! New blocks, and how well their times are known.

use super::{NodeState, Nodes, Suspension};
use crate::experiment::{read_lag::BlockLag, unseen::Replayed};

/// A block above every height that its node has reported before.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Fresh {
    pub node: usize,
    pub height: u64,
    /// It became final no sooner than this, which is `at_ms` unless its time is not known.
    pub earliest_ms: u64,
    pub at_ms: u64,
    /// By how much both times may be too late.
    pub lag: BlockLag,
    pub replayed: Option<Replayed>,
}

impl Fresh {
    /// How old it may be if it is replayed, and 0 if it cannot be.
    pub fn replay_lag_ms(&self) -> u64 {
        self.replayed.map_or(0, |replayed| replayed.age_ms)
    }

    /// How much too late it may be dated for any reason, including a fault that has held a node.
    pub fn longest_lag_ms(&self) -> u64 {
        self.lag.across_suspension_ms.max(self.replay_lag_ms())
    }

    /// If it was read in time to be from after this heal, the node that may nevertheless have had it during a fault.
    pub fn suspended_node(&self, heal_ms: u64) -> Option<usize> {
        let is_read_in_time = self.at_ms >= heal_ms.saturating_add(self.lag.read_ms);
        is_read_in_time.then(|| self.replayed.map_or(self.node, |replayed| replayed.node))
    }
}

impl Nodes {
    /// Whichever node shows a block may have fetched it from one that has replayed it after a fault.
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
                let age_ms = block.at_ms.saturating_sub(replay.since_ms);
                Some(Replayed { node: index, age_ms, unseen_ms: replay.lasted_ms })
            };
            block.replayed =
                replaying.iter().filter(is_source).filter_map(replayed).max_by_key(|one| one.age_ms);
        }
    }

    /// For how long the chain may have gone on unseen after its highest block.
    pub fn unseen_ms(&self) -> u64 {
        let replays =
            self.list.iter().filter_map(|node| node.unseen.replay_of(self.height.saturating_add(1)));
        replays.map(|replay| replay.lasted_ms).max().unwrap_or(0)
    }
}

//! What has really happened in a world.

use crate::world::{Exit, NODES, What, World};

#[derive(Debug, Default)]
pub struct History {
    /// The last step at which the run was still waiting for its nodes.
    pub pending_until_ms: u64,
    /// The end of the baseline, or `None` if the run ended during it.
    pub baseline_end_ms: Option<u64>,
    pub end_ms: u64,
    /// The blocks that each node finalized during the run, as (height, time).
    pub finals: [Vec<(u64, u64)>; NODES],
    /// The time at which each fault was applied.
    pub applied_ms: Vec<Option<u64>>,
    /// When each fault took full effect, if that is recorded. This is later than `applied_ms` if nodes are slow
    /// to shut down.
    pub effective_ms: Vec<Option<u64>>,
    pub healed_ms: Vec<Option<u64>>,
    pub crashed_ms: Option<u64>,
    /// The exits of each node's processes, oldest first.
    pub exits: [Vec<Exit>; NODES],
    pub has_crashed_in_shutdown: bool,
    /// When the first block that differs was made, and its height.
    pub fork: Option<(u64, u64)>,
    pub has_leaked: bool,
    /// Whether a poll has shown a block more than one step after its node had finalized it.
    pub has_late_block: bool,
    pub player: Player,
    /// The transfers, in the order in which nodes first answered them.
    pub transfers: Vec<Transfer>,
}

/// What has observed the world for the judge.
#[derive(Debug, Default, PartialEq, Eq)]
pub enum Player {
    #[default]
    Direct,
    /// The engine treats nodes that report no times as polled.
    Engine,
}

#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub account: u8,
    pub nonce: u64,
    /// The node that received the transfer.
    pub node: usize,
    pub sent_ms: u64,
    pub fate: Fate,
    /// The height of the transfer's block.
    pub height: Option<u64>,
}

/// What a node has done with a transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The transfer gets into the next block that this node takes part in.
    Taken,
    /// The node has accepted it, but no block will have it.
    Lost,
    /// The node has refused it because of the defect.
    Refused,
    RefusedWhenCutOff,
    RefusedAsDuplicate,
}

impl History {
    /// Returns the faults that were active at `at_ms`, other than the one with index `except`.
    pub fn in_force<'w>(&self, world: &'w World, at_ms: u64, except: Option<usize>) -> Vec<&'w What> {
        let is_in_force = |n: usize| {
            self.applied_ms[n].is_some_and(|from| from <= at_ms)
                && self.healed_ms[n].is_none_or(|to| at_ms < to)
        };
        let faults = world.faults.iter().enumerate().filter(|(n, _)| Some(*n) != except && is_in_force(*n));
        faults.map(|(_, fault)| &fault.what).collect()
    }
}

impl Fate {
    /// Returns the node's error message, if it has refused the transfer.
    pub fn error(self) -> Option<&'static str> {
        match self {
            Self::Taken | Self::Lost => None,
            Self::Refused | Self::RefusedWhenCutOff => Some("mempool is full"),
            Self::RefusedAsDuplicate => Some("already known"),
        }
    }
}

//! What has really happened in a world.

use crate::world::{Exit, NODES, What, World};

#[derive(Debug, Default)]
pub struct History {
    /// `None` if the run has ended in its baseline.
    pub baseline_end_ms: Option<u64>,
    pub end_ms: u64,
    /// By node: its final blocks of the run, as (height, time).
    pub finals: [Vec<(u64, u64)>; NODES],
    /// By fault.
    pub applied_ms: Vec<Option<u64>>,
    pub healed_ms: Vec<Option<u64>>,
    pub crashed_ms: Option<u64>,
    /// By node: the exits of its processes in shutdowns, the oldest first.
    pub exits: [Vec<Exit>; NODES],
    pub has_crashed_in_shutdown: bool,
    /// When the first block that differs was made, and its height.
    pub fork: Option<(u64, u64)>,
    pub has_leaked: bool,
    /// In the order in which nodes first answered them.
    pub transfers: Vec<Transfer>,
}

#[derive(Clone, Copy, Debug)]
pub struct Transfer {
    pub account: u8,
    pub nonce: u64,
    /// The node that got it, and when.
    pub node: usize,
    pub sent_ms: u64,
    pub fate: Fate,
    /// Of its block.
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
    /// The faults in force at that time, but for one.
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
    /// The node's error message, if it has refused the transfer.
    pub fn error(self) -> Option<&'static str> {
        match self {
            Self::Taken | Self::Lost => None,
            Self::Refused | Self::RefusedWhenCutOff => Some("mempool is full"),
            Self::RefusedAsDuplicate => Some("already known"),
        }
    }
}

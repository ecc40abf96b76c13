//! Decides which exits a full or failing disk excuses, and names them.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{ExitCause, FaultState, Observed, Problem, ProcessExit, Reason, State, nodes::FailingDisk};

/// The maximum number of different exits that are named for one node.
const MAX_KINDS: usize = 16;

/// What has become of the process that ran with a failing disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fate {
    /// The process with this restart count has exited while it was permitted to.
    Exited { restarts: u32 },
    /// The process was still running when its permission to exit ended.
    Survived,
}

impl Fate {
    pub(super) fn of(fault: &FaultState, node: &str, observed: &Observed) -> Option<Self> {
        // An earlier run may have had a fault with the same id.
        let mut own = observed.faults.iter().filter(|seen| seen.applied_at_ms >= fault.requested_at_ms);
        own.find(|seen| seen.id == fault.plan.id)?.fates.get(node).copied()
    }
}

impl State {
    /// Returns the stage of the disk faults that may explain an exit of the node's last known process.
    pub(super) fn failing_disk(&self, index: NodeIndex, observed: &Observed) -> Option<FailingDisk> {
        let node = &self.nodes.list[index];
        let stage = |fault: &FaultState| match Fate::of(fault, &node.name, observed) {
            _ if fault.is_active() => Some(FailingDisk::Active),
            Some(Fate::Survived) => None,
            Some(Fate::Exited { restarts }) if node.restarts > Some(restarts) => None,
            Some(Fate::Exited { .. }) | None => Some(FailingDisk::Healing),
        };
        let disks = self.faults.iter().filter(|fault| fault.plan.effect.disk_failure().is_some());
        disks.filter(|fault| fault.suspends(index)).filter_map(stage).max()
    }
}

/// How often disk faults have excused each kind of exit of one node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct ExcusedExits(BTreeMap<String, u32>);

impl ExcusedExits {
    /// Counts the exit unless it needs no excuse.
    pub fn add(&mut self, exit: &ProcessExit) {
        if exit.cause == ExitCause::ByItself || exit.is_crash_in_shutdown() || exit.may_have_crashed {
            let kind = format!("{} {}", exit.name(), exit.status);
            let fits = self.0.len() < MAX_KINDS || self.0.contains_key(&kind);
            *self.0.entry(if fits { kind } else { "some other exit".to_owned() }).or_default() += 1;
        }
    }

    pub fn remark(&self, node: &str) -> Option<Problem> {
        let describe = |(kind, count): (&String, &u32)| {
            if *count > 1 { format!("{kind} {count} times") } else { kind.clone() }
        };
        let exits = self.0.iter().map(describe).collect::<Vec<_>>().join(", ");
        let text = format!("{node} exited under a disk fault, which is allowed: {exits}");
        (!exits.is_empty()).then(|| Problem::new(Reason::ExitExcused, text))
    }
}

//! Decides which exits a full or failing disk excuses, and names them.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_spec::{NodeFault, NodeIndex};
use serde::{Deserialize, Serialize};

use super::history::FailingDisk;
use crate::{
    SuspensionFault,
    experiment::{ExitCause, FaultState, Observed, Problem, ProcessExit, Reason, record::Recorded},
};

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
    pub(crate) fn of(fault: &FaultState, node: &str, observed: &Observed) -> Option<Self> {
        // An earlier run may have had a fault with the same id.
        let mut own = observed.faults.iter().filter(|seen| seen.applied_at_ms >= fault.requested_at_ms);
        own.find(|seen| seen.id == fault.plan.id)?.fates.get(node).copied()
    }
}

/// The nodes for which a disk fault is over, because they did not have to wait for the fault's other nodes.
pub(crate) type Returned = BTreeSet<NodeIndex>;

impl Recorded {
    /// Returns whether the node's disk had failed by this time, and a later fault of the run had yet to restart it.
    /// Such a node may have halted in the middle of a block, so that it reports a height which it cannot show.
    pub(crate) fn awaits_restart_after_disk_failure(&self, node: NodeIndex, at_ms: u64) -> bool {
        let own = || self.faults.iter().filter(|fault| fault.plan.effect.kind().nodes().contains(&node));
        let failures = own().filter(|fault| fault.plan.effect.disk_failure().is_some());
        let failed_ms = failures.filter_map(|fault| fault.requested_at_ms).filter(|ms| *ms <= at_ms).max();
        let Some(failed_ms) = failed_ms else { return false };
        let restarts = own().filter(|fault| fault.process().is_some_and(SuspensionFault::ends_processes));
        let ends = restarts.map(|fault| fault.healed_at_ms.unwrap_or(u64::MAX));
        ends.filter(|end_ms| *end_ms > failed_ms).min().is_some_and(|end_ms| at_ms <= end_ms)
    }

    /// Returns whether this is a healed disk fault that waits for a paused node, which may exit when it resumes.
    pub(crate) fn awaits_paused_node(&self, fault: usize) -> bool {
        let fault = &self.faults[fault];
        let others =
            self.faults.iter().filter(|other| other.is_outstanding()).filter_map(FaultState::process);
        let mut paused = others.filter(|other| other.what == NodeFault::Pause).flat_map(|pause| &pause.nodes);
        fault.plan.effect.disk_failure().is_some()
            && fault.healed_at_ms.is_some()
            && paused.any(|node| fault.suspends(*node))
    }

    /// Ends a disk fault for the nodes that run again, so that another node's long pause does not excuse them.
    pub(crate) fn note_returns(&mut self, fault: usize, observed: &Observed, up: &[Option<bool>]) {
        let fault = &mut self.faults[fault];
        for (node, up) in up.iter().enumerate() {
            if *up == Some(true) && Fate::of(fault, self.nodes.name(node), observed).is_some() {
                fault.returned.insert(node);
            }
        }
    }

    /// Returns the stage of the disk faults that may explain an exit of the node's last known process.
    pub(crate) fn failing_disk(&self, index: NodeIndex, observed: &Observed) -> Option<FailingDisk> {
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
        (!exits.is_empty()).then(|| Problem::new(Reason::ExitExcused, text).on_nodes([node]))
    }
}

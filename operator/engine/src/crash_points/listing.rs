//! Lists the distinct disk calls of each node by phase. No verdict depends on this.

use netsplit_backend::{
    NodeStatus,
    interposer::points::{Phase, Survey, Tally},
};
use netsplit_plan::{
    NodeIndex,
    experiment::{DiskCall, State},
};
use netsplit_spec::{CallKind, CrashPhase, FaultKind, ValidFault};
use serde::{Deserialize, Serialize};

use super::{disk_call, listener_phase};
use crate::collectors::Snapshot;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedPoints {
    pub node: String,
    /// The points, in the order of the phases, and then in that of their first calls.
    pub points: Vec<ListedPoint>,
    /// The number of calls whose points are left out, because there were too many.
    pub unlisted_calls: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedPoint {
    pub phase: CrashPhase,
    pub process: String,
    pub call: CallKind,
    /// A pattern without the numbers and hashes of the path.
    pub path: String,
    /// How often the call came in this phase.
    pub calls: u64,
}

impl ListedPoints {
    pub(super) fn of(status: &NodeStatus) -> Option<Self> {
        let reports = &status.runs.interposed.as_ref()?.status.crash;
        let of_phase = |phase: CrashPhase| {
            let own = reports.survey.iter().filter(move |(seen, _)| *seen == listener_phase(phase));
            own.map(move |(_, Tally { call, count })| {
                let DiskCall { process, call, path, .. } = disk_call(call);
                ListedPoint { phase, process, call, path, calls: *count }
            })
        };
        let points = CrashPhase::ALL.into_iter().flat_map(of_phase).collect();
        Some(Self { node: status.name.clone(), points, unlisted_calls: reports.unlisted })
    }
}

/// Tells a node's listeners how many of its starts have ended with a new block, and what its next start is.
pub(super) fn survey(snapshot: &Snapshot<'_>, state: &State, node: NodeIndex) -> Survey {
    // A view's `height` is that of the node's next block.
    let has_block = state.final_height(&snapshot.valid.nodes[node]) > 0
        || snapshot.views.get(node).is_some_and(|view| view.height > 1);
    if !has_block {
        return Survey { round: 0, next_start: Phase::FirstStart };
    }
    let faults = snapshot
        .valid
        .faults
        .iter()
        .filter(|fault| fault.kind.of_nodes().is_some_and(|(_, all)| all.contains(&node)));
    let is_over = |fault: &&ValidFault| state.recovery(&fault.id).is_some_and(|it| it.progress_ms.is_some());
    let (over, coming): (Vec<_>, Vec<_>) = faults.partition(is_over);
    let joins = coming.first().is_some_and(|fault| matches!(fault.kind, FaultKind::Join { .. }));
    Survey { round: 1 + over.len() as u32, next_start: if joins { Phase::Join } else { Phase::Start } }
}

//! Lists the distinct disk calls of each node by phase. No verdict depends on this.

use netsplit_backend::{
    NodeStatus,
    interposer::points::{Phase, Survey, Tally},
};
use netsplit_outcome::{ListedPoint, ListedPoints};
use netsplit_plan::{
    NodeIndex,
    experiment::{DiskCall, State},
};
use netsplit_spec::{CrashPhase, FaultKind, ValidFault};

use super::{disk_call, listener_phase};
use crate::collectors::Snapshot;

pub(super) fn points_of(status: &NodeStatus) -> Option<ListedPoints> {
    let reports = &status.runs.interposed.as_ref()?.status.crash;
    let of_phase = |phase: CrashPhase| {
        let own = reports.survey.iter().filter(move |(seen, _)| *seen == listener_phase(phase));
        own.map(move |(_, Tally { call, count })| {
            let DiskCall { process, call, path, .. } = disk_call(call);
            ListedPoint { phase, process, call, path, calls: *count }
        })
    };
    let points = CrashPhase::ALL.into_iter().flat_map(of_phase).collect();
    Some(ListedPoints { node: status.name.clone(), points, unlisted_calls: reports.unlisted })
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

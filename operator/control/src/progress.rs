//! Converts the progress of a load or an experiment, and the state of a node, into messages for the command line.

use std::collections::HashMap;

use netsplit_backend::NodeState;
use netsplit_engine::faults::Stage;
use netsplit_load::{Bar, LoadReport};
use netsplit_outcome::RunOutcome;
use netsplit_plan::{
    Hang,
    experiment::{TimelineEvent, TimelineKind},
};
use netsplit_proto::control::{self, LatencyBar, LoadKind, LoadProgress};
use netsplit_spec::NodeFault;
use serde::{Deserialize, Serialize};

/// The prefix of the entries in `refused_by_reason` that count transfers which were never sent, and so were
/// not rejected by any node.
pub const NOT_SENT: &str = "not sent";

/// What a run reports to the command that has started it.
#[derive(Debug, Serialize, Deserialize)]
pub enum RunEvent {
    /// An event whose time counts from the start of the run.
    Timeline(TimelineEvent),
    /// The last event of a run.
    Ended(Box<RunOutcome>),
}

impl RunEvent {
    pub fn note(at_ms: u64, text: String) -> Self {
        Self::Timeline(TimelineEvent { at_ms, kind: TimelineKind::Note, text })
    }
}

pub fn to_fault_state(stage: Stage) -> control::FaultState {
    match stage {
        Stage::Applying => control::FaultState::Applying,
        Stage::Proven => control::FaultState::Proven,
        Stage::Violated => control::FaultState::Violated,
        Stage::Healing => control::FaultState::Healing,
        Stage::Open => control::FaultState::Open,
    }
}

/// Returns a node's state, and the words that show it. `suspension` is a fault that `state` does not show: a paused
/// process still exists, and a pod outlives its node's process.
pub fn to_node_state(state: &NodeState, suspension: Option<NodeFault>) -> (control::NodeState, String) {
    let kind = match (state, suspension) {
        (NodeState::Running, Some(fault)) => {
            return (control::NodeState::Suspended, fault.state().to_owned());
        }
        (NodeState::Running, None) => control::NodeState::Running,
        (NodeState::Starting, _) => control::NodeState::Starting,
        (NodeState::Exited { .. } | NodeState::Failed { .. }, _) => control::NodeState::Ended,
    };
    (kind, state.to_string())
}

pub fn to_hang(Hang { node, silent, starved, detail }: Hang) -> control::Hang {
    control::Hang { node, silent, starved, detail }
}

/// Converts a load's report. `done` says whether it is the final report.
pub fn to_progress(report: &LoadReport, done: bool) -> LoadProgress {
    let mut refused_by_reason: HashMap<String, u64> = report.refused.clone().into_iter().collect();
    for (reason, count) in &report.dropped {
        refused_by_reason.insert(format!("{NOT_SENT}, {reason}"), *count);
    }
    let bar = |bar: &Bar| LatencyBar { up_to_ms: bar.up_to_ms, count: bar.count };
    LoadProgress {
        seconds: report.seconds,
        offered: report.offered,
        accepted: report.accepted,
        refused: report.refused_total(),
        committed: report.committed,
        failed: report.failed,
        failed_as_intended: report.transactions.failed_as_intended,
        committed_per_second: report.committed_per_second,
        latency_p50_ms: report.latency.p50_ms,
        latency_p90_ms: report.latency.p90_ms,
        latency_p99_ms: report.latency.p99_ms,
        latency_max_ms: report.latency.max_ms,
        refused_by_reason,
        done,
        signing_ahead_seconds: report.signing_ahead_seconds,
        signing_seconds: report.signing_seconds,
        kinds: report
            .kinds
            .iter()
            .map(|(name, latency)| LoadKind {
                name: (*name).to_owned(),
                committed: latency.samples,
                latency_p50_ms: latency.p50_ms,
                latency_p99_ms: latency.p99_ms,
            })
            .collect(),
        signatures_checked: report.signatures_checked,
        latency_histogram: report.latency_histogram.iter().map(bar).collect(),
    }
}

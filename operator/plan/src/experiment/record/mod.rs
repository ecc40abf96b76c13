//! The first stage of a step, which records what was observed.
//!
//! Only the [`Recorder`](recorder::Recorder) can change the record. It knows no expectation and ends no run.

pub(crate) mod chain;
pub(crate) mod faults;
pub(crate) mod host;
pub(crate) mod load;
pub(crate) mod nodes;
pub(crate) mod recorder;
pub(crate) mod step;
pub(crate) mod view;

use netsplit_spec::{Abort, Finality};
use serde::{Deserialize, Serialize};

use self::{
    chain::{
        agreement::Agreement, final_audit::FinalAudit, lost_blocks::LostBlocks, measured_pace::PaceMeter,
        misbehaviour::Misbehaviour, pace::Pace, validity::Validity, voting_power::VotingPowers,
    },
    faults::{
        history::History, joins::Joins, others::Others, power_losses::PowerLosses, recoveries::Recoveries,
    },
    host::{gaps::Gaps, links::Links, pressure::Pressure},
    load::{LoadSeen, acceptance::Acceptance},
    nodes::{Nodes, height_regressions::HeightRegressions, listeners::Listeners, progress::Stops},
};
use super::{FaultState, Phase, Problem};

/// Everything that is known about a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub(crate) struct Recorded {
    pub phase: Phase,
    /// The zero of the timeline.
    pub started_ms: u64,
    /// The times of the latest step and of the one before it.
    pub now_ms: u64,
    pub last_step_ms: u64,
    /// The zero of the run's clock, from which faults are timed. It is known once the baseline has begun, and
    /// moves forward if the baseline has to wait for progress.
    pub known_zero_ms: Option<u64>,

    pub baseline_ms: u64,
    pub settle_ms: u64,
    pub block_time_ms: u64,
    pub abort: Option<Abort>,
    pub allow_exits: bool,
    /// See [`netsplit_spec::ValidExperiment::into_manual`].
    pub is_manual: bool,
    /// See [`netsplit_spec::ValidExperiment::genesis_difference`].
    pub genesis_difference: Option<String>,
    pub finality: Finality,

    pub faults: Vec<FaultState>,
    pub history: History,
    pub others: Others,
    pub recoveries: Recoveries,
    pub joins: Joins,
    pub power_losses: PowerLosses,

    pub nodes: Nodes,
    pub stops: Stops,
    pub falls: HeightRegressions,
    pub listeners: Listeners,

    pub agreement: Agreement,
    /// The comparison of the nodes' states, if the experiment expects `validity`.
    pub validity: Option<Validity>,
    pub final_audit: FinalAudit,
    pub lost_blocks: LostBlocks,
    pub misbehaviour: Misbehaviour,
    pub pace: Pace,
    pub powers: VotingPowers,
    pace_meter: PaceMeter,
    validators: Vec<String>,
    /// Whether the timeline has reported that finality stopped, and not yet that it resumed.
    is_silence_noted: bool,

    pub load: LoadSeen,
    pub acceptance: Acceptance,
    /// The failure for a transaction of the load that should not have succeeded.
    pub wrong_success: Option<Problem>,

    pub pressure: Pressure,
    pub links: Links,
    pub gaps: Gaps,
    /// Whether another process has taken over the run since the last step.
    is_resumed: bool,
}

impl Recorded {
    pub fn requested_faults(&self) -> impl Iterator<Item = &FaultState> {
        self.faults.iter().filter(|fault| fault.requested_at_ms.is_some())
    }
}

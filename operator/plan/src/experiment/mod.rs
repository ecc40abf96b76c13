//! The experiment's state machine: `step(state, now, observed) -> (state, actions)`.
//!
//! Each step adds its observations to one `record`, which all expectations read. docs/internals/verdicts.md explains
//! the rules, and each of these modules has one of them:
//! - `history` says when a fault excused a node.
//! - `block_time` says when a block can have become final.
//! - `stops` finds the nodes that stand still or hang.
//! - `evidence` says what it takes to pass.
//! - `outcome` has the precedence among the problems of a run.
//!
//! The module `phases` moves a run from one phase to the next, and `ending` decides when it ends.
//!
//! Every requested fault is healed before the verdict, which names each heal that was not confirmed.
//!
//! All times ending in `_ms` are on the caller's clock: milliseconds since an instant that outlives a restart
//! of the caller (Unix time). The caller converts the nodes' times to it.
//!
//! The caller persists the state before it acts on the actions. Actions are repeated until their effect is
//! observed, so each must be idempotent. After a restart, [`resume`] makes the next step repeat what was in
//! flight.

mod acceptance;
mod advance;
mod affected;
pub(crate) mod agreement;
pub(crate) mod block_time;
mod checked;
mod crash_points;
mod ending;
pub(crate) mod evidence;
mod exit_status;
mod exits;
mod facts;
mod failing_disks;
pub(crate) mod faults;
mod final_audit;
mod finality;
mod gaps;
mod halt;
mod height_regressions;
pub(crate) mod history;
mod joins;
mod late_links;
mod latency_histogram;
pub mod legacy;
pub mod limits;
mod listeners;
pub(crate) mod load;
pub(crate) mod log;
mod lost_blocks;
mod made_blocks;
mod measured_pace;
mod misbehaviour;
mod missing_blocks;
pub(crate) mod nodes;
mod observed;
mod others;
mod outcome;
mod pace;
mod phases;
mod polls;
mod power_losses;
pub(crate) mod pressure;
mod proven_misses;
mod reach;
mod read_lag;
mod reason;
pub(crate) mod record;
pub mod recording;
mod recoveries;
mod results;
mod send_errors;
pub(crate) mod slowdown;
pub(crate) mod span;
pub(crate) mod stops;
mod triggers;
mod turns;
pub(crate) mod unseen;
pub(crate) mod validity;
mod verdict;
mod voting_power;

pub use checked::{
    Answer, ChainRead, Checked, Found, LogLine, LogRead, Recount, Round, Sample, ScriptEnd, Wrong,
};
pub use crash_points::{ArmedPoint, CallTally, Crash, DiskCall, PointObserved, PointStage};
pub use exit_status::ExitStatus;
pub use exits::{ExitCause, ExitEvent, ExitObserved, ProcessExit, last_error};
pub use facts::{ExitMoment, ExpectationKind, Expected, Facts, NodeExit};
pub use faults::FaultState;
pub use latency_histogram::LatencyHistogram;
pub use listeners::{ListenerObserved, ListenersObserved};
pub use measured_pace::MeasuredPace;
pub use misbehaviour::{Accusation, MisbehaviourObserved};
pub use observed::{
    Accepted, Audited, BlockField, BranchBlock, Branches, CommittedAt, ConductObserved, CpuWait, Downloaded,
    Fall, FaultObserved, FinalBlock, Guesses, HostPressure, Lateness, LoadObserved, MissingBlocks,
    NodeObserved, Observed, OtherFault, Replaced, SendErrors, Speeds, WrongSuccess,
};
pub use power_losses::{LostFile, LostKind, PowerLoss};
pub use reason::{Problem, Reason};
pub use recoveries::Recovery;
pub use results::BlockResults;
pub use verdict::{ExitCode, ExpectationResult, Outcome, Phase, TimelineEvent, TimelineKind, Verdict};
pub use voting_power::{PowerObserved, Voter};

use netsplit_spec::{Abort, Finality, Pick, ValidExpectation, ValidExperiment};
use serde::{Deserialize, Serialize};

use crate::expectations::Judge;
use crate::faults::{Effect, PlannedFault};
use acceptance::Acceptance;
use agreement::Agreement;
pub use failing_disks::Fate;
use final_audit::FinalAudit;
use gaps::Gaps;
use height_regressions::HeightRegressions;
use history::{Condition, History};
use joins::Joins;
use late_links::LateLinks;
use listeners::Listeners;
use load::LoadSeen;
use log::{Log, Timeline};
use lost_blocks::LostBlocks;
use measured_pace::PaceMeter;
use misbehaviour::Misbehaviour;
use nodes::Nodes;
use others::Others;
use outcome::Ending;
use pace::Pace;
use power_losses::PowerLosses;
use pressure::Pressure;
use recoveries::Recoveries;
use stops::Stops;
use validity::Validity;
use voting_power::VotingPowers;

/// The state of a run. It is opaque to the caller, which persists it with serde and passes it back.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct State {
    format: Format,
    phase: Phase,
    started_ms: u64,
    last_step_ms: u64,
    /// The zero of the run's clock, from which faults are timed. It is known once the baseline has begun, and
    /// moves forward if the baseline has to wait for progress.
    zero_ms: Option<u64>,
    /// The time since which Pending has been waiting only for blocks from before the run.
    reading_since_ms: Option<u64>,
    /// Each node's height when the baseline began.
    baseline_heights: Vec<u64>,
    baseline_ms: u64,
    settle_ms: u64,
    block_time_ms: u64,
    pace: Pace,
    pace_meter: PaceMeter,
    recoveries: Recoveries,
    nodes: Nodes,
    faults: Vec<FaultState>,
    expect: Vec<Judge>,
    agreement: Agreement,
    /// The comparison of the nodes' states, if the experiment expects `validity`.
    validity: Option<Validity>,
    pressure: Pressure,
    /// How long some link has differed from the testnet's `links`.
    links_off_ms: u64,
    late_links: LateLinks,
    /// Errors of the link emulation from before this run; `None` until the first observation of them.
    earlier_emulation_faults: Option<Vec<String>>,
    /// Whether the timeline has reported that finality stopped, and not yet that it resumed.
    silent: bool,
    /// Notes that the first step adds to the timeline.
    notes: Vec<String>,
    /// See [`ValidExperiment::genesis_difference`].
    genesis_difference: Option<String>,
    load: LoadSeen,
    acceptance: Acceptance,
    /// The failure for a transaction of the load that should not have succeeded.
    wrong_success: Option<Problem>,
    abort: Option<Abort>,
    validators: Vec<String>,
    allow_exits: bool,
    /// See [`ValidExperiment::into_manual`].
    is_manual: bool,
    finality: Finality,
    history: History,
    gaps: Gaps,
    others: Others,
    /// Whether another process has taken over the run since the last step.
    is_resumed: bool,
    closing: FinalAudit,
    stops: Stops,
    falls: HeightRegressions,
    lost_blocks: LostBlocks,
    misbehaviour: Misbehaviour,
    powers: VotingPowers,
    joins: Joins,
    listeners: Listeners,
    power_losses: PowerLosses,
    ending: Option<Ending>,
    verdict: Option<Verdict>,
    timeline: Timeline,
}

/// The version of a stored state. Rename it when a field changes. A state of another version cannot be read, and its
/// run ends as Invalid. The command line reads `started_ms` and `timeline` of any version, so keep those.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
enum Format {
    #[default]
    V7,
}

pub(crate) fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// An action that the caller must perform. Every action is idempotent.
#[must_use]
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub enum Action {
    /// Apply the fault's effect under a lease, and renew the lease until `HealFault`, which comes `lasts_ms`
    /// after [`FaultObserved::applied_at_ms`]. The action is repeated until that field is set.
    ApplyFault(PlannedFault),
    /// Undo the fault. The action is repeated until [`FaultObserved::healed_at_ms`] is set, and may name a
    /// fault that was never applied.
    HealFault { id: String },
    /// Show a new event of the timeline. The event is also in [`State::timeline`].
    Note(TimelineEvent),
    /// The run has ended with this verdict. Every later step returns this action again.
    Finish(Verdict),
}

/// Returns the initial state of a run.
pub fn start(experiment: &ValidExperiment, now_ms: u64) -> State {
    let ids: Vec<String> = experiment.faults.iter().map(|fault| fault.id.clone()).collect();
    let judge = |(n, expected)| {
        let mut judge = Judge::new(n, expected, &ids);
        if experiment.without_after.contains(&n) {
            judge.add_earlier_turns(expected, &ids);
        }
        judge.add_awaited_faults(expected, experiment, &ids);
        judge
    };
    let planned: Vec<PlannedFault> = experiment.faults.iter().map(PlannedFault::of).collect();
    let extra_shutdown_ms = experiment.extra_shutdown_time.as_millis() as u64;
    State {
        started_ms: now_ms,
        last_step_ms: now_ms,
        baseline_ms: experiment.baseline.as_millis() as u64,
        settle_ms: experiment.settle.as_millis() as u64,
        block_time_ms: experiment.block_time.as_millis() as u64,
        nodes: Nodes::of(experiment),
        faults: planned
            .iter()
            .map(|fault| FaultState::new(fault.clone(), &planned, extra_shutdown_ms))
            .collect(),
        expect: experiment.expect.iter().enumerate().map(judge).collect(),
        validity: experiment.expect.contains(&ValidExpectation::Validity).then(Validity::default),
        notes: experiment.picks.iter().map(|pick| picked(pick, &experiment.nodes)).collect(),
        genesis_difference: experiment.genesis_difference.clone(),
        abort: experiment.abort,
        allow_exits: experiment.allow_exits,
        is_manual: experiment.is_manual,
        finality: experiment.finality.clone(),
        ..State::default()
    }
}

/// Describes which nodes a random selector chose.
fn picked(pick: &Pick, names: &[String]) -> String {
    let nodes: Vec<&str> = pick.nodes.iter().map(|node| names[*node].as_str()).collect();
    format!("`{}` of {} selects {}", pick.selector, pick.fault, nodes.join(", "))
}

/// Prepares a state that was read back after a restart of the caller. The next step repeats every action that
/// may have been lost, and returns `ApplyFault` for every active fault so that its lease is renewed. The time
/// until that step counts as a gap in the record.
#[must_use]
pub fn resume(mut state: State) -> State {
    state.faults.iter_mut().for_each(FaultState::resume);
    state.expect.iter_mut().for_each(Judge::resume);
    state.closing.resume();
    state.is_resumed = true;
    state
}

/// Advances the run by one step. Call it several times a second, because a gap longer than
/// [`limits::STEP_GAP_MS`] counts as an overloaded host.
pub fn step(state: &State, now_ms: u64, observed: &Observed) -> (State, Vec<Action>) {
    let mut next = state.clone();
    if let Some(verdict) = &next.verdict {
        let actions = vec![Action::Finish(verdict.clone())];
        return (next, actions);
    }
    // The wall clock may have been set back.
    let now_ms = now_ms.max(next.last_step_ms);
    let mut log = Log::new(now_ms);
    let finish = next.advance(&mut log, observed);
    let notes = next.timeline.add(log.events).into_iter().map(Action::Note);
    let actions = notes.chain(log.actions).chain(finish.map(Action::Finish)).collect();
    next.last_step_ms = now_ms;
    (next, actions)
}

impl State {
    pub fn phase(&self) -> Phase {
        self.phase
    }

    /// Returns the time at which the run began.
    pub fn started_ms(&self) -> u64 {
        self.started_ms
    }

    /// Returns the time of the last step. The state contains no later observation.
    pub fn last_step_ms(&self) -> u64 {
        self.last_step_ms
    }

    /// Returns every fault that has been requested so far.
    pub fn faults(&self) -> impl Iterator<Item = &FaultState> {
        self.faults.iter().filter(|fault| fault.requested_at_ms.is_some())
    }

    /// Returns the events so far, in the order in which they were observed. Their number is bounded.
    pub fn timeline(&self) -> &[TimelineEvent] {
        &self.timeline.events
    }

    /// Returns the exits of the nodes' processes so far. Their number is bounded.
    pub fn process_exits(&self) -> &[ExitEvent] {
        self.nodes.exits.events()
    }

    /// Returns the highest final height that the node has reported, or 0 if it has reported none.
    pub fn final_height(&self, node: &str) -> u64 {
        self.nodes.list.iter().find(|known| known.name == node).map_or(0, |known| known.height)
    }

    /// Returns the zero of the run's clock, once the baseline has begun. It may still move until the baseline
    /// is over.
    pub fn zero_ms(&self) -> Option<u64> {
        self.zero_ms
    }

    /// Returns the requested faults whose heal has not begun. The caller must renew their leases.
    pub fn active_faults(&self) -> impl Iterator<Item = &PlannedFault> {
        self.faults.iter().filter(|fault| fault.is_active()).map(|fault| &fault.plan)
    }

    /// Replaces the effect of a fault, so that it targets other nodes. Does nothing if the fault has already
    /// been requested.
    pub fn aim(&mut self, fault: usize, effect: Effect) {
        if let Some(fault) = self.faults.get_mut(fault).filter(|fault| fault.requested_at_ms.is_none()) {
            fault.plan.effect = effect;
        }
    }

    /// Returns whether the run is waiting for an [audit](Observed::audit). It does so at its end, and also
    /// when the baseline is overdue, because a node that makes no progress may be on a different chain.
    pub fn wants_audit(&self) -> bool {
        let is_overdue =
            |zero_ms: u64| self.last_step_ms > zero_ms + self.baseline_ms + limits::BASELINE_AUDIT_MS;
        let is_stuck = self.phase == Phase::Baseline && self.zero_ms.is_some_and(is_overdue);
        (is_stuck || self.closing.began_ms.is_some()) && self.ending.is_none() && !self.is_manual
    }

    /// Returns whether a difference in this node's blocks would fail the run now, because no fault can excuse it.
    /// The caller may then audit the node before the end of the run.
    pub fn may_audit(&self, node: usize) -> bool {
        self.phase.is_after_baseline()
            && self.ending.is_none()
            && !self.is_manual
            && !self.history.is(node, Condition::Affected)
            && !self.excuses_answer(node, self.last_step_ms)
            && self.others.last_end_ms().is_none_or(|end_ms| end_ms + limits::GAP_MS < self.last_step_ms)
            && !self.lost_blocks.is_undecided(&self.nodes)
    }

    /// Returns whether the run is watching a silent node, or a miss on an overloaded host. It then needs
    /// [`NodeObserved::cpu_wait`].
    pub fn is_watching(&self) -> bool {
        self.ending.is_none() && (self.stops.has_silent_node() || self.expect.iter().any(Judge::is_watching))
    }

    /// Returns the age up to which a transfer counts as [stranded](Observed::stranded) if a fault ends its node
    /// now. An older one has missed every limit of `latency`, or is from before the measured time.
    pub fn max_stranded_ms(&self) -> Option<u64> {
        let measured_ms = self.last_step_ms.checked_sub(self.zero_ms? + self.baseline_ms)?;
        let limit_ms = self.expect.iter().filter_map(Judge::latency_limit_ms).max()?;
        self.phase.is_after_baseline().then_some(limit_ms.min(measured_ms + limits::STALE_LOAD_MS))
    }

    /// Returns whether any node has reported a block to this run.
    pub fn has_blocks(&self) -> bool {
        self.nodes.height > 0
    }

    pub fn verdict(&self) -> Option<&Verdict> {
        self.verdict.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_of_a_run_stands_still_while_the_wall_clock_is_set_back() {
        let experiment = ValidExperiment {
            name: "e".to_owned(),
            testnet: "t".to_owned(),
            nodes: vec!["a-0".to_owned()],
            block_time: std::time::Duration::from_millis(500),
            baseline: std::time::Duration::ZERO,
            settle: std::time::Duration::ZERO,
            faults: Vec::new(),
            chains: Vec::new(),
            neighbours: Vec::new(),
            genesis_difference: None,
            picks: Vec::new(),
            expect: Vec::new(),
            without_after: Vec::new(),
            abort: None,
            allow_exits: false,
            lists_crash_points: false,
            finality: Finality::default(),
            extra_shutdown_time: std::time::Duration::ZERO,
            begins_with_testnet: false,
            is_manual: true,
        };
        let (state, _) = step(&start(&experiment, 10_000), 4_000, &Observed::default());
        assert_eq!((state.last_step_ms, state.zero_ms()), (10_000, Some(10_000)));
    }
}

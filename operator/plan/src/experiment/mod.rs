//! The experiment's state machine: `step(state, now, observed) -> (state, actions)`.
//!
//! A step has three stages, and docs/internals/verdicts.md explains their rules:
//! 1. `record` adds what was `observed` to the run's record.
//! 2. `rules` and the expectations read the record, and return problems.
//! 3. `scheduler` moves the run on, requests and heals faults, and ends the run with its `verdict`.
//!
//! Every requested fault is healed before the verdict, which names each heal that was not confirmed.
//!
//! All times ending in `_ms` are on the caller's clock: milliseconds since an instant that outlives a restart
//! of the caller (Unix time). The caller converts the nodes' times to it.
//!
//! The caller persists the state before it acts on the actions. Actions are repeated until their effect is
//! observed, so each must be idempotent. After a restart, [`resume`] makes the next step repeat what was in
//! flight.

pub mod limits;
pub(crate) mod log;
pub(crate) mod observed;
mod queries;
pub(crate) mod record;
pub mod recording;
pub(crate) mod rules;
mod scheduler;
pub(crate) mod span;
pub(crate) mod verdict;

use netsplit_spec::{Pick, ValidExperiment};
use serde::{Deserialize, Serialize};

use self::{
    log::{Log, Timeline},
    record::recorder::Recorder,
    rules::judges::Judges,
    scheduler::{Schedule, Scheduler},
};
use crate::{Effect, PlannedFault, expectations::Judge};

pub use self::{
    observed::{
        Accepted, Audited, BlockField, BranchBlock, Branches, CommittedAt, ConductObserved, CpuWait,
        Downloaded, Fall, FaultObserved, FinalBlock, Guesses, HostPressure, Lateness, LoadObserved,
        MissingBlocks, NodeObserved, Observed, OtherFault, Replaced, SendErrors, Speeds, WrongSuccess,
        checked::{
            Answer, ChainRead, Checked, Found, LogLine, LogRead, Recount, Round, Sample, ScriptEnd, Wrong,
        },
    },
    record::{
        chain::{
            measured_pace::MeasuredPace,
            misbehaviour::{Accusation, MisbehaviourObserved},
            results::BlockResults,
            voting_power::{PowerObserved, Voter},
        },
        faults::{
            FaultState,
            crash_points::{ArmedPoint, CallTally, Crash, DiskCall, PointObserved, PointStage},
            failing_disks::Fate,
            power_losses::{LostFile, LostKind, PowerLoss},
            recoveries::Recovery,
        },
        load::latency_histogram::LatencyHistogram,
        nodes::{
            exits::{ExitCause, ExitEvent, ExitObserved, ProcessExit, last_error},
            listeners::{ListenerObserved, ListenersObserved},
        },
    },
    verdict::{
        ExitCode, ExpectationResult, Outcome, Phase, TimelineEvent, TimelineKind, Verdict,
        exit_status::ExitStatus,
        facts::{ExitMoment, ExpectationKind, Expected, Facts, NodeExit},
        reason::{Problem, Reason},
    },
};

/// The state of a run. It is opaque to the caller, which persists it with serde and passes it back.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct State {
    format: Format,
    started_ms: u64,
    recorder: Recorder,
    judges: Judges,
    schedule: Schedule,
    /// Notes that the next step adds to the timeline.
    notes: Vec<String>,
    timeline: Timeline,
    verdict: Option<Verdict>,
}

/// The version of a stored state. Rename it when a field changes. A state of another version cannot be read, and its
/// run ends as Invalid. The command line reads `started_ms` and `timeline` of any version, so keep those.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Format {
    V8,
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

/// Why a run does not accept further faults or expectations.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum NotExtended {
    #[error("the run has reached its end, so it takes no further fault")]
    TooLate,
    #[error("the run has the fault `{0}`, which the extended experiment has moved or left out")]
    FaultsDiffer(String),
    #[error("`{0}` cannot be added, because it is not only about faults that are yet to begin")]
    MissedSteps(String),
}

/// Returns the initial state of a run.
pub fn start(experiment: &ValidExperiment, now_ms: u64) -> State {
    let mut state = State {
        format: Format::V8,
        started_ms: now_ms,
        recorder: Recorder::new(experiment, now_ms),
        judges: Judges::default(),
        schedule: Schedule::default(),
        notes: experiment.picks.iter().map(|pick| picked(pick, &experiment.nodes)).collect(),
        timeline: Timeline::default(),
        verdict: None,
    };
    state.recorder.add_faults(experiment);
    state.judges.add(state.judges.missing(experiment));
    state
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
    state.recorder.resume();
    state.judges.all().for_each(Judge::resume);
    state
}

/// Advances the run by one step. A run needs several steps a second, because a gap longer than
/// [`limits::STEP_GAP_MS`] counts as an overloaded host.
pub fn step(state: &State, now_ms: u64, observed: &Observed) -> (State, Vec<Action>) {
    let mut next = state.clone();
    if let Some(verdict) = &state.verdict {
        return (next, vec![Action::Finish(verdict.clone())]);
    }
    let State { recorder, judges, schedule, notes, timeline, verdict, .. } = &mut next;
    // The wall clock may have been set back.
    let mut log = Log::new(now_ms.max(recorder.now_ms));
    for text in notes.drain(..) {
        log.note(TimelineKind::Note, text);
    }
    let step = recorder.see(&mut log, observed, state.is_ending(), &judges.judged_faults());
    judges.see(&mut log, &recorder.record(), &step);
    *verdict = Scheduler { schedule, recorder, judges, log: &mut log, step: &step }.decide();
    let notes = timeline.add(log.events).into_iter().map(Action::Note);
    let actions = notes.chain(log.actions).chain(verdict.clone().map(Action::Finish)).collect();
    (next, actions)
}

impl State {
    /// Takes over the faults and expectations that `experiment` has after those of this run. They are timed, proven and
    /// judged like the others, and a fault whose time has passed begins with the next step. A refusal changes nothing.
    ///
    /// An expectation that has missed a step could pass wrongly, so only a `stall`, `recover` or `converge` about faults
    /// that have not begun can be added.
    pub fn extend(&mut self, experiment: &ValidExperiment) -> Result<(), NotExtended> {
        if self.is_ending() || self.recorder.final_audit.began_ms.is_some() {
            return Err(NotExtended::TooLate);
        }
        let known = &self.recorder.faults;
        let mut ids = experiment.faults.iter().map(|fault| &fault.id);
        if let Some(fault) = known.iter().find(|fault| ids.next() != Some(&fault.plan.id)) {
            return Err(NotExtended::FaultsDiffer(fault.plan.id.clone()));
        }
        let has_begun = |n: &usize| known.get(*n).is_some_and(|fault| fault.requested_at_ms.is_some());
        let judges = self.judges.missing(experiment);
        for judge in &judges {
            let faults = judge.undecided_faults();
            if faults.is_empty() || faults.iter().any(has_begun) {
                return Err(NotExtended::MissedSteps(judge.result().text));
            }
        }
        let ids = || experiment.faults.iter().skip(known.len()).map(|fault| &fault.id);
        let picks = experiment.picks.iter().filter(|pick| ids().any(|id| *id == pick.fault));
        self.notes.extend(picks.map(|pick| picked(pick, &experiment.nodes)));
        self.recorder.add_faults(experiment);
        self.judges.add(judges);
        Ok(())
    }

    /// Replaces the effect of a fault, so that it targets other nodes. Does nothing if the fault has already
    /// been requested.
    pub fn aim(&mut self, fault: usize, effect: Effect) {
        self.recorder.aim(fault, effect);
    }

    fn is_ending(&self) -> bool {
        self.schedule.ending.is_some()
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
            finality: netsplit_spec::Finality::default(),
            extra_shutdown_time: std::time::Duration::ZERO,
            begins_with_testnet: false,
            is_manual: true,
        };
        let (state, _) = step(&start(&experiment, 10_000), 4_000, &Observed::default());
        assert_eq!((state.last_step_ms(), state.zero_ms()), (10_000, Some(10_000)));
    }
}

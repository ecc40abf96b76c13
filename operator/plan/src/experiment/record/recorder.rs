//! The only ways to change a run's record: a step's observations, and the scheduler's decisions.

use std::{collections::BTreeSet, ops::Deref};

use netsplit_spec::{ValidExpectation, ValidExperiment};
use serde::{Deserialize, Serialize};

use super::{
    Recorded,
    chain::validity::Validity,
    faults::{crash_points::Arming, others::Others},
    nodes::Nodes,
    step::{Change, Step},
    view::Record,
};
use crate::{
    Effect, PlannedFault,
    experiment::{FaultState, Observed, Phase, TimelineKind, log::Log},
};

/// The owner of the record. It lends the record only for reading.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct Recorder(Recorded);

impl Deref for Recorder {
    type Target = Recorded;

    fn deref(&self) -> &Recorded {
        &self.0
    }
}

/// What the scheduler asks for when the event of a fault has come.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Request {
    Begin,
    /// Arm the crash point of the fault with this index.
    Arm(usize),
}

impl Recorder {
    /// Creates the record of a run that has no faults yet.
    pub fn new(experiment: &ValidExperiment, now_ms: u64) -> Self {
        Self(Recorded {
            started_ms: now_ms,
            now_ms,
            last_step_ms: now_ms,
            baseline_ms: experiment.baseline.as_millis() as u64,
            settle_ms: experiment.settle.as_millis() as u64,
            block_time_ms: experiment.block_time.as_millis() as u64,
            nodes: Nodes::of(experiment),
            validity: experiment.expect.contains(&ValidExpectation::Validity).then(Validity::default),
            genesis_difference: experiment.genesis_difference.clone(),
            abort: experiment.abort,
            allow_exits: experiment.allow_exits,
            is_manual: experiment.is_manual,
            finality: experiment.finality.clone(),
            ..Recorded::default()
        })
    }

    /// Records one step. `judged` has the faults about which an expectation is undecided.
    pub fn see<'a>(
        &mut self,
        log: &mut Log,
        observed: &'a Observed,
        is_ending: bool,
        judged: &BTreeSet<usize>,
    ) -> Step<'a> {
        self.0.see(log, observed, is_ending, judged)
    }

    /// Adds the experiment's faults that the record does not have yet. A time that has passed means now.
    pub fn add_faults(&mut self, experiment: &ValidExperiment) {
        let passed_ms = self.now_ms.saturating_sub(self.record().zero_ms);
        let extra_shutdown_ms = experiment.extra_shutdown_time.as_millis() as u64;
        for mut plan in experiment.faults.iter().skip(self.faults.len()).map(PlannedFault::of) {
            plan.at_ms = plan.at_ms.max(passed_ms);
            self.0.faults.push(FaultState::new(plan, extra_shutdown_ms));
        }
        let all: Vec<PlannedFault> = self.faults.iter().map(|fault| fault.plan.clone()).collect();
        self.0.faults.iter_mut().for_each(|fault| fault.allow_for_slow_disks(&all));
    }

    pub fn aim(&mut self, fault: usize, effect: Effect) {
        if let Some(fault) = self.0.faults.get_mut(fault).filter(|fault| fault.requested_at_ms.is_none()) {
            fault.plan.effect = effect;
        }
    }

    /// Records that another process has taken over the run.
    pub fn resume(&mut self) {
        self.0.faults.iter_mut().for_each(FaultState::resume);
        self.0.final_audit.resume();
        self.0.is_resumed = true;
    }

    pub fn enter(&mut self, phase: Phase) {
        self.0.phase = phase;
    }

    /// Sets the run's clock, so that the baseline has lasted this long.
    pub fn set_clock(&mut self, passed_ms: u64) {
        self.0.known_zero_ms = Some(self.now_ms - passed_ms);
    }

    /// Begins the part of the run that is judged. The nodes' pods may have been replaced until now.
    pub fn begin_baseline(&mut self) {
        self.set_clock(0);
        self.0.nodes.forget_exits(self.0.now_ms);
        self.0.final_audit.need(self.0.nodes.height + 1);
    }

    /// Begins the final audit, unless it has begun. With `needs_new_block`, no node has reached its target yet.
    pub fn begin_audit(&mut self, needs_new_block: bool) {
        self.0.final_audit.begin(self.0.now_ms, &self.0.nodes, needs_new_block);
    }

    /// Requests each of these faults that is `due`, and its heal when its time is over. Each decision sees those before it.
    pub fn request(
        &mut self,
        log: &mut Log,
        step: &Step<'_>,
        faults: impl IntoIterator<Item = usize>,
        judged: &BTreeSet<usize>,
        due: impl Fn(&Record<'_>, usize, &mut Log, &Observed) -> Option<Request>,
    ) -> Vec<Change> {
        // A fault may begin at the very step at which a killed node is seen running again.
        self.0.note_kills();
        let zero_ms = self.record().zero_ms;
        let mut changes = Vec::new();
        for n in faults {
            let request = due(&self.record(), n, log, step.observed);
            if let Some(Request::Arm(crash)) = request {
                self.0.faults[crash].arming = Some(Arming::default());
            }
            changes.extend(
                self.0.change_fault(n, |fault| fault.drive(log, zero_ms, request == Some(Request::Begin))),
            );
        }
        if self.faults.iter().any(|fault| fault.requested_at_ms == Some(self.now_ms)) {
            self.0.note_obstacles(judged);
        }
        self.0.note_suspensions(&step.observed.other_faults);
        changes
    }

    /// Records what follows from the requests and the phase that the scheduler has decided on in this step.
    pub fn see_decisions(&mut self, log: &mut Log, step: &Step<'_>) {
        if !step.phase_before.is_after_baseline() && self.phase.is_after_baseline() {
            self.0.see_load(step);
        }
        if step.phase_before == Phase::Pending && self.phase != Phase::Pending && !self.is_manual {
            for earlier in Others::earlier(self.started_ms, &step.observed.other_faults) {
                log.note(TimelineKind::Note, earlier);
            }
        }
        self.0.note_affected();
    }

    /// Sends the faults' actions whose effects have not been observed yet. A run that is ending heals all faults.
    pub fn act(&mut self, log: &mut Log, is_ending: bool) {
        for fault in &mut self.0.faults {
            if is_ending {
                fault.heal(log.now_ms);
            }
            fault.act(log);
        }
    }
}

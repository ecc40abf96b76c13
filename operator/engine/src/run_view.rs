//! A view of the newest experiment with expectations, for code that watches a testnet without running the
//! experiment.

use std::collections::BTreeSet;

use netsplit_plan::{
    PlannedFault,
    experiment::{Phase, State, TimelineEvent, Verdict},
};
use netsplit_spec::ValidExperiment;

/// The state of a run. Times are Unix milliseconds.
#[derive(Clone, Debug)]
pub struct RunView {
    pub name: String,
    pub phase: Phase,
    pub started_ms: u64,
    /// The time from which faults are timed, once the baseline has begun.
    pub zero_ms: Option<u64>,
    /// The planned faults. Those that have not begun are left out once there is a verdict.
    pub faults: Vec<PlannedFault>,
    pub timeline: Vec<TimelineEvent>,
    /// The verdict. It is `None` while the run is in progress, and if the run ended without one.
    pub verdict: Option<Verdict>,
    /// Whether the run is in progress and has recorded blocks of the followed chain.
    pub(crate) has_blocks: bool,
}

impl RunView {
    pub(crate) fn new(valid: &ValidExperiment, state: &State) -> Self {
        Self {
            name: valid.name.clone(),
            phase: state.phase(),
            started_ms: state.started_ms(),
            zero_ms: None,
            faults: valid.faults.iter().map(PlannedFault::of).collect(),
            timeline: Vec::new(),
            verdict: None,
            has_blocks: state.has_blocks(),
        }
    }

    pub(crate) fn follow(&mut self, state: &State) {
        self.verdict = state.verdict().cloned();
        self.phase = self.verdict.as_ref().map_or(state.phase(), |verdict| verdict.phase);
        self.zero_ms = state.zero_ms();
        self.has_blocks = state.has_blocks();
        // The time of a fault that waits for an event is a guess until the fault begins.
        let run_ms = self.zero_ms.map_or(0, |zero_ms| state.last_step_ms().saturating_sub(zero_ms));
        for own in self.faults.iter_mut().filter(|own| own.trigger.is_some()) {
            let begun = state.faults().find(|begun| begun.plan.id == own.id);
            own.at_ms = begun.map_or(own.at_ms.max(run_ms.next_multiple_of(1_000)), |begun| begun.plan.at_ms);
        }
        if self.verdict.is_some() {
            let begun: BTreeSet<&str> = state.faults().map(|begun| begun.plan.id.as_str()).collect();
            self.faults.retain(|own| begun.contains(own.id.as_str()));
        }
        let known = self.timeline.len();
        self.timeline.extend(state.timeline().iter().skip(known).cloned());
    }

    /// Marks the run as ended. A run that ends without a verdict is Invalid.
    pub(crate) fn end(&mut self) {
        self.has_blocks = false;
        if self.verdict.is_none() {
            self.phase = Phase::Invalid;
        }
    }
}

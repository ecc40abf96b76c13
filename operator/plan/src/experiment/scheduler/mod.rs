//! The third stage of a step, which decides what happens next: a phase, a fault, a check, or the end.
//!
//! It asks the rules for problems, and tells the recorder what it has decided.

mod ending;
mod obstacles;
mod phases;
mod triggers;
mod turns;

use serde::{Deserialize, Serialize};

use super::{
    Phase, Verdict,
    log::Log,
    record::{recorder::Recorder, step::Step},
    rules::{judges::Judges, outcome::Ending},
};

/// What the scheduler keeps between steps.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Schedule {
    /// The time since which Pending has been waiting only for blocks from before the run.
    reading_since_ms: Option<u64>,
    /// When the baseline began. The run's clock cannot tell, because it is set back after a long baseline.
    baseline_since_ms: Option<u64>,
    /// Each node's height when the baseline began.
    baseline_heights: Vec<u64>,
    /// Whether the timeline has said that the run waits for a silent node.
    is_hang_announced: bool,
    pub ending: Option<Ending>,
}

/// The scheduler in one step, which is already recorded and judged.
pub(crate) struct Scheduler<'a> {
    pub schedule: &'a mut Schedule,
    pub recorder: &'a mut Recorder,
    pub judges: &'a mut Judges,
    pub log: &'a mut Log,
    pub step: &'a Step<'a>,
}

impl Scheduler<'_> {
    /// Returns the verdict if the run ends with this step.
    pub fn decide(mut self) -> Option<Verdict> {
        self.end_early();
        let is_preparing = self.recorder.phase == Phase::Pending && self.step.observed.is_preparing;
        if !self.is_ending() && !is_preparing {
            self.move_on();
            self.recorder.see_decisions(self.log, self.step);
        }
        self.recorder.act(self.log, self.schedule.ending.is_some());
        self.finish()
    }

    fn is_ending(&self) -> bool {
        self.schedule.ending.is_some()
    }
}

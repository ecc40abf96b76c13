//! The Invalid runs that get a second try, alone: those that may hide a failure, and those that other testnets
//! may have disturbed. A check of the user that failed on a busy host gets one, too.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use netsplit_plan::experiment::Reason;
use serde::{Deserialize, Serialize};

use crate::{Job, Purpose, Style, Trial, storm_load::StormLoad};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Doubts {
    /// Each stays here until its try has ended, so that Ctrl-C loses none.
    waiting: Vec<Doubt>,
    /// By reason code, those that may hide a failure after their second try, and those that did not start.
    unresolved: BTreeMap<String, u32>,
    /// The place in `waiting` of the one that runs.
    #[serde(skip)]
    running: Option<usize>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Doubt {
    job: Job,
    /// The reason code of its first run, if that may hide a failure.
    hiding: Option<String>,
}

impl Doubts {
    /// Whether no other run may begin. `left` is the time that the search still has.
    pub fn need_the_host(&self, left: Duration) -> bool {
        self.running.is_some() || self.due(left).is_some()
    }

    /// The second try to start now. No other run may be under way.
    pub fn begin(&mut self, left: Duration) -> Option<Job> {
        self.running = self.due(left);
        self.running.map(|place| self.waiting[place].job.clone())
    }

    /// Whether the run under way is a second try, and therefore alone on the host.
    pub fn is_second_try(&self) -> bool {
        self.running.is_some()
    }

    /// Queues an experiment whose failure counts only if it fails alone, too.
    pub fn confirm_alone(&mut self, mut job: Job) {
        // By then the finding may have moved on to another case, so this becomes an experiment of its own.
        if matches!(job.purpose, Purpose::Finding(_)) {
            job.purpose = Purpose::Explore { style: Style::Mix, kinds: BTreeSet::new() };
        }
        self.waiting.push(Doubt { job, hiding: Some(Reason::HostOverloaded.to_string()) });
    }

    /// Takes in the end of any run.
    pub fn record(&mut self, job: &Job, trial: &Trial, storm_load: &mut StormLoad) {
        let earlier = self.running.take().map(|place| self.waiting.remove(place));
        let Trial::Invalid(reason) = trial else { return };
        let has_second_try = match job.purpose {
            Purpose::Explore { .. } => earlier.is_none(),
            // It is known to fail at times, so a run that passes clears no other.
            Purpose::Reproduce => false,
            Purpose::Probe | Purpose::Finding(_) => return,
        };
        let is_storm = matches!(job.purpose, Purpose::Explore { style: Style::Storm, .. });
        // Only a try with a verdict clears the run before it.
        let hiding = trial.may_hide_failure().then(|| reason.to_string()).or_else(|| earlier?.hiding);
        let mut job = job.clone();
        let high_load = job.case.load.filter(|_| is_storm && trial.blames_load());
        if let Some(lower) = high_load.and_then(|load| storm_load.lower(load)) {
            job.case.load = Some(lower);
            self.waiting.push(Doubt { job, hiding });
        } else if has_second_try && (hiding.is_some() || trial.is_overloaded()) {
            self.waiting.push(Doubt { job, hiding });
        } else if let Some(reason) = hiding.or_else(|| trial.has_not_started().then(|| reason.to_string())) {
            *self.unresolved.entry(reason).or_default() += 1;
        }
    }

    /// By reason code, the experiments that may hide a failure, and that no second try has cleared.
    pub fn undecided(&self) -> BTreeMap<String, u32> {
        let mut counts = self.unresolved.clone();
        for reason in self.waiting.iter().filter_map(|doubt| doubt.hiding.clone()) {
            *counts.entry(reason).or_default() += 1;
        }
        counts
    }

    fn due(&self, left: Duration) -> Option<usize> {
        self.waiting.iter().position(|doubt| doubt.job.case.planned() <= left)
    }
}

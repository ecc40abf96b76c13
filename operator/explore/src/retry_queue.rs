//! Retries an Invalid run once, alone on the host, if it may hide a failure or if other testnets may have
//! disturbed it. A run in which a user's check failed on a busy host is retried in the same way.

use std::{collections::BTreeMap, time::Duration};

use netsplit_plan::experiment::Reason;
use serde::{Deserialize, Serialize};

use crate::{Job, Purpose, Style, Trial, history::Weight, storm_load::StormLoad};

/// The queue of experiments that wait for a second try.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct RetryQueue {
    /// Each retry stays here until it has ended, so that Ctrl-C loses none.
    waiting: Vec<Retry>,
    /// The number of experiments, by reason code, that did not start or may still hide a failure after a retry.
    unresolved: BTreeMap<String, u32>,
    /// The index in `waiting` of the retry that is running.
    #[serde(skip)]
    running: Option<usize>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Retry {
    job: Job,
    /// The reason code of the first run, if that run may hide a failure.
    hiding: Option<String>,
}

impl RetryQueue {
    /// Returns whether a retry is running or due, so that no other run may begin.
    /// `left` is the time that the search still has.
    pub fn needs_exclusive_run(&self, left: Duration) -> bool {
        self.running.is_some() || self.due(left).is_some()
    }

    /// Returns the retry to start now. The caller must ensure that no other run is in progress.
    pub fn begin(&mut self, left: Duration) -> Option<Job> {
        self.running = self.due(left);
        self.running.map(|place| self.waiting[place].job.clone())
    }

    /// Returns whether the current run is a retry, and therefore alone on the host.
    pub fn is_second_try(&self) -> bool {
        self.running.is_some()
    }

    /// Queues an experiment whose failure counts only if it also fails when it runs alone.
    pub fn confirm_alone(&mut self, mut job: Job) {
        // By the time of the retry, the finding may have moved on to another case, so this becomes a separate
        // experiment.
        if matches!(job.purpose, Purpose::Finding(_)) {
            job.purpose = Purpose::FOLLOW_UP;
        }
        self.waiting.push(Retry { job, hiding: Some(Reason::HostOverloaded.to_string()) });
    }

    /// Records the end of any run, and queues a retry if one is needed.
    pub fn record(&mut self, job: &Job, trial: &Trial, weight: Weight, storm_load: &mut StormLoad) {
        let earlier = self.running.take().map(|place| self.waiting.remove(place));
        let Trial::Invalid(reason) = trial else { return };
        let has_second_try = match job.purpose {
            Purpose::Explore { .. } => earlier.is_none(),
            // This experiment is known to fail intermittently, so a passing retry would not clear an earlier
            // run.
            Purpose::Reproduce => false,
            Purpose::Probe | Purpose::Finding(_) => return,
        };
        let is_storm = matches!(job.purpose, Purpose::Explore { style: Style::Storm, .. });
        let may_hide_failure = match weight {
            // `Silences` keeps a silent node undecided, whatever its second try shows.
            Weight::Unsuitable | Weight::Silent => false,
            Weight::Ordinary => trial.may_hide_failure(),
            Weight::Suspicious => true,
        };
        // Only a retry that passes or fails clears the run before it.
        let masking_reason = may_hide_failure.then(|| reason.to_string()).or_else(|| earlier?.hiding);
        let mut job = job.clone();
        let high_load = job.case.load.filter(|_| is_storm && trial.shows_too_much_load());
        let lower_load = high_load.and_then(|load| storm_load.lower(load));
        if let Some(lower) = lower_load {
            job.case.load = Some(lower);
            self.waiting.push(Retry { job, hiding: masking_reason });
        } else if has_second_try
            && (masking_reason.is_some() || trial.is_overloaded() || weight == Weight::Silent)
        {
            self.waiting.push(Retry { job, hiding: masking_reason });
        } else if let Some(reason) =
            masking_reason.or_else(|| trial.has_not_started().then(|| reason.to_string()))
        {
            *self.unresolved.entry(reason).or_default() += 1;
        }
    }

    /// Counts, by reason code, the experiments that may hide a failure and that no retry has cleared.
    pub fn undecided(&self) -> BTreeMap<String, u32> {
        let mut counts = self.unresolved.clone();
        for reason in self.waiting.iter().filter_map(|retry| retry.hiding.clone()) {
            *counts.entry(reason).or_default() += 1;
        }
        counts
    }

    fn due(&self, left: Duration) -> Option<usize> {
        self.waiting.iter().position(|retry| retry.job.case.planned() <= left)
    }
}

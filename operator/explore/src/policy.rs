//! Decides what becomes of an experiment whose run has no verdict that counts.
//!
//! | the run is | after a first try | after a second try |
//! |---|---|---|
//! | judged | done | done, and the first try is cleared |
//! | unsuitable or harmless | done | undecided, if the first try was doubtful |
//! | doubtful or late | a second try, alone on the host | undecided |
//! | silent | undecided, and a second try | undecided |
//! | not started | undecided | undecided |
//!
//! A search with an undecided experiment cannot pass.

use std::{collections::BTreeMap, time::Duration};

use netsplit_plan::experiment::Reason;
use serde::{Deserialize, Serialize};

use crate::{Job, Purpose, Trial};

/// How much a run counts against a pass.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standing {
    /// The run has passed or failed.
    Judged,
    /// The search has chosen an experiment that does not suit the chain, so the run does not count at all.
    Unsuitable,
    /// The run is Invalid, and nothing in it points to a failure.
    Harmless,
    /// The run may hide a failure, or other testnets may have disturbed it.
    Doubtful,
    /// The run is doubtful only because it could not judge the shorter limit for recovery. It has met the longer one.
    Late,
    /// A node went silent, but was not proven to hang. A deadlock usually depends on a race, so a second try may
    /// confirm it, but cannot clear it.
    Silent,
    /// The chain did not run even without a fault. A second try that starts would not explain that.
    NotStarted,
}

impl Standing {
    /// Returns the standing that follows from the verdict alone.
    pub fn of(trial: &Trial) -> Self {
        match trial {
            Trial::Passed | Trial::Failed(_) => Self::Judged,
            Trial::Invalid(reason) => Self::of_reason(reason),
        }
    }

    pub fn of_reason(reason: &Reason) -> Self {
        match reason {
            Reason::TestnetNotStarted
            | Reason::LateForGenesis
            | Reason::NodeExited
            | Reason::NodeNotReady
            | Reason::NoProgressInBaseline => Self::NotStarted,
            // A miss was excused, or the evidence for a pass is missing.
            Reason::HostOverloaded
            | Reason::HostOutOfMemory
            | Reason::LinkEmulationFailed
            | Reason::HealNotProven
            | Reason::ListenerLost
            | Reason::NodeDisturbed
            | Reason::NodeNotWatched
            | Reason::NodeAnsweredLate
            | Reason::ObserverBehind
            | Reason::LogNotWhole
            | Reason::StatesNotCompared
            | Reason::BlocksNotRead
            | Reason::AnswerUnusable
            | Reason::BlocksNotCompared
            | Reason::StatesNotReported
            | Reason::SeriesMissing
            | Reason::MisbehaviourNotJudged
            | Reason::QuorumUnknown
            | Reason::LossNotBounded => Self::Doubtful,
            _ => Self::Harmless,
        }
    }
}

/// The experiments that are not done.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Backlog {
    /// Each experiment stays here until its run has ended, so that Ctrl-C loses none.
    waiting: Vec<Open>,
    /// The number of experiments, by reason code, that no further run will decide.
    unresolved: BTreeMap<String, u32>,
}

#[derive(Debug, Serialize, Deserialize)]
struct Open {
    job: Job,
    /// The reason code of an earlier try that may hide a failure.
    hiding: Option<String>,
    /// A first try may run beside others, and even after the time is over. A second try does neither.
    #[serde(default)]
    is_first_try: bool,
    #[serde(skip)]
    is_running: bool,
}

impl Backlog {
    /// Adds experiments that have to run because an earlier one has left something open.
    pub fn extend(&mut self, jobs: impl IntoIterator<Item = Job>) {
        let open = |job| Open { job, hiding: None, is_first_try: true, is_running: false };
        self.waiting.extend(jobs.into_iter().map(open));
    }

    /// Adds a new experiment. Users are most likely to interrupt a run in which a node hangs.
    pub fn add_running(&mut self, job: Job) {
        self.waiting.push(Open {
            job: Job { life: None, ..job },
            hiding: None,
            is_first_try: true,
            is_running: true,
        });
    }

    pub fn add_unresolved(&mut self, reason: String, count: u32) {
        if count > 0 {
            *self.unresolved.entry(reason).or_default() += count;
        }
    }

    /// Returns whether the current run is a second try, and therefore alone on the host.
    pub fn is_second_try(&self) -> bool {
        self.waiting.iter().any(|open| open.is_running && !open.is_first_try)
    }

    /// Returns whether no other run may begin. `left` is the time that the search still has.
    pub fn needs_exclusive_run(&self, left: Duration) -> bool {
        self.is_second_try() || self.due_second_try(left).is_some()
    }

    /// Returns the experiment to start now.
    pub fn begin(&mut self, left: Duration) -> Option<Job> {
        let first_try = || self.waiting.iter().rposition(|open| open.is_first_try && !open.is_running);
        let place = self.due_second_try(left).or_else(first_try)?;
        self.waiting[place].is_running = true;
        Some(self.waiting[place].job.clone())
    }

    fn due_second_try(&self, left: Duration) -> Option<usize> {
        self.waiting.iter().position(|open| !open.is_first_try && open.job.case.planned() <= left)
    }

    /// Records the end of a run. `lower_load` is set if this was a storm that may work with less load, in which case
    /// it gets another try.
    pub fn record(&mut self, job: &Job, trial: &Trial, standing: Standing, lower_load: Option<u32>) {
        let is_own =
            |open: &mut Open| open.is_running && open.job.case == job.case && open.job.purpose == job.purpose;
        let earlier = self.waiting.extract_if(.., is_own).next();
        let Trial::Invalid(reason) = trial else { return };
        let is_second_try = earlier.as_ref().is_some_and(|open| !open.is_first_try);
        let may_try_again = match job.purpose {
            Purpose::Explore { .. } => !is_second_try,
            // This experiment is known to fail intermittently, so a pass would not clear an earlier run.
            Purpose::Reproduce => false,
            Purpose::Probe | Purpose::Finding(_) => return,
        };
        let (own, earlier) = (Some(reason.to_string()), earlier.and_then(|open| open.hiding));
        let (wants_another_try, hiding, unresolved) = match standing {
            Standing::Judged | Standing::Unsuitable | Standing::Harmless => (false, None, earlier),
            Standing::Doubtful | Standing::Late if may_try_again || lower_load.is_some() => (true, own, None),
            Standing::Doubtful | Standing::Late => (false, None, own),
            Standing::Silent if may_try_again => (true, None, own),
            // Without `earlier`, the first try was silent too, and has been counted.
            Standing::Silent if is_second_try => (false, None, earlier.and(own)),
            Standing::Silent | Standing::NotStarted => (false, None, earlier.or(own)),
        };
        if wants_another_try {
            let mut job = Job::new(job.case.clone(), job.purpose.clone());
            job.case.load = lower_load.or(job.case.load);
            self.waiting.push(Open { job, hiding, is_first_try: false, is_running: false });
        }
        if let Some(reason) = unresolved {
            self.add_unresolved(reason, 1);
        }
    }

    /// Counts, by reason code, the experiments that may hide a failure and that no second try has cleared.
    pub fn undecided(&self) -> BTreeMap<String, u32> {
        let mut counts = self.unresolved.clone();
        for reason in self.waiting.iter().filter_map(|open| open.hiding.clone()) {
            *counts.entry(reason).or_default() += 1;
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use super::{Standing::*, *};
    use crate::{
        Case,
        testing::{FOUR, documents},
    };

    #[test]
    fn each_sequence_of_tries_ends_as_the_table_says() {
        let cases: [(&[Standing], bool); 11] = [
            (&[Judged], false),
            (&[Harmless], false),
            (&[Unsuitable], false),
            (&[NotStarted], true),
            (&[Doubtful, Judged], false),
            (&[Doubtful, Harmless], true),
            (&[Doubtful, Doubtful], true),
            (&[Doubtful, Silent], true),
            (&[Late, Judged], false),
            (&[Late, Late], true),
            (&[Silent, Judged], true),
        ];
        let case = Case::of(documents("", FOUR, "{at: 5s, for: 2s, kill: [n-0]}").1);
        for (tries, is_undecided) in cases {
            let mut backlog = Backlog::default();
            backlog.extend([Job::new(case.clone(), Purpose::FOLLOW_UP)]);
            for (n, standing) in tries.iter().enumerate() {
                backlog = serde_json::from_value(serde_json::to_value(&backlog).unwrap()).unwrap();
                let job = backlog.begin(Duration::MAX).unwrap();
                assert_eq!(backlog.is_second_try(), n > 0, "{tries:?}");
                let trial =
                    if *standing == Judged { Trial::Passed } else { Trial::Invalid(Reason::Unspecified) };
                backlog.record(&job, &trial, *standing, None);
            }
            assert!(backlog.begin(Duration::MAX).is_none(), "{tries:?}");
            assert_eq!(!backlog.undecided().is_empty(), is_undecided, "{tries:?}");
        }
    }
}

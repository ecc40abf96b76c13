//! The experiments that have to run even if the time is over, because an earlier run may have hidden a failure.

use serde::{Deserialize, Serialize};

use crate::{Case, Job};

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct FollowUps {
    /// Each experiment stays here until its run has ended, so that Ctrl-C loses none.
    jobs: Vec<Job>,
    #[serde(skip)]
    running: Vec<Case>,
}

impl FollowUps {
    pub fn extend(&mut self, jobs: impl IntoIterator<Item = Job>) {
        self.jobs.extend(jobs);
    }

    /// Keeps a new experiment while it runs. Users are most likely to interrupt a run in which a node hangs.
    pub fn repeat_if_interrupted(&mut self, job: &Job) {
        self.jobs.push(job.clone());
        self.running.push(job.case.clone());
    }

    /// Returns the experiment to start now.
    pub fn begin(&mut self) -> Option<Job> {
        let job = self.jobs.iter().rfind(|job| !self.running.contains(&job.case))?;
        self.running.push(job.case.clone());
        Some(job.clone())
    }

    /// Records the end of any run.
    pub fn end(&mut self, case: &Case) {
        self.jobs.retain(|job| job.case != *case);
        self.running.retain(|running| running != case);
    }
}

//! Learns from the runs of a search how fast the chain is.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use netsplit_plan::experiment::{MeasuredPace, Recovery};
use serde::{Deserialize, Serialize};

/// The number of recent values from which a median is taken.
const SAMPLES: usize = 15;

/// The speed of a chain. Each value is `None` until a run has measured it.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pace {
    block_interval: Samples,
    finality: Samples,
    comeback: Samples,
    quickest_answer: Option<Duration>,
    quickest_setup: Option<Duration>,
    quickest_first_start: Option<Duration>,
    /// The shortest time from a restart to a new block for each process. The empty name stands for a whole node.
    #[serde(default)]
    quickest_comebacks: BTreeMap<String, Duration>,
}

impl Pace {
    /// Returns the usual time between two blocks without a fault.
    pub fn block_interval(&self) -> Option<Duration> {
        self.block_interval.median()
    }

    /// Returns the usual time to finality without a fault.
    pub fn finality(&self) -> Option<Duration> {
        self.finality.median()
    }

    /// Returns the usual time from a node's restart to its first new block. A bug can make this time long, so
    /// time limits depend only on the quickest restart.
    pub fn comeback(&self) -> Option<Duration> {
        self.comeback.median()
    }

    /// Returns the time that a node needs until it answers. This is the quickest restart so far, and at most the
    /// first start of a testnet, so slow restarts cannot keep raising a limit that depends on it.
    pub fn start(&self) -> Option<Duration> {
        Some(self.quickest_answer?.min(self.quickest_first_start?))
    }

    /// Returns the time that a node always needs until it has a block, even in a new testnet. This is more than
    /// [`Self::start`] if its API, or a sidecar that serves it, answers early.
    pub(crate) fn least_comeback(&self) -> Option<Duration> {
        Some(self.quickest_first_start?.min(*self.quickest_comebacks.values().max()?))
    }

    /// Returns the time that a new testnet needs until its first block, as long as no restart has been measured.
    pub(crate) fn unmeasured_start(&self) -> Option<Duration> {
        self.quickest_first_start.filter(|_| self.quickest_answer.is_none())
    }

    /// Returns the shortest time in which a testnet was started and removed.
    pub(crate) fn setup(&self) -> Option<Duration> {
        self.quickest_setup
    }

    pub(crate) fn add_setup(&mut self, time: Duration, first_start: Duration) {
        self.quickest_first_start = self.quickest_first_start.into_iter().chain([first_start]).min();
        self.quickest_setup = self.quickest_setup.into_iter().chain([time]).min();
    }

    pub(crate) fn add_blocks(&mut self, measured: MeasuredPace) {
        self.block_interval.add(measured.block_interval_ms);
        self.finality.add(measured.finality_ms);
    }

    /// Records the restart of one process, or else of whole nodes.
    pub(crate) fn add_restart(&mut self, process: Option<&str>, recovery: Recovery) {
        // Another process may have answered all along.
        let answer = recovery.answer_ms.filter(|_| process.is_none()).map(Duration::from_millis);
        self.quickest_answer = self.quickest_answer.into_iter().chain(answer).min();
        let Some(progress_ms) = recovery.progress_ms else { return };
        let took = Duration::from_millis(progress_ms);
        let quickest = self.quickest_comebacks.entry(process.unwrap_or_default().to_owned()).or_insert(took);
        *quickest = took.min(*quickest);
        // A sidecar that the node hardly needs says nothing about the node's pace.
        if process.is_none() || self.quickest_comebacks.values().all(|other| *other <= took) {
            self.comeback.add(progress_ms);
        }
    }
}

/// The most recent values of a time, in milliseconds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
struct Samples(VecDeque<u64>);

impl Samples {
    fn add(&mut self, time_ms: u64) {
        self.0.push_front(time_ms);
        self.0.truncate(SAMPLES);
    }

    fn median(&self) -> Option<Duration> {
        let mut sorted = Vec::from(self.0.clone());
        sorted.sort_unstable();
        sorted.get(sorted.len().saturating_sub(1) / 2).copied().map(Duration::from_millis)
    }
}

//! Learns from the runs of a search how fast the chain is.

use std::{collections::VecDeque, time::Duration};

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

    /// Returns the usual time from a node's restart to its first new block. A bug can make this time long, so no
    /// time limit may depend on it.
    pub fn comeback(&self) -> Option<Duration> {
        self.comeback.median()
    }

    /// Returns the time that a node needs until it answers. This is the quickest restart so far, and at most the
    /// time for a fresh testnet, so slow restarts cannot keep raising a limit that depends on it.
    pub fn start(&self) -> Option<Duration> {
        Some(self.quickest_answer?.min(self.quickest_setup?))
    }

    /// Returns the shortest time in which a testnet was started and removed.
    pub(crate) fn setup(&self) -> Option<Duration> {
        self.quickest_setup
    }

    pub(crate) fn add_setup(&mut self, time: Duration) {
        self.quickest_setup = self.quickest_setup.into_iter().chain([time]).min();
    }

    pub(crate) fn add_blocks(&mut self, measured: MeasuredPace) {
        self.block_interval.add(measured.block_interval_ms);
        self.finality.add(measured.finality_ms);
    }

    pub(crate) fn add_restart(&mut self, recovery: Recovery) {
        let answer = recovery.answer_ms.map(Duration::from_millis);
        self.quickest_answer = self.quickest_answer.into_iter().chain(answer).min();
        if let Some(progress_ms) = recovery.progress_ms {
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

//! The time for which a node has stayed at one height. Every rule about a node that stands still reads this.

use serde::{Deserialize, Serialize};

use crate::experiment::{CpuWait, span::Span};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Standstill {
    pub height: u64,
    pub since_ms: u64,
    pub answered_at_ms: Option<u64>,
    /// The part of the time in which the node's wait for a processor was measured, and that wait.
    pub cpu_wait: CpuWait,
    /// When that part last grew.
    pub measured_at_ms: Option<u64>,
}

impl Standstill {
    /// Continues the standstill from `before`, or begins one if the node has moved.
    pub fn next(before: Option<Self>, height: u64, now_ms: u64, answered_at_ms: Option<u64>) -> Self {
        let new = Self {
            height,
            since_ms: now_ms,
            answered_at_ms,
            cpu_wait: CpuWait::default(),
            measured_at_ms: None,
        };
        let same = before.filter(|before| before.height == height);
        same.map_or(new, |same| Self { answered_at_ms: answered_at_ms.or(same.answered_at_ms), ..same })
    }

    pub fn with_wait(mut self, now_ms: u64, wait: CpuWait) -> Self {
        if wait.measured_ms > 0 {
            self.cpu_wait += wait;
            self.measured_at_ms = Some(now_ms);
        }
        self
    }

    /// Returns the time for which the node's answers prove that it has not moved.
    pub fn answered(self) -> Span {
        Span::new(self.since_ms, self.answered_at_ms.unwrap_or(0).max(self.since_ms))
    }
}

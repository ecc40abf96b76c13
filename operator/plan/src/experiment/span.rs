//! Periods of time within a run.

use serde::{Deserialize, Serialize};

/// A period of time that includes both of its ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub from_ms: u64,
    pub to_ms: u64,
}

impl Span {
    pub fn new(from_ms: u64, to_ms: u64) -> Self {
        Self { from_ms, to_ms }
    }

    pub fn at(at_ms: u64) -> Self {
        Self::new(at_ms, at_ms)
    }

    pub fn lasts_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.from_ms <= other.to_ms && other.from_ms <= self.to_ms
    }
}

//! Periods of time within a run.

use serde::{Deserialize, Serialize};

/// A period of time that includes both of its ends.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub from_ms: u64,
    pub to_ms: u64,
}

/// The pause from one final block to the next. The times of these blocks may be known only within bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pause {
    /// The longest span that the pause can have covered.
    pub most: Span,
    pub least_ms: u64,
    /// How much earlier than `most` the pause may have begun, because the block before it may have been read
    /// late.
    pub lag_ms: u64,
}

impl Span {
    pub fn new(from_ms: u64, to_ms: u64) -> Self {
        Self { from_ms, to_ms }
    }

    pub fn lasts_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from_ms)
    }

    pub fn overlaps(self, other: Self) -> bool {
        self.from_ms <= other.to_ms && other.from_ms <= self.to_ms
    }
}

//! A stretch of a run's time.

use serde::{Deserialize, Serialize};

/// Both ends belong to it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Span {
    pub from_ms: u64,
    pub to_ms: u64,
}

/// From one final block to the next, whose times may be known only within bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pause {
    /// The longest that it can have been.
    pub most: Span,
    pub least_ms: u64,
    /// It may have begun so much earlier still, because the block before it may have been read late.
    #[serde(default, skip_serializing_if = "super::is_default")]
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

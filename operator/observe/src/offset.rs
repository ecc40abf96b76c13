//! Estimates the offset between a node's clock and the observer's.

/// The allowance for rounding, because both sides use whole milliseconds.
const ROUNDING_MS: i64 = 1;

/// The lower and upper bound on how far a node's clock is ahead. Each answer narrows the bounds, because the
/// node read its clock between the request and the answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Offset {
    least_ms: i64,
    most_ms: i64,
}

impl Offset {
    /// Returns the bounds that follow from one answer.
    pub fn of(requested_at_ms: u64, reported_ms: u64, answered_at_ms: u64) -> Self {
        let lead = |at_ms: u64| reported_ms.cast_signed().saturating_sub(at_ms.cast_signed());
        Self {
            least_ms: lead(answered_at_ms).saturating_sub(ROUNDING_MS),
            most_ms: lead(requested_at_ms).saturating_add(ROUNDING_MS),
        }
    }

    /// Intersects these bounds with those of a newer answer. If they do not overlap, the clock was set or has
    /// drifted, and the newer bounds replace the old ones.
    pub fn and(self, newer: Self) -> Self {
        let both =
            Self { least_ms: self.least_ms.max(newer.least_ms), most_ms: self.most_ms.min(newer.most_ms) };
        if both.least_ms <= both.most_ms { both } else { newer }
    }

    /// Converts a time of the node to the observer's clock. It applies the smallest correction within the
    /// bounds, so the times of a correct clock stay unchanged.
    pub fn correct(self, reported_ms: u64) -> u64 {
        reported_ms.saturating_add_signed(-self.most_ms.min(0).max(self.least_ms).max(-i64::MAX))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_is_moved_by_what_all_answers_show() {
        assert_eq!(Offset::of(10_000, 10_020, 10_050).correct(9_000), 9_000, "the clock may be right");
        let slow = Offset::of(10_000, 8_900, 10_400);
        assert_eq!(slow.correct(9_000), 10_099);
        let behind = slow.and(Offset::of(11_000, 9_501, 11_002));
        assert_eq!(behind.correct(9_000), 10_498);
        assert_eq!(behind.and(slow), behind, "a slow answer adds nothing");
        assert_eq!(behind.and(Offset::of(12_000, 15_001, 12_002)).correct(15_000), 12_002, "it was set");
    }
}

//! The times in which no operator drove the run.

use serde::{Deserialize, Serialize};

use crate::experiment::span::Span;

/// The maximum number of gaps. Any further gap is merged into the last one, which errs towards Invalid.
const MAX_GAPS: usize = 256;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Gaps(Vec<Span>);

impl Gaps {
    pub fn add(&mut self, gap: Span) {
        match self.0.get_mut(MAX_GAPS - 1) {
            Some(last) => last.to_ms = gap.to_ms,
            None => self.0.push(gap),
        }
    }

    /// Returns the longest gap that overlaps `during`.
    pub fn of_run(&self, during: Span) -> Option<Span> {
        self.0.iter().copied().filter(|gap| gap.overlaps(during)).max_by_key(|gap| gap.lasts_ms())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gaps_beyond_the_limit_still_count() {
        let mut gaps = Gaps::default();
        for n in 0..2 * MAX_GAPS as u64 {
            gaps.add(Span::new(10 * n, 10 * n + 1));
        }
        assert_eq!(gaps.0.len(), MAX_GAPS);
        assert_eq!([15, 5_000].map(|at_ms| gaps.of_run(Span::at(at_ms)).is_some()), [false, true]);
    }
}

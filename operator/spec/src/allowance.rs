//! Limits the work that checking one file may cause. Each list in a file has its own limit, but their product
//! (documents times faults times selectors times nodes) would still be too large.

use std::cell::Cell;
use std::rc::Rc;

use crate::suggest;

/// The number of steps allowed for one file. A step is roughly the cost of looking at one node once.
const STEPS: usize = 20_000_000;
/// The number of names that may be compared with misspelled ones in one file.
const COMPARISONS: usize = 40_000;

/// The message for a file that exceeds its allowance.
pub(crate) const EXCEEDED: &str = "the selectors, topologies and tables up to here are too many to check: \
                                   split the file, or name fewer nodes";

/// The remaining work budget of a file. All clones share the same budget.
#[derive(Clone)]
pub(crate) struct Allowance(Rc<Left>);

struct Left {
    /// The remaining steps, or `None` once the budget has been exceeded.
    steps: Cell<Option<usize>>,
    comparisons: Cell<usize>,
}

impl Allowance {
    pub fn of_a_file() -> Self {
        Self::of(STEPS)
    }

    /// Returns an allowance without a limit on steps, for input that has already been checked.
    pub fn unlimited() -> Self {
        Self::of(usize::MAX)
    }

    fn of(steps: usize) -> Self {
        Self(Rc::new(Left { steps: Cell::new(Some(steps)), comparisons: Cell::new(COMPARISONS) }))
    }

    /// Subtracts `steps` from the budget, or fails if too few are left. After one failure, all later calls
    /// fail.
    pub fn spend(&self, steps: usize) -> Result<(), String> {
        let left = self.0.steps.get().and_then(|left| left.checked_sub(steps));
        self.0.steps.set(left);
        left.map(drop).ok_or_else(|| EXCEEDED.to_owned())
    }

    /// Works like [`suggest::nearest`], but stops making suggestions once a file has had very many errors.
    pub fn nearest<'a>(&self, word: &str, candidates: &[&'a str]) -> Option<&'a str> {
        let left = self.0.comparisons.get().checked_sub(candidates.len())?;
        self.0.comparisons.set(left);
        suggest::nearest(word, candidates.iter().copied())
    }

    /// Works like [`suggest::unknown`], with the same limit on suggestions as [`Self::nearest`].
    pub fn unknown(&self, what: &str, word: &str, candidates: &[&str]) -> String {
        suggest::unknown_near(what, word, self.nearest(word, candidates), candidates)
    }
}

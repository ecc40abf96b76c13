//! Bounds the work that one file causes. Each list of a file has a limit, but their products do not: documents
//! times faults times selectors times nodes.

use std::cell::Cell;
use std::rc::Rc;

use crate::suggest;

/// The steps of one file. A step is about what it takes to look at one node once.
const STEPS: usize = 20_000_000;
/// The names that are compared with misspelled ones.
const COMPARISONS: usize = 40_000;

/// The problem of a file that needs more.
pub(crate) const EXCEEDED: &str = "the selectors, topologies and tables up to here are too many to check: \
                                   split the file, or name fewer nodes";

/// What is left. Clones share it.
#[derive(Clone)]
pub(crate) struct Allowance(Rc<Left>);

struct Left {
    /// `None` once more was asked for.
    steps: Cell<Option<usize>>,
    comparisons: Cell<usize>,
}

impl Allowance {
    pub fn of_a_file() -> Self {
        Self::of(STEPS)
    }

    /// For what has been checked before.
    pub fn unlimited() -> Self {
        Self::of(usize::MAX)
    }

    fn of(steps: usize) -> Self {
        Self(Rc::new(Left { steps: Cell::new(Some(steps)), comparisons: Cell::new(COMPARISONS) }))
    }

    /// After one refusal, all later calls are refused.
    pub fn spend(&self, steps: usize) -> Result<(), String> {
        let left = self.0.steps.get().and_then(|left| left.checked_sub(steps));
        self.0.steps.set(left);
        left.map(drop).ok_or_else(|| EXCEEDED.to_owned())
    }

    /// As [`suggest::nearest`], but a file with very many mistakes gets no suggestions for the later ones.
    pub fn nearest<'a>(&self, word: &str, candidates: &[&'a str]) -> Option<&'a str> {
        let left = self.0.comparisons.get().checked_sub(candidates.len())?;
        self.0.comparisons.set(left);
        suggest::nearest(word, candidates.iter().copied())
    }

    /// As [`suggest::unknown`], within the same bound.
    pub fn unknown(&self, what: &str, word: &str, candidates: &[&str]) -> String {
        suggest::unknown_near(what, word, self.nearest(word, candidates), candidates)
    }
}

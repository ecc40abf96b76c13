//! Counts the runs of a search.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::Trial;

/// The number of runs by verdict, excluding those for repeats and shrinking.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Counts {
    pub passed: u32,
    pub failed: u32,
    /// The number of Invalid runs, by reason code.
    pub invalid: BTreeMap<String, u32>,
    /// The number of Invalid runs whose experiment did not suit the chain. They do not count against a pass.
    #[serde(default)]
    pub unsuitable: u32,
    /// The number of failed runs that a known finding has cut short. They do not count towards a pass.
    #[serde(default)]
    pub known: u32,
}

impl Counts {
    pub fn invalid(&self) -> u32 {
        self.invalid.values().sum()
    }

    pub fn runs(&self) -> u32 {
        self.passed + self.failed + self.invalid()
    }

    pub(super) fn judged(&self) -> u32 {
        self.passed + self.failed - self.known
    }

    pub(super) fn unexcused(&self) -> u32 {
        self.invalid().saturating_sub(self.unsuitable)
    }

    pub(super) fn count(&mut self, trial: &Trial) {
        match trial {
            Trial::Passed => self.passed += 1,
            Trial::Failed(_) => self.failed += 1,
            Trial::Invalid(reason) => *self.invalid.entry(reason.to_string()).or_default() += 1,
        }
    }
}

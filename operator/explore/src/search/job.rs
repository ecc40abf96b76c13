//! The runs that a search hands out.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Case, Kind, Style};

/// One run that a search asks its caller to perform.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub case: Case,
    pub purpose: Purpose,
    /// If this is set, the caller keeps the testnet after the run. If the next job has the same number, it runs on that
    /// testnet. Otherwise the caller removes the testnet first.
    #[serde(skip)]
    pub life: Option<u32>,
}

impl Job {
    /// Returns a job that has a testnet of its own.
    pub(crate) fn new(case: Case, purpose: Purpose) -> Self {
        Self { case, purpose, life: None }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Purpose {
    /// A generated experiment.
    Explore { style: Style, kinds: BTreeSet<Kind> },
    /// A run of the experiment that is to be shrunk. It is repeated until it fails.
    Reproduce,
    /// A run that measures whether the chain can sustain a load.
    Probe,
    /// A repeat of the finding with this number, or a smaller case of it.
    Finding(u32),
}

impl Purpose {
    /// A further run that settles what an earlier one has left open. That run has already counted its kinds.
    pub const FOLLOW_UP: Self = Self::Explore { style: Style::Mix, kinds: BTreeSet::new() };

    pub(crate) fn is_of_points(&self) -> bool {
        matches!(self, Self::Explore { style, .. } if style.is_of_points())
    }
}

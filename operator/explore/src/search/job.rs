//! The runs that a search hands out.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{Case, Kind, Style};

/// One run that a search asks its caller to perform.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Job {
    pub case: Case,
    pub purpose: Purpose,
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
}

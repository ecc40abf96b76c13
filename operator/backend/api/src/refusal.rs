//! The error for a machine that cannot run a testnet.

use serde::{Deserialize, Serialize};

/// A requirement that the machine, the container or the user does not meet. It is found before anything is
/// started.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{missing}: {fix}")]
pub struct Refusal {
    /// A description of what is missing, or of the setting that forbids it.
    pub missing: String,
    /// The commands or settings that fix the problem.
    pub fix: String,
}

impl Refusal {
    pub fn new(missing: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { missing: missing.into(), fix: fix.into() }
    }
}

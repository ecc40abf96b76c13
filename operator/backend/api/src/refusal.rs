//! The error for a machine that cannot run a testnet.

use serde::{Deserialize, Serialize};

/// Something that the machine, the container or the user lacks, found before anything was started.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Serialize, Deserialize)]
#[error("{missing}: {fix}")]
pub struct Refusal {
    /// What is missing, or which setting forbids it.
    pub missing: String,
    /// The commands and settings that allow it.
    pub fix: String,
}

impl Refusal {
    pub fn new(missing: impl Into<String>, fix: impl Into<String>) -> Self {
        Self { missing: missing.into(), fix: fix.into() }
    }
}

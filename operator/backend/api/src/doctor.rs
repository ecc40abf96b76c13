//! The results of `netsplit doctor`, on any backend.

use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum CheckStatus {
    Ok,
    /// The feature works, with a limitation that the detail describes.
    Warn,
    /// A testnet cannot run.
    Fail,
}

/// The result of one check.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Check {
    pub name: String,
    pub status: CheckStatus,
    /// A description of what the check found.
    pub detail: String,
    /// The way to fix the problem. It is empty if the check passed.
    pub fix: String,
}

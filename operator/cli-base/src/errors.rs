//! The errors that commands in several crates return.

use std::path::Path;

use netsplit_host::Usage;

/// The error for a chain that was tested and failed. It results in exit code 1.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct ChainFailed(pub String);

/// Returns the error for a file that already exists and would be overwritten.
pub fn already_exists(path: &Path) -> Usage {
    Usage(format!("{} already exists: use --force to overwrite it", path.display()))
}

//! The error with which a launcher exits.

use serde::{Deserialize, Serialize};

/// The reason why a launcher could not run its node.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LaunchError {
    /// The message for the user.
    pub message: String,
    /// The launcher's exit code in a pod.
    pub code: u8,
}

impl LaunchError {
    /// The exit code for a patch that does not fit its file, and would fail again at every start.
    pub const WRONG_PATCH: u8 = 125;
    /// The exit code of a shell for a program that cannot be started.
    pub const NOT_STARTED: u8 = 126;
    /// The exit code of a shell for a program that does not exist.
    pub const NOT_FOUND: u8 = 127;
}

impl From<String> for LaunchError {
    fn from(message: String) -> Self {
        Self { message, code: Self::NOT_STARTED }
    }
}

impl From<&str> for LaunchError {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

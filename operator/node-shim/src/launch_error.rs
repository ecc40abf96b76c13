//! The error with which a launcher exits.

/// The reason why a launcher could not run its node.
#[derive(Debug, PartialEq, Eq)]
pub struct LaunchError {
    /// The message for the user.
    pub message: String,
    /// Whether a program does not exist, which has an exit code of its own in a pod.
    pub is_program_missing: bool,
}

impl From<String> for LaunchError {
    fn from(message: String) -> Self {
        Self { message, is_program_missing: false }
    }
}

impl From<&str> for LaunchError {
    fn from(message: &str) -> Self {
        message.to_owned().into()
    }
}

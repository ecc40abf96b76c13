//! A user's machine, as the command line, the supervisor and the report share it: the folders and locks of its
//! testnets, and mistakes that the user can mend.
//!
//! This crate depends on no other crate of the workspace, so it also has [`error_chain`], which the link agent,
//! the backends and the chain clients share.

pub mod disk;
pub mod lock;
pub mod paths;
pub mod shell;

/// What a person can put right before anything was started: the command line, a file, a folder, a program.
/// Exit code 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

/// Formats an error and its causes, outermost first and separated by `: `.
pub fn error_chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut source = error.source();
    while let Some(cause) = source {
        text.push_str(": ");
        text.push_str(&cause.to_string());
        source = cause.source();
    }
    text
}

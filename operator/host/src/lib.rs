//! Access to the user's machine, shared by the command line, the supervisor and the report: the folders and
//! locks of testnets, and errors that the user can fix.
//!
//! This crate depends on no other crate of the workspace, so it is also the home of [`error_chain`], which
//! the link agent, the backends and the chain clients share.

pub mod disk;
pub mod lock;
pub mod paths;
pub mod shell;

/// An error that the user can fix, and that is found before anything has started: a wrong command line, file,
/// folder or program. The command exits with code 2.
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

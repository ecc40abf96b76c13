//! A user's machine, as the command line, the supervisor and the report share it: the folders and locks of its
//! testnets, and mistakes that the user can mend.

pub mod disk;
pub mod lock;
pub mod paths;
pub mod shell;

/// What a person can put right before anything was started: the command line, a file, a folder, a program.
/// Exit code 2.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Usage(pub String);

//! The version and the commit that a program was built from.

/// The text that `--version` prints after a program's name, such as `0.1.0 (commit 8a47f1d03c2e)`.
///
/// A development build prints `0.1.0 (development build)`. If it included the commit, each new commit would
/// recompile all programs.
pub const TEXT: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("NETSPLIT_ORIGIN"), ")");

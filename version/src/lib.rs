//! The version and the commit that a program was built from.

/// What `--version` prints after a program's name: `0.1.0 (commit 8a47f1d03c2e)`.
///
/// A development build says `0.1.0 (development build)`: with the commit in it, each new commit would compile all
/// programs again.
pub const TEXT: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("NETSPLIT_ORIGIN"), ")");

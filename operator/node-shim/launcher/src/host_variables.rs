//! The variables of the host that a node's programs get on one machine.
//!
//! The shell of a CI job has tokens, which a node may write to its log and so to a report. A variable such as
//! `RUST_LOG` would also change the node in a way that its file does not show.

use std::{env, ffi::OsString};

/// What a program needs to start. docs/reference/one-machine.md has the same list.
const NAMES: [&str; 11] = [
    "HOME",
    "JAVA_HOME",
    "LANG",
    "LC_ALL",
    "LD_LIBRARY_PATH",
    "LOGNAME",
    "PATH",
    "TERM",
    "TMPDIR",
    "TZ",
    "USER",
];

/// Returns the variables of this process that a node gets.
pub fn inherited() -> impl Iterator<Item = (&'static str, OsString)> {
    NAMES.into_iter().filter_map(|name| Some((name, env::var_os(name)?)))
}

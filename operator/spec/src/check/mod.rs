//! Checks what was read against the rules. Missing parts are skipped, since the reader has reported them.

mod consensus;
mod crash_point;
mod custom_expectations;
pub(crate) mod declaration;
pub(crate) mod experiment;
pub(crate) mod fault;
mod implementations;
pub(crate) mod links;
mod node_table;
mod overlay;
mod parameters;
mod peers;
mod pods;
pub(crate) mod ports;
pub(crate) mod regions;
mod repeats;
mod roles;
mod runtime;
mod secrets;
mod selector;
mod shell;
mod sidecars;
mod software;
mod standing;
pub(crate) mod testnet;
mod trigger;

pub(crate) use node_table::NodeTable;
pub use runtime::{Runtime, fits};
pub(crate) use selector::NodeSelector;
pub use selector::select;
pub use shell::{CommandError, split_command};
pub use standing::Standing;
pub use testnet::MAX_VALIDATORS;
pub(crate) use testnet::region_name;

use crate::report::Report;
use crate::units::clip;

/// The maximum length of a name that a user chooses. It leaves room for the ordinals and prefixes that
/// netsplit adds.
pub(crate) const MAX_NAME: usize = 40;

/// Checks that `name` is a DNS label, as host names, file names and object names require. Returns whether it
/// is.
pub(crate) fn label(report: &mut Report, path: &str, name: &str) -> bool {
    let allowed = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
    let shown = clip(name);
    let problem = if name.is_empty() {
        "is empty: a name has 1 to 40 characters".to_owned()
    } else if name.len() > MAX_NAME {
        format!("`{shown}` has {} characters: at most {MAX_NAME} are allowed", name.chars().count())
    } else if let Some(bad) = name.chars().find(|c| !allowed(*c)) {
        format!("`{shown}` contains `{}`: only a-z, 0-9 and `-` are allowed", bad.escape_debug())
    } else if name.starts_with('-') || name.ends_with('-') {
        format!("`{shown}` must begin and end with a letter or a digit")
    } else {
        return true;
    };
    report.problem(path, problem);
    false
}

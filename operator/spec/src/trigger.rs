//! The log line that can start a fault instead of a time.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::checks::bounded_source;
use crate::form::{Written, selectors};
use crate::units;

/// The log line that starts a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct LogTrigger {
    /// A regular expression. The fault starts at the first matching line after the baseline, and after `at`.
    #[field(need = "seen: taking a snapshot", form = bounded_source())]
    pub seen: String,
    /// The nodes or groups whose logs count. The default is all nodes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = selectors())]
    pub of: Option<Vec<String>>,
    /// How long the run waits for the line, from 1s to 24h. The default is 1m.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub within: Option<Duration>,
}

impl LogTrigger {
    pub const DEFAULT_WITHIN: Duration = Duration::from_mins(1);
}

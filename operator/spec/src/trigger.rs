//! The events that can start a fault instead of a time: a line in a log, the halt of a chain, and the return
//! of nodes from another fault.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::checks::bounded_source;
use crate::form::{Written, at_least, selectors};
use crate::units;

/// A stage in the return of nodes from a fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Milestone {
    /// Each node has answered a request that was sent after the heal.
    Answer,
    /// Each node has a block, final or not, that was made after the heal.
    Progress,
}

impl Milestone {
    pub(crate) const ALL: [Self; 2] = [Self::Answer, Self::Progress];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::Answer => "answer",
            Self::Progress => "progress",
        }
    }
}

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

/// The halt at which each node of an `upgrade` gets its new version.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Halt {
    /// The first height that only the new version may finalize.
    #[field(need = "height: 100", form = at_least(2))]
    pub height: u64,
    /// A regular expression for the line that a node logs when it halts.
    #[field(need = "log: UPGRADE .* NEEDED", form = bounded_source())]
    pub log: String,
    /// A regular expression for the line that the new version logs when it executes the block at `height`.
    /// If the old version exits at its halt, the run cannot pass without this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = bounded_source())]
    pub resume_log: Option<String>,
}

impl Halt {
    /// Returns whether the pattern contains the height as a word, so that a matching line shows where the
    /// node has halted. One of several alternatives would not show that.
    pub(crate) fn names_height(&self) -> bool {
        let is_separator = |one: char| one.is_whitespace() || ":=#\"$\\".contains(one);
        !self.log.contains('|') && self.log.split(is_separator).any(|word| word.parse() == Ok(self.height))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_names_the_height_only_if_every_match_has_it() {
        let names = |log: &str| Halt { height: 40, log: log.to_owned(), resume_log: None }.names_height();
        assert_eq!(["at height: 40:", "height=40$", r"block #40\b"].map(names), [true; 3]);
        assert_eq!(["UPGRADE v40", "at 400", "hash .{40}", "panic|at 40"].map(names), [false; 4]);
    }
}

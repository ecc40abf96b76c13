//! `script`: the user's program ends with code 0 before its deadline.

use netsplit_spec::checks::ValidScript;
use serde::{Deserialize, Serialize};

use super::{Finding, Step};
use crate::experiment::{Checked, Reason, ScriptEnd, log::seconds, span::Span};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Script {
    /// On the run's clock; without it, in the closing.
    pub at_ms: Option<u64>,
    within_ms: u64,
}

impl Script {
    pub fn new(wanted: &ValidScript) -> Self {
        Self { at_ms: wanted.at.map(|at| at.as_millis() as u64), within_ms: wanted.within.as_millis() as u64 }
    }

    pub fn see(&self, step: &Step<'_>) -> Option<Finding> {
        let window = Span::new(step.due_ms?, step.record.now_ms);
        let end = step
            .news
            .iter()
            .find_map(|news| if let Checked::Script(end) = news { Some(end) } else { None })?;
        let with = |what: String, last_line: &str| {
            if last_line.is_empty() { what } else { format!("{what}: {last_line}") }
        };
        Some(match end {
            ScriptEnd::Exited { code: 0, last_line } => {
                Finding::Met { detail: with("it ended with code 0".to_owned(), last_line), measured_ms: None }
            }
            ScriptEnd::Exited { code, last_line } => Finding::missed(
                Reason::ScriptFailed,
                with(format!("it ended with code {code}"), last_line),
                window,
            ),
            ScriptEnd::Late { last_line } => {
                let what = format!("it had not ended after {}, and was killed", seconds(self.within_ms));
                Finding::missed(Reason::ScriptTimedOut, with(what, last_line), window)
            }
            ScriptEnd::NotRun(why) => Finding::lacks(Reason::ScriptNotRun, why.as_str()),
        })
    }
}

//! `script`: the user's program exits with code 0 before its deadline.

use netsplit_spec::checks::ValidScript;
use serde::{Deserialize, Serialize};

use super::{Finding, Step};
use crate::experiment::{Checked, CpuWait, Problem, Reason, ScriptEnd, log::seconds, span::Span};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Script {
    /// The start time on the run's clock. With `after_previous_ms`, it is set when the previous script has
    /// succeeded.
    pub at_ms: Option<u64>,
    pub height: Option<u64>,
    pub after_previous_ms: Option<u64>,
    within_ms: u64,
    /// How long the script has waited for a processor since its deadline. This is set only while the script
    /// keeps running after that deadline.
    overrun: Option<CpuWait>,
}

impl Script {
    pub fn new(wanted: &ValidScript) -> Self {
        Self {
            at_ms: wanted.at.map(|at| at.as_millis() as u64),
            height: wanted.height,
            after_previous_ms: wanted.after_previous.map(|pause| pause.as_millis() as u64),
            within_ms: wanted.within.as_millis() as u64,
            overrun: None,
        }
    }

    pub fn runs_at_end(&self) -> bool {
        self.at_ms.or(self.height).or(self.after_previous_ms).is_none()
    }

    pub fn is_overdue(&self) -> bool {
        self.overrun.is_some()
    }

    /// Returns the reason, if any, why a script that never exits may say nothing about the chain.
    pub fn hindrance(&self) -> Option<&'static str> {
        let cpu = self.overrun?;
        if cpu.measured_ms == 0 {
            return Some("it cannot measure whether the script was starved");
        }
        cpu.is_starved().then_some("the script was starved")
    }

    /// Handles a step after the deadline was missed. If the script has exited with an error, which no
    /// overload excuses, returns the finding that replaces the missed deadline.
    pub fn see_overrun(&mut self, step: &Step<'_>) -> Option<Finding> {
        self.see(step).filter(|finding| {
            matches!(finding, Finding::Missed { problem, .. } if problem.reason == Reason::ScriptFailed)
        })
    }

    pub fn see(&mut self, step: &Step<'_>) -> Option<Finding> {
        let window = Span::new(step.due_ms?, step.record.now_ms);
        let mut end = None;
        for news in step.news {
            match news {
                Checked::ScriptOverdue(cpu) => self.overrun = Some(*cpu),
                Checked::Script(ended) => end = Some(ended),
                _ => {}
            }
        }
        let was_overdue = self.is_overdue();
        self.overrun = self.overrun.filter(|_| end.is_none());
        if was_overdue && matches!(end, None | Some(ScriptEnd::Exited { code: 0, .. })) {
            let what = format!("it had not exited after {}", seconds(self.within_ms));
            return Some(Finding::Missed { problem: Problem::new(Reason::ScriptTimedOut, what), window });
        }
        let with = |what: String, last_line: &str| {
            if last_line.is_empty() { what } else { format!("{what}: {last_line}") }
        };
        let missed = |reason, what, last_line: &str| {
            let mut problem =
                Problem::new(reason, with(what, last_line)).on_nodes(step.record.nodes.named_in(last_line));
            problem.facts.message = Some(last_line.to_owned()).filter(|line| !line.is_empty());
            Finding::Missed { problem, window }
        };
        Some(match end? {
            ScriptEnd::Exited { code: 0, last_line } => Finding::Met {
                detail: with("it exited with code 0".to_owned(), last_line),
                measured_ms: None,
            },
            ScriptEnd::Exited { code, last_line } => {
                missed(Reason::ScriptFailed, format!("it exited with code {code}"), last_line)
            }
            ScriptEnd::Late { last_line } => {
                let what = format!("it had not exited after {}, and was killed", seconds(self.within_ms));
                missed(Reason::ScriptTimedOut, what, last_line)
            }
            ScriptEnd::NotRun(why) => Finding::invalid(Reason::ScriptNotRun, why.as_str()),
        })
    }
}

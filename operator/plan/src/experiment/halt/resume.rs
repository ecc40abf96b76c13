//! The proof that the block at a halt was the work of the new version.
//!
//! An old version can finalize that block and exit between two polls. The heights of the new version do not
//! reveal this: a correct node may execute the block before its API opens, and a faulty one may report lower
//! heights while it replays its store. Only a line of the new version tells the two apart.

use serde::{Deserialize, Serialize};

use super::Halt;
use crate::experiment::{
    LogRead, Observed, Problem, Reason, State,
    limits::{HALT_REPORT_MS, PENDING_MS},
    nodes::Nodes,
};

/// The search for the line of `halt.resumeLog`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Resume {
    is_logged: bool,
    /// When the node was first seen with the block at the halt.
    block_at_ms: Option<u64>,
    /// Why the line may have been lost.
    log_doubt: Option<String>,
}

impl Halt {
    /// Returns a problem unless the block at the halt is known to be the new version's work. `id` is the fault's.
    pub fn unproven_resume(&self, id: &str, nodes: &Nodes) -> Option<Problem> {
        let name = nodes.name(self.node);
        let height = self.height;
        let why = match &self.resume {
            None if self.exit.is_some() => format!(
                "the old version of {name} may have finalized block {height} just before it exited: set \
                 `halt.resumeLog` to a line that the new version logs when it executes that block"
            ),
            None | Some(Resume { is_logged: true, .. }) => return None,
            Some(Resume { log_doubt: Some(why), .. }) => {
                format!("the line of {name} that matches `halt.resumeLog` may be lost: {why}")
            }
            Some(_) => format!(
                "the new version of {name} has logged no line that matches `halt.resumeLog` in the \
                 process that halted: check the pattern, and which version has executed block {height}"
            ),
        };
        Some(Problem::new(Reason::FaultNotProven, format!("the halt of `{id}` is not proven, because {why}")))
    }
}

impl State {
    pub(super) fn see_resume(&mut self, now_ms: u64, observed: &Observed, fault: usize) {
        let Some(halt) = &self.faults[fault].halt else { return };
        let record = self.record(now_ms, false);
        let Some(times) = record.times_after(fault, halt.node) else { return };
        let read = observed.resume_logs.get(&fault);
        let has_line =
            |read: &LogRead| read.first.iter().chain(&read.last).any(|line| times.contains(&line.at_ms));
        let has_block = self.nodes.list[halt.node].height >= halt.height;
        let doubt = super::log_doubt(&record, read);
        if let Some(Halt { resume: Some(resume), .. }) = &mut self.faults[fault].halt {
            resume.is_logged |= read.is_some_and(has_line);
            resume.block_at_ms = resume.block_at_ms.or(has_block.then_some(now_ms));
            resume.log_doubt = resume.log_doubt.take().or(doubt);
        }
    }

    /// Returns whether a line of `halt.resumeLog` is missing, but may still arrive.
    pub(crate) fn awaits_resume_line(&self, now_ms: u64) -> bool {
        let mut deadlines = self.faults.iter().filter_map(|fault| {
            let resume = fault.halt.as_ref()?.resume.as_ref().filter(|resume| !resume.is_logged)?;
            Some(resume.block_at_ms.map_or(fault.healed_at_ms? + PENDING_MS, |at_ms| at_ms + HALT_REPORT_MS))
        });
        deadlines.any(|deadline_ms| now_ms <= deadline_ms)
    }
}

//! The proof that the block at a halt was the work of the new version.
//!
//! An old version can finalize that block and exit between two polls. The heights of the new version do not
//! reveal this: a correct node may execute the block before its API opens, and a faulty one may report lower
//! heights while it replays its store. Only a line of the new version tells the two apart.

use netsplit_spec::{NodeFault, NodeIndex};
use serde::{Deserialize, Serialize};

use super::Halt;
use crate::experiment::{
    FaultState, LogRead, Observed, Problem, Reason,
    limits::{HALT_REPORT_MS, PENDING_MS},
    record::{Recorded, nodes::Nodes},
};

/// The search for the line of `halt.resumeLog`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Resume {
    is_logged: bool,
    /// Whether the new version lacked a block for which the old one had only its line as evidence.
    was_behind: bool,
    /// When the node was first seen with the block at the halt.
    block_at_ms: Option<u64>,
    /// Why the line may have been lost.
    log_doubt: Option<String>,
}

impl Resume {
    /// Returns the time from which a line is too late, or may stem from a replay of the block after a later
    /// fault. The new version has started at `start_ms` or later.
    fn end_ms(&self, start_ms: u64, node: NodeIndex, faults: &[FaultState]) -> u64 {
        let replays = faults.iter().filter_map(|fault| {
            let what = fault.process().filter(|process| process.nodes.contains(&node))?.what;
            let release_ms = fault.earliest_release_ms().filter(|at_ms| *at_ms > start_ms)?;
            let had_block = self.block_at_ms.is_some_and(|at_ms| at_ms <= release_ms);
            (what == NodeFault::Join || (had_block && what != NodeFault::Pause)).then_some(release_ms)
        });
        replays.fold(self.block_at_ms.map_or(u64::MAX, |at_ms| at_ms + HALT_REPORT_MS), u64::min)
    }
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
            Some(Resume { was_behind: true, .. }) => format!(
                "the old version of {name} was last seen at height {}, and the new one began below height \
                 {}: check where the old one has stopped",
                self.shown_height,
                self.last_old_height()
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
        let text = format!("the halt of `{id}` is not proven, because {why}");
        Some(Problem::new(Reason::FaultNotProven, text).of_fault(id).on_nodes([name]))
    }
}

impl Recorded {
    pub(crate) fn see_resume(&mut self, now_ms: u64, observed: &Observed, fault: usize) {
        let Some(halt @ Halt { resume: Some(resume), .. }) = &self.faults[fault].halt else { return };
        let record = self.record();
        let Some(times) = record.times_after(fault, halt.node) else { return };
        let times = times.start..times.end.min(resume.end_ms(times.start, halt.node, &self.faults));
        let read = observed.resume_logs.get(&fault);
        let has_line =
            |read: &LogRead| read.first.iter().chain(&read.last).any(|line| times.contains(&line.at_ms));
        let node = &self.nodes.list[halt.node];
        let has_block = node.height >= halt.height;
        let is_read =
            self.faults[fault].healed_at_ms.is_some_and(|at_ms| node.polls.read_until_ms > Some(at_ms));
        let is_behind =
            is_read && node.is_watched() && node.height.max(halt.shown_height) < halt.last_old_height();
        let doubt = super::log_doubt(&record, read);
        if let Some(Halt { resume: Some(resume), .. }) = &mut self.faults[fault].halt {
            resume.is_logged |= read.is_some_and(has_line);
            resume.was_behind |= is_behind;
            resume.block_at_ms = resume.block_at_ms.or(has_block.then_some(now_ms));
            resume.log_doubt = resume.log_doubt.take().or(doubt);
        }
    }

    /// Returns whether a line of `halt.resumeLog` is missing, but may still arrive.
    pub(crate) fn awaits_resume_line(&self) -> bool {
        let mut deadlines = self.faults.iter().filter_map(|fault| {
            let resume = fault.halt.as_ref()?.resume.as_ref().filter(|resume| !resume.is_logged)?;
            Some(resume.block_at_ms.map_or(fault.healed_at_ms? + PENDING_MS, |at_ms| at_ms + HALT_REPORT_MS))
        });
        deadlines.any(|deadline_ms| self.now_ms <= deadline_ms)
    }
}

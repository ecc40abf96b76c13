//! Decides when a node that does not answer has hung.
//!
//! Silence alone proves nothing, because netsplit may be unable to reach the node, or the host may not run it. The
//! time of a silence therefore counts only while both are measured, and while no fault affects the node.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::Stops;
use crate::experiment::{
    CpuWait, NodeObserved, Problem, Reason,
    history::Condition,
    limits::{MUTE_MS, UNNOTICED_MS, watch_ms},
    log::{listed, seconds},
    record::Record,
};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Silence {
    /// The time that counts, and the part of it in which the node has waited for a processor.
    cpu: CpuWait,
    /// When that time last grew.
    measured_at_ms: Option<u64>,
}

impl Silence {
    /// Returns the node's silence after this step, or `None` if it has ended or has another explanation.
    pub fn next(
        before: Option<Self>,
        record: &Record<'_>,
        node: NodeIndex,
        seen: &NodeObserved,
    ) -> Option<Self> {
        // A node that hung before the first fault says nothing about the experiment.
        let first_fault_ms = record.faults.iter().filter_map(|fault| fault.requested_at_ms).min()?;
        // A node that was crashed in its first start may never have answered.
        let is_new = || {
            record
                .faults
                .iter()
                .any(|fault| fault.is_in_first_start() && fault.plan.effect.touched().eq([node]))
        };
        let counts = seen.up
            && seen.is_silent
            && seen.new_blocks.is_empty()
            && seen.answered_at_ms.map_or_else(is_new, |at_ms| at_ms + MUTE_MS >= first_fault_ms)
            && !record.history.is(node, Condition::Affected)
            && record.interference(record.step()).is_none();
        let mut silence = counts.then(|| before.unwrap_or_default())?;
        if seen.cpu_wait.measured_ms > 0 {
            silence.cpu += seen.cpu_wait;
            silence.measured_at_ms = Some(record.now_ms);
            if !seen.is_reachable {
                return Some(Self::default());
            }
        }
        Some(silence)
    }
}

impl Stops {
    /// Returns whether a node is silent, so that its wait for a processor has to be measured.
    pub fn has_silent_node(&self) -> bool {
        self.nodes.iter().any(|node| node.silence.is_some())
    }

    /// Returns a node whose silence may still become a hang.
    pub fn may_hang(&self, record: &Record<'_>) -> Option<NodeIndex> {
        let is_measured = |at_ms: u64| record.now_ms <= at_ms + UNNOTICED_MS;
        self.unstarved()
            .find(|(_, silence)| silence.measured_at_ms.is_some_and(is_measured))
            .map(|(node, _)| node)
    }

    /// Returns a problem if nodes have been silent throughout this limit and the watch after it.
    pub fn hang(&self, record: &Record<'_>, limit_ms: u64) -> Option<Problem> {
        let hung = || self.unstarved().filter(|(_, it)| it.cpu.measured_ms > limit_ms + watch_ms(limit_ms));
        let cpu = hung().next()?.1.cpu;
        let names = || record.nodes.names(hung().map(|(node, _)| node));
        let text = format!(
            "{} hung: no answer for {}, although the process runs, netsplit can reach it, and it was not starved (it \
             waited for a processor {} % of that time); {}",
            listed(names().map(str::to_owned)),
            seconds(cpu.measured_ms),
            cpu.percent(),
            record.faults_so_far()
        );
        Some(Problem::new(Reason::NodeHung, text).on_nodes(names()).silent())
    }

    fn unstarved(&self) -> impl Iterator<Item = (NodeIndex, Silence)> {
        let silences = self.nodes.iter().enumerate().filter_map(|(index, node)| Some((index, node.silence?)));
        silences.filter(|(_, silence)| !silence.cpu.is_starved())
    }
}

//! The final audit ends a run. It waits for the blocks from the time of the run's faults, and asks every node
//! directly for its newest final block.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{agreement::Agreement, missing_blocks, results};
use crate::experiment::{
    Audited, BlockField, Problem, Reason, Replaced,
    limits::{
        AUDIT_FINALITIES, FINAL_AUDIT_MS, HISTORY_MS, MAX_UNFINAL_BLOCKS, REPORT_GRACE_MS, UNWATCHED_MS,
    },
    record::{
        nodes::{NodeState, Nodes},
        view::Record,
    },
};

/// The final audit records which blocks the run still needs, and what the nodes have answered.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct FinalAudit {
    /// The height of the highest block, final or not, that was made before the last heal. It is high enough
    /// to include at least one block of this run.
    pub needed_height: u64,
    /// The last step with a fault, for as long as blocks from that time that are not final may still appear. They
    /// are polled, not streamed.
    faults_until_ms: Option<u64>,
    /// When `settle` was over, and every expectation with a limit of its own was decided.
    pub began_ms: Option<u64>,
    /// The highest final height at `began_ms`.
    pub final_height: u64,
    /// The height that every node has to reach. It includes the blocks of the first audit, which slow polls may not
    /// have shown by `began_ms`.
    pub target_height: u64,
    /// How long the run has waited since `began_ms`, excluding any time without an operator.
    waited_ms: u64,
    /// Each node's final height in the newest audit, if it has answered. The list is empty before the first
    /// audit.
    audited: Vec<Option<u64>>,
    /// The first final block that has one id, but whose other fields have changed or differ between nodes.
    pub mismatch: Option<Problem>,
    /// The first node that has lost older final blocks.
    pub loss: Option<Problem>,
    /// A remark on the results that the newest audit could not read.
    pub unread_results: Option<String>,
    /// Why the older blocks or the results in the newest audit do not allow the run to pass.
    pub doubt: Option<Problem>,
}

impl FinalAudit {
    pub fn need(&mut self, height: u64) {
        self.needed_height = self.needed_height.max(height);
    }

    /// Stops waiting for the lost blocks above this height. The first block that replaces them is needed instead.
    pub fn forget_above(&mut self, height: u64) {
        self.needed_height = height + 1;
        self.final_height = self.final_height.min(height + 1);
        self.target_height = self.target_height.min(height + 1);
    }

    /// Raises the needed height. `had_faults` says whether any fault
    /// was not yet over at the previous step. `may_be_unseen` says whether polls may still show a block from a time.
    pub fn see_heights(
        &mut self,
        now_ms: u64,
        had_faults: bool,
        final_height: u64,
        top: u64,
        may_be_unseen: impl Fn(u64) -> bool,
    ) {
        if had_faults {
            self.need(final_height);
            self.faults_until_ms = Some(now_ms);
        }
        // A new operator may have seen no branch yet.
        if let Some(until_ms) = self.faults_until_ms.filter(|_| top > final_height) {
            if top > self.needed_height {
                // The block has its full time to become final.
                (self.needed_height, self.waited_ms) = (top, 0);
            }
            let waits_ms = if may_be_unseen(until_ms) { UNWATCHED_MS } else { REPORT_GRACE_MS };
            self.faults_until_ms = (now_ms < until_ms + waits_ms).then_some(until_ms);
        }
    }

    /// Begins the final audit, unless it has begun. With `needs_new_block`, no node has reached its target yet.
    pub fn begin(&mut self, now_ms: u64, nodes: &Nodes, needs_new_block: bool) {
        if self.began_ms.is_none() {
            self.began_ms = Some(now_ms);
            self.final_height = nodes.height;
            self.target_height = nodes.height + u64::from(needs_new_block);
        }
    }

    /// Discards the answers of an audit that another operator made, because they may not be from the end of
    /// the run.
    pub fn resume(&mut self) {
        self.audited.clear();
    }

    /// Compares the answers of an audit with the streams. A node has a prefix of the chain that the streams
    /// have shown if its newest final block is in that chain, and it has replaced no older block.
    pub fn see(
        &mut self,
        watched_ms: u64,
        audit: Option<&[Audited]>,
        nodes: &Nodes,
        agreement: &mut Agreement,
    ) {
        let is_auditing = self.began_ms.is_some();
        if is_auditing {
            self.waited_ms += watched_ms;
        }
        let Some(audit) = audit else { return };
        let is_first = !self.is_audited();
        self.audited.clear();
        for (index, node) in nodes.list.iter().enumerate() {
            let answer = audit.iter().find(|answer| answer.name == node.name).filter(|_| node.is_honest());
            if let Some(Audited { final_height, final_id: Some(id), streamed_id, .. }) = answer {
                agreement.audit(index, *final_height, id, streamed_id.as_deref());
            }
            if let Some(replaced) = answer.and_then(|answer| answer.replaced.as_ref()) {
                match rewrite(&node.name, replaced) {
                    None => agreement.audit(index, replaced.height, &replaced.is, Some(&replaced.was)),
                    Some(problem) => self.mismatch = self.mismatch.take().or(Some(problem)),
                }
            }
            if is_auditing {
                self.audited.push(answer.map(|answer| answer.final_height));
            }
        }
        if is_first {
            self.target_height = self.audited.iter().flatten().copied().fold(self.target_height, u64::max);
        }
        self.mismatch = self.mismatch.take().or_else(|| results::difference(audit, nodes));
        self.loss = self.loss.take().or_else(|| missing_blocks::lost(audit));
        self.unread_results = results::unread(audit);
        self.doubt = missing_blocks::unexplained(audit).or_else(|| results::wrong_expression(audit, nodes));
    }

    pub fn is_audited(&self) -> bool {
        !self.audited.is_empty()
    }

    pub fn audited_height(&self, node: NodeIndex) -> Option<u64> {
        self.audited.get(node).copied().flatten()
    }

    /// Returns the height of a node that has answered, but has not reached the target. Only an answer shows that a
    /// node still has its blocks, but its stream can show those that are newer than the audit's start.
    pub fn height_if_behind(&self, index: NodeIndex, node: &NodeState) -> Option<u64> {
        let answered = self.audited_height(index)?;
        let height = if answered >= self.final_height { answered.max(node.height) } else { answered };
        (height < self.target_height).then_some(height)
    }

    /// Returns whether the run should stop waiting for the missing blocks. A node that is fetching blocks
    /// which are final on other nodes gets more time for as long as it advances.
    pub fn gives_up(&self, record: &Record<'_>) -> bool {
        let catches_up = record.nodes.height >= self.needed_height
            && record.honest().any(|(_, node)| {
                let has_advanced =
                    node.last_final_at_ms.is_some_and(|at| at + FINAL_AUDIT_MS > record.now_ms);
                node.height < self.needed_height.max(self.target_height) && has_advanced
            });
        let reading_ms = if self.is_audited() { 0 } else { HISTORY_MS };
        self.waited_ms > FINAL_AUDIT_MS.max(AUDIT_FINALITIES * self.finality_ms(record)) + reading_ms
            && !catches_up
    }

    /// Returns how long the needed blocks usually take to become final. A chain with epochs may need several
    /// steps for them.
    fn finality_ms(&self, record: &Record<'_>) -> u64 {
        let unfinal = self.needed_height.saturating_sub(self.final_height).min(MAX_UNFINAL_BLOCKS);
        let by_distance_ms = if record.finality.depth == 0 { unfinal * record.block_time_ms } else { 0 };
        record.finality_ms().max(by_distance_ms)
    }

    /// Returns a problem if every honest node has answered with a height below a block that was final.
    pub fn lost_blocks(&self, record: &Record<'_>) -> Option<Problem> {
        let heights: Option<Vec<u64>> = record.honest().map(|(node, _)| self.audited_height(node)).collect();
        let highest = heights?.into_iter().max().filter(|highest| *highest < self.final_height)?;
        let text = format!("block {} was final, but no node has more than {highest} now", self.final_height);
        Some(Problem::new(Reason::FinalBlocksLost, text))
    }
}

/// Returns the problem for a changed field of a final block. Returns `None` if the id has changed, because
/// that makes it a different block, and so an ordinary fork.
fn rewrite(node: &str, Replaced { height, field, was, is }: &Replaced) -> Option<Problem> {
    let (reason, name) = match field {
        BlockField::Id => return None,
        BlockField::Parent => (Reason::Fork, "parent"),
        BlockField::Transactions => (Reason::Fork, "transactions"),
        BlockField::Count => (Reason::Fork, "count"),
        BlockField::Results => (Reason::StatesDiffer, "results"),
        BlockField::State => (Reason::StatesDiffer, "state"),
        BlockField::Misbehaviour => (Reason::Misbehaviour, "misbehaviour.evidence"),
    };
    let text =
        format!("{node} has changed its final block {height}: `block.{name}` was {was}, and is now {is}");
    Some(Problem::new(reason, text).on_nodes([node]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mined_blocks_are_needed_until_branches_were_seen_after_the_last_heal() {
        let mut final_audit = FinalAudit::default();
        let mut see = |now_ms, had_faults, top| {
            final_audit.see_heights(now_ms, had_faults, 10, top, |_| false);
            final_audit.needed_height
        };
        assert_eq!(see(1_000, true, 10), 10);
        assert_eq!(see(5_000, false, 10), 10, "a new operator has seen no branch yet");
        assert_eq!(see(5_100, false, 16), 16);
        assert_eq!(see(5_200, false, 17), 16);
    }
}

//! The final blocks that a node does not have: those that it has pruned or skipped, and those that it has lost.

use crate::experiment::{Audited, MissingBlocks, Problem, Reason, log::listed, record::view::Record};

const IF_PRUNED: &str = ". If its own settings make it prune, declare that with the parameter `prunes` of a \
                         bundled Chain, or in `lowestHeight` of your own";

fn blocks(count: u64) -> String {
    if count == 1 { "1 final block".to_owned() } else { format!("{count} final blocks") }
}

/// Returns the failure for the first node that lacks a block although its Chain says that it has not pruned it.
pub(crate) fn lost(audit: &[Audited]) -> Option<Problem> {
    audit.iter().find_map(|Audited { name, missing, .. }| {
        let MissingBlocks { first, count, .. } = missing.filter(|missing| missing.is_lost)?;
        let text = format!(
            "{name} has lost {}: it no longer shows block {first}, although its `lowestHeight` is not above that{IF_PRUNED}",
            blocks(count)
        );
        Some(Problem::new(Reason::FinalBlocksLost, text).on_nodes([name]))
    })
}

/// Returns the doubt about the missing blocks of the nodes whose Chain has no `lowestHeight`.
pub(crate) fn unexplained(audit: &[Audited]) -> Option<Problem> {
    let lacking = || {
        audit.iter().filter_map(|it| Some((&it.name, it.missing.filter(|missing| !missing.is_lost)?.count)))
    };
    let counts = listed(lacking().map(|(name, count)| format!("{} of {name}", blocks(count))));
    (!counts.is_empty()).then(|| {
        let text = format!(
            "{counts} could not be read again, and may be pruned or lost: let the Chain's `lowestHeight` give a \
             node's oldest block, or 1 if it does not prune"
        );
        Problem::new(Reason::BlocksMissing, text).on_nodes(lacking().map(|(name, _)| name))
    })
}

impl Record<'_> {
    /// Returns the end of a sentence that says what the nodes were not compared on. It may be empty.
    pub fn not_compared(&self) -> String {
        let lacking = self.nodes.list.iter().filter(|node| node.left_out > 0);
        let counts = listed(lacking.map(|node| format!("{} on {}", node.left_out, node.name)));
        let blocks = (!counts.is_empty()).then(|| format!("blocks that were skipped or pruned: {counts}"));
        blocks.iter().chain(&self.final_audit.unread_results).flat_map(|part| ["; ", part]).collect()
    }
}

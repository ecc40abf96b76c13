//! Compares between the nodes which transactions of a final block have failed.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{
    nodes::Nodes,
    observed::Audited,
    reason::{Problem, Reason},
};

/// The results of a final block's transactions, according to one node. It does not say why a transaction has
/// failed, because implementations may use different codes for that.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockResults {
    pub height: u64,
    pub id: [u8; 32],
    pub transactions: usize,
    pub failed: usize,
    /// A digest of the sorted ids of the failed transactions.
    pub failed_digest: [u8; 32],
}

/// Returns a problem for the lowest block whose results differ between honest nodes.
pub(super) fn difference(audit: &[Audited], nodes: &Nodes) -> Option<Problem> {
    let mut blocks = BTreeMap::<_, BTreeMap<_, Vec<usize>>>::new();
    for (index, node) in nodes.list.iter().enumerate().filter(|(_, node)| node.is_honest()) {
        let answers = audit.iter().filter(|answer| answer.name == node.name);
        for block in answers.flat_map(|answer| &answer.results) {
            // Another id is a fork, and a node with fewer transactions may have pruned some.
            let sides = blocks.entry((block.height, block.id, block.transactions)).or_default();
            sides.entry((block.failed, block.failed_digest)).or_default().push(index);
        }
    }
    let ((height, _, transactions), sides) = blocks.into_iter().find(|(_, sides)| sides.len() > 1)?;
    let sides: Vec<String> = sides
        .iter()
        .map(|((failed, _), side)| format!("{failed} of {transactions} on {}", nodes.with_chains(side)))
        .collect();
    let text = format!(
        "different results: the nodes disagree on which transactions of block {height} have failed: {}",
        sides.join("; ")
    );
    Some(Problem::new(Reason::StatesDiffer, text))
}

/// Says whose results could not be compared, if there are any.
pub(super) fn unread(audit: &[Audited]) -> Option<String> {
    let lacking = audit.iter().filter(|answer| answer.unread_results > 0);
    let listed = super::log::listed(lacking.map(|it| format!("{} on {}", it.unread_results, it.name)));
    (!listed.is_empty()).then(|| format!("blocks whose results could not be read: {listed}"))
}

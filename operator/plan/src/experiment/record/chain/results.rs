//! Compares between the nodes which transactions of a final block have failed.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::experiment::{Audited, Problem, Reason, log::listed, record::nodes::Nodes};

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
pub(crate) fn difference(audit: &[Audited], nodes: &Nodes) -> Option<Problem> {
    let mut blocks = BTreeMap::<_, BTreeMap<_, Vec<usize>>>::new();
    for (index, node) in nodes.list.iter().enumerate().filter(|(_, node)| node.is_honest()) {
        let answers = audit.iter().filter(|answer| answer.name == node.name);
        for block in answers.flat_map(|answer| &answer.results) {
            // Another id is a fork.
            let sides = blocks.entry((block.height, block.id)).or_default();
            sides.entry((block.failed, block.failed_digest, block.transactions)).or_default().push(index);
        }
    }
    // An implementation may list transactions of its own, so their number alone is no difference.
    let ((height, _), sides) = blocks
        .into_iter()
        .find(|(_, sides)| sides.keys().map(|(_, digest, _)| digest).collect::<BTreeSet<_>>().len() > 1)?;
    let named = nodes.names(sides.values().flatten().copied());
    let sides: Vec<String> = sides
        .iter()
        .map(|((failed, _, all), side)| format!("{failed} of {all} on {}", nodes.with_chains(side)))
        .collect();
    let text = format!(
        "different results: the nodes disagree on which transactions of block {height} have failed: {}",
        sides.join("; ")
    );
    Some(Problem::new(Reason::StatesDiffer, text).on_nodes(named))
}

/// Returns a problem if the `block.results` of one Chain has never given a usable value, while that of another
/// has. For a single block or node, a wrong expression cannot be told from pruned results.
pub(crate) fn wrong_expression(audit: &[Audited], nodes: &Nodes) -> Option<Problem> {
    let chain_of = |answer: &Audited| {
        let index = nodes.list.iter().position(|node| node.name == answer.name)?;
        nodes.chains.get(index)
    };
    let working: BTreeSet<_> =
        audit.iter().filter(|it| !it.results.is_empty()).filter_map(chain_of).collect();
    audit.iter().find_map(|answer| {
        let error = answer.unusable_results.as_ref()?;
        let chain = chain_of(answer).filter(|chain| !working.is_empty() && !working.contains(chain))?;
        let text = format!("no node of the Chain `{chain}` has shown the results of any block: {error}");
        Some(Problem::new(Reason::AnswerUnusable, text))
    })
}

/// Says whose results could not be compared, if there are any.
pub(crate) fn unread(audit: &[Audited]) -> Option<String> {
    let lacking = audit.iter().filter(|answer| answer.unread_results > 0);
    let listed = listed(lacking.map(|it| format!("{} on {}", it.unread_results, it.name)));
    (!listed.is_empty()).then(|| format!("blocks whose results could not be read: {listed}"))
}

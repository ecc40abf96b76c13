//! A testnet sets its block time in `spec.blockTime` or within `spec.consensus`. An override of either field
//! replaces the other one, so that it works on files of both forms.

use super::apply;
use super::path::Step;
use crate::{
    consensus::Consensus,
    form::Kinds as _,
    read::document::field,
    tree::{Node, Value},
};

const TOP_LEVEL: [&str; 2] = ["spec", "blockTime"];

/// Removes the other block time from `testnet` if the override at `steps`, which has just been applied, set one.
pub(super) fn remove_other(testnet: &mut Node, steps: &[Step]) {
    for kind in Consensus::KINDS {
        let nested = ["spec", "consensus", kind.word, "blockTime"];
        if has_set(testnet, steps, &TOP_LEVEL) {
            remove(testnet, &nested);
        } else if has_set(testnet, steps, &nested) {
            remove(testnet, &TOP_LEVEL);
        }
    }
}

/// Returns whether the override at `steps` has given `path` a value, directly or as part of a map.
fn has_set(testnet: &Node, steps: &[Step], path: &[&str]) -> bool {
    let value = path.iter().try_fold(testnet, |node, name| field(node, name));
    steps_of(path).starts_with(steps) && value.is_some_and(|node| !matches!(node.value, Value::Null))
}

fn remove(testnet: &mut Node, path: &[&str]) {
    apply::set(testnet, &steps_of(path), &Node { line: 0, value: Value::Null });
}

fn steps_of(path: &[&str]) -> Vec<Step> {
    path.iter().map(|name| Step::Field((*name).to_owned())).collect()
}

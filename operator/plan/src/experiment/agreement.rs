//! Compares what the nodes report for each height, which is either the final block or the state after it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::is_default;

/// The number of heights that are kept below the slowest node, in order to notice a node that reports a
/// second block for a recent height.
const TAIL: u64 = 64;
/// The maximum number of heights that are kept. The blocks of a node that is further behind count as not
/// compared.
const MAX_HEIGHTS: usize = 4_096;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Agreement {
    /// The first report of each height, and its node.
    #[serde(rename = "told")]
    first: BTreeMap<u64, (String, usize)>,
    /// Heights up to this one were dropped before all nodes had reported them.
    dropped_to: u64,
    /// The number of blocks that could not be compared.
    uncompared: u64,
    /// The number of reports that matched another node's report.
    compared: u64,
    conflict: Option<Conflict>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Conflict {
    pub height: u64,
    pub nodes: (usize, usize),
    #[serde(rename = "told")]
    pub reports: (String, String),
    /// Any further nodes whose report differs from that of the first node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dissenters: Vec<usize>,
    /// Whether the second node's report directly followed its report of the previous height, which had
    /// matched.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_next: bool,
}

impl Agreement {
    /// Compares one report. `highest` is the highest height that this node has reported before.
    pub fn see(&mut self, node: usize, highest: u64, height: u64, report: &str) {
        match self.first.get(&height) {
            Some((known, first)) if known == report => self.compared += u64::from(*first != node),
            Some((known, first)) => {
                let conflict = self.conflict.get_or_insert_with(|| Conflict {
                    height,
                    nodes: (*first, node),
                    reports: (known.clone(), report.to_owned()),
                    dissenters: Vec::new(),
                    is_next: height == highest + 1 && self.first.contains_key(&highest),
                });
                if conflict.height == height
                    && conflict.nodes.1 != node
                    && !conflict.dissenters.contains(&node)
                {
                    conflict.dissenters.push(node);
                }
            }
            None if height <= highest => {}
            None if height <= self.dropped_to => self.uncompared += 1,
            None => {
                self.first.insert(height, (report.to_owned(), node));
            }
        }
    }

    /// Compares a node's answer to an audit. `streamed` is a different block that the streams have shown at
    /// that height, possibly before this run.
    pub fn audit(&mut self, node: usize, height: u64, report: &str, streamed: Option<&str>) {
        let kept = self.first.get(&height).map(|(known, first)| (known.as_str(), *first));
        let kept = kept.filter(|(known, _)| *known != report);
        let Some((known, first)) = kept.or(streamed.map(|known| (known, node))) else { return };
        if known != report {
            self.conflict.get_or_insert_with(|| Conflict {
                height,
                nodes: (first, node),
                reports: (known.to_owned(), report.to_owned()),
                dissenters: Vec::new(),
                is_next: false,
            });
        }
    }

    /// Returns the first report of this height, if it is still kept.
    pub fn first_report(&self, height: u64) -> Option<&str> {
        self.first.get(&height).map(|(report, _)| report.as_str())
    }

    /// Forgets the reports above this height, so that new blocks there are compared only with each other.
    pub fn forget_above(&mut self, height: u64) {
        self.first.retain(|known, _| *known <= height);
        self.dropped_to = self.dropped_to.min(height);
    }

    pub fn lost(&mut self, blocks: u64) {
        self.uncompared = self.uncompared.saturating_add(blocks);
    }

    /// Drops the heights that are not needed any more. All nodes have reported every height up to `slowest`.
    pub fn prune(&mut self, slowest: u64) {
        self.first = self.first.split_off(&slowest.saturating_sub(TAIL));
        while self.first.len() > MAX_HEIGHTS {
            if let Some((height, _)) = self.first.pop_first()
                && height > slowest
            {
                self.dropped_to = height;
            }
        }
    }

    pub fn conflict(&self) -> Option<&Conflict> {
        self.conflict.as_ref()
    }

    pub fn compared(&self) -> u64 {
        self.compared
    }

    pub fn uncompared(&self) -> u64 {
        self.uncompared
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_conflict_is_kept_with_both_sides() {
        let mut seen = Agreement::default();
        seen.see(0, 0, 7, "a");
        seen.see(1, 0, 7, "a");
        assert_eq!((seen.conflict(), seen.compared()), (None, 1));
        seen.see(2, 0, 7, "b");
        seen.see(3, 0, 7, "b");
        seen.see(3, 7, 7, "b");
        seen.see(2, 7, 8, "c");
        seen.see(0, 7, 8, "d");
        let conflict = Conflict {
            height: 7,
            nodes: (0, 2),
            reports: ("a".to_owned(), "b".to_owned()),
            dissenters: vec![3],
            is_next: false,
        };
        assert_eq!(seen.conflict(), Some(&conflict));
    }

    #[test]
    fn a_conflict_follows_a_common_block_only_if_the_node_has_left_none_out() {
        let is_next = |highest| {
            let mut seen = Agreement::default();
            (5..=7).for_each(|height| seen.see(0, height - 1, height, "a"));
            seen.see(1, highest, 7, "b");
            seen.conflict().unwrap().is_next
        };
        assert_eq!([6, 5].map(is_next), [true, false]);
    }

    #[test]
    fn two_blocks_of_one_node_at_one_height_are_a_conflict() {
        let mut seen = Agreement::default();
        seen.see(0, 0, 7, "a");
        seen.see(0, 7, 7, "b");
        assert!(seen.conflict().is_some());
    }

    #[test]
    fn memory_is_bounded_and_blocks_below_it_count_as_not_compared() {
        let mut seen = Agreement::default();
        for height in 1..=2 * MAX_HEIGHTS as u64 {
            seen.see(0, height - 1, height, "a");
            seen.prune(0);
        }
        assert_eq!(seen.first.len(), MAX_HEIGHTS);
        seen.see(1, 0, 1, "z");
        assert_eq!((seen.uncompared(), seen.conflict()), (1, None));
    }

    #[test]
    fn heights_that_all_nodes_have_reported_are_dropped_without_loss() {
        let mut seen = Agreement::default();
        for height in 1..=1_000 {
            seen.see(0, height - 1, height, "a");
            seen.see(1, height - 1, height, "a");
            seen.prune(height);
        }
        seen.see(0, 1_000, 3, "a");
        assert_eq!(seen.first.len() as u64, TAIL + 1);
        assert_eq!((seen.uncompared(), seen.compared()), (0, 1_000));
    }
}

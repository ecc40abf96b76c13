//! Compares what the nodes report for each height, which is either the final block or the state after it.

use std::{collections::BTreeMap, sync::Arc};

use serde::{Deserialize, Serialize};

/// The number of heights that are kept below the slowest node, in order to notice a node that reports a
/// second block for a recent height.
const TAIL: u64 = 64;
/// The maximum number of heights in the stored state, which has to fit into a Kubernetes object.
const MAX_HEIGHTS: usize = 4_096;
/// The number of heights in one page of [`Agreement::older`].
const PAGE: u64 = 512;
/// The maximum number of such pages, which take about 40 MB. The blocks of a node that is further behind count
/// as not compared.
const MAX_PAGES: usize = 512;

/// The first report of each height, and its node.
type Reports = BTreeMap<u64, (String, usize)>;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Agreement {
    first: Reports,
    /// The reports that `first` has no room for, by page number. On a fast chain, a node needs them after only
    /// seconds of downtime. The pages are shared because each step copies the state. They are not stored, so
    /// an operator that takes over counts these heights as not compared.
    #[serde(skip)]
    older: BTreeMap<u64, Arc<Reports>>,
    /// Heights up to this one were dropped from `first` before all nodes had reported them.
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
    pub reports: (String, String),
    /// Any further nodes whose report differs from that of the first node.
    pub dissenters: Vec<usize>,
    /// Whether the second node's report directly followed its report of the previous height, which had
    /// matched.
    pub is_next: bool,
}

impl Agreement {
    fn get(&self, height: u64) -> Option<(&str, usize)> {
        let (report, node) =
            self.first.get(&height).or_else(|| self.older.get(&(height / PAGE))?.get(&height))?;
        Some((report.as_str(), *node))
    }

    /// Compares one report. `highest` is the highest height that this node has reported before.
    pub fn see(&mut self, node: usize, highest: u64, height: u64, report: &str) {
        match self.get(height) {
            Some((known, first)) if known == report => self.compared += u64::from(first != node),
            Some((known, first)) => {
                let new = Conflict {
                    height,
                    nodes: (first, node),
                    reports: (known.to_owned(), report.to_owned()),
                    dissenters: Vec::new(),
                    is_next: height == highest + 1 && self.get(highest).is_some(),
                };
                let conflict = self.conflict.get_or_insert(new);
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

    /// Compares the nodes' reports for one height, which may be older than the run. They can show a conflict,
    /// but are no evidence for a pass.
    pub fn see_earlier<'a>(&mut self, reports: impl Iterator<Item = (usize, u64, &'a str)>) {
        let mut earlier = Self::default();
        for (node, height, report) in reports {
            earlier.see(node, 0, height, report);
        }
        if self.conflict.is_none() {
            self.conflict = earlier.conflict;
        }
    }

    /// Compares a node's answer to an audit. `streamed` is a different block that the streams have shown at
    /// that height, possibly before this run.
    pub fn audit(&mut self, node: usize, height: u64, report: &str, streamed: Option<&str>) {
        let kept = self.get(height).filter(|(known, _)| *known != report);
        let Some((known, first)) = kept.or(streamed.map(|known| (known, node))) else { return };
        if known != report && self.conflict.is_none() {
            self.conflict = Some(Conflict {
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
        self.get(height).map(|(report, _)| report)
    }

    /// Forgets the reports above this height, so that new blocks there are compared only with each other.
    pub fn forget_above(&mut self, height: u64) {
        self.first.retain(|known, _| *known <= height);
        self.older.retain(|page, _| *page <= height / PAGE);
        if let Some(page) = self.older.get_mut(&(height / PAGE)) {
            Arc::make_mut(page).retain(|known, _| *known <= height);
        }
        self.dropped_to = self.dropped_to.min(height);
    }

    pub fn lost(&mut self, blocks: u64) {
        self.uncompared = self.uncompared.saturating_add(blocks);
    }

    /// Drops the heights that are not needed any more. All nodes have reported every height up to `slowest`.
    pub fn prune(&mut self, slowest: u64) {
        let lowest = slowest.saturating_sub(TAIL);
        self.first = self.first.split_off(&lowest);
        self.older = self.older.split_off(&(lowest / PAGE));
        while self.first.len() > MAX_HEIGHTS
            && let Some((height, report)) = self.first.pop_first()
        {
            if height > slowest {
                self.dropped_to = height;
            }
            Arc::make_mut(self.older.entry(height / PAGE).or_default()).insert(height, report);
        }
        while self.older.len() > MAX_PAGES {
            self.older.pop_first();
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

    /// Returns the state after node 0 has reported this many blocks, and node 1 none.
    fn ahead_by(blocks: u64) -> Agreement {
        let mut seen = Agreement::default();
        (1..=blocks).for_each(|height| seen.see(0, height - 1, height, "a"));
        seen.prune(0);
        seen
    }

    #[test]
    fn a_node_that_is_far_behind_is_still_compared() {
        let mut seen = ahead_by(10_000);
        for height in 1..=2_000 {
            seen.see(1, height - 1, height, if height == 1_500 { "z" } else { "a" });
            seen.prune(height);
        }
        assert_eq!((seen.compared(), seen.uncompared()), (1_999, 0));
        assert_eq!(seen.conflict().map(|conflict| (conflict.height, conflict.is_next)), Some((1_500, true)));
        seen.forget_above(2_000);
        assert_eq!(
            [1, 2_000, 2_001, 3_000].map(|height| seen.first_report(height)),
            [None, Some("a"), None, None]
        );
    }

    #[test]
    fn blocks_below_the_stored_heights_count_as_not_compared_after_a_takeover() {
        let mut seen: Agreement =
            serde_json::from_str(&serde_json::to_string(&ahead_by(5_000)).unwrap()).unwrap();
        seen.see(1, 0, 1, "a");
        assert_eq!((seen.compared(), seen.uncompared()), (0, 1));
    }

    #[test]
    fn memory_is_bounded_and_blocks_below_it_count_as_not_compared() {
        let mut seen = ahead_by(MAX_HEIGHTS as u64 + PAGE * MAX_PAGES as u64);
        assert_eq!((seen.first.len(), seen.older.len()), (MAX_HEIGHTS, MAX_PAGES));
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

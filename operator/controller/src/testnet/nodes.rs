//! Determines, from successive observations, which nodes a testnet is waiting for and whether its chain has
//! stalled.

use std::{collections::BTreeMap, time::Duration};

use tokio::time::Instant;

/// How long a node may take to answer again after a fault has released it.
const COMES_BACK_WITHIN: Duration = Duration::from_secs(30);
/// The number of block times without a final block after which a chain counts as stalled. The time is at
/// least [`LEAST_STILL`].
const STILL_BLOCKS: u32 = 10;
const LEAST_STILL: Duration = Duration::from_secs(5);

/// One observation of a node.
#[derive(Debug)]
pub struct Seen {
    pub name: String,
    /// Whether the node is running and its blocks are being observed.
    pub answers: bool,
    pub is_suspended: bool,
    pub final_height: u64,
}

/// The names of the observed nodes that are not ready, grouped by the cause.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Nodes<'a> {
    pub total: usize,
    /// The nodes that a fault suspends. They do not affect the testnet's readiness.
    pub suspended: Vec<&'a str>,
    /// The nodes that a fault has just released, and that do not answer yet. They do not affect readiness
    /// either.
    pub returning: Vec<&'a str>,
    /// The nodes that are not running, do not answer or have no final block, although no fault explains it.
    pub awaited: Vec<&'a str>,
    /// If the chain has stalled, a time that has passed without a new final block on any node.
    pub still_for: Option<Duration>,
}

/// The state that is carried over from earlier observations.
#[derive(Debug)]
pub struct History {
    still_after: Duration,
    highest: u64,
    /// The time at which `highest` last changed.
    since: Option<Instant>,
    /// The time at which each node was last seen suspended, for the nodes that have not answered since.
    suspended_at: BTreeMap<String, Instant>,
}

impl History {
    pub fn new(block_time: Duration) -> Self {
        let still_after = (block_time * STILL_BLOCKS).max(LEAST_STILL);
        Self { still_after, highest: 0, since: None, suspended_at: BTreeMap::new() }
    }

    pub fn see<'a>(&mut self, seen: &'a [Seen], now: Instant) -> Nodes<'a> {
        let mut nodes = Nodes { total: seen.len(), still_for: self.still_for(seen, now), ..Nodes::default() };
        for node in seen {
            let has_block = node.final_height > 0;
            let was_suspended =
                self.suspended_at.get(&node.name).is_some_and(|at| now - *at < COMES_BACK_WITHIN);
            if node.is_suspended && (has_block || was_suspended) {
                self.suspended_at.insert(node.name.clone(), now);
                nodes.suspended.push(&node.name);
            } else if node.answers && has_block {
                self.suspended_at.remove(&node.name);
            } else if was_suspended {
                nodes.returning.push(&node.name);
            } else {
                nodes.awaited.push(&node.name);
            }
        }
        nodes
    }

    fn still_for(&mut self, seen: &[Seen], now: Instant) -> Option<Duration> {
        let highest = seen.iter().map(|node| node.final_height).max().unwrap_or_default();
        if std::mem::replace(&mut self.highest, highest) != highest {
            self.since = None;
        }
        let since = *self.since.get_or_insert(now);
        (now - since > self.still_after).then_some(self.still_after)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(answers: bool, is_suspended: bool, final_height: u64) -> [Seen; 1] {
        [Seen { name: "a-0".to_owned(), answers, is_suspended, final_height }]
    }

    #[test]
    fn a_node_is_awaited_unless_a_fault_suspends_it_or_has_just_released_it() {
        let mut history = History::new(Duration::from_secs(1));
        let start = Instant::now();
        for (second, seen, expected) in [
            (0, node(false, true, 0), "awaited"),
            (1, node(true, false, 1), "there"),
            (2, node(false, true, 1), "held"),
            (3, node(false, false, 1), "returning"),
            // After a `join` fault, the node has no data.
            (4, node(true, false, 0), "returning"),
            (5, node(true, false, 2), "there"),
            (6, node(false, false, 2), "awaited"),
            (7, node(false, true, 2), "held"),
            (37, node(false, false, 2), "awaited"),
        ] {
            let nodes = history.see(&seen, start + Duration::from_secs(second));
            let lists =
                [("held", nodes.suspended), ("returning", nodes.returning), ("awaited", nodes.awaited)];
            let found = lists.iter().find(|(_, names)| !names.is_empty()).map_or("there", |(list, _)| list);
            assert_eq!(found, expected, "at {second} s");
        }
    }

    #[test]
    fn a_chain_stands_still_after_ten_block_times() {
        let mut history = History::new(Duration::from_secs(1));
        let start = Instant::now();
        let mut still_for = |second, height| {
            history.see(&node(true, false, height), start + Duration::from_secs(second)).still_for
        };
        assert_eq!([still_for(0, 1), still_for(10, 1)], [None, None]);
        assert_eq!(still_for(11, 1), Some(Duration::from_secs(10)));
        assert_eq!(still_for(12, 2), None);
    }
}

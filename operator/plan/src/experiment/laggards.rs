//! At the end of a run, each honest node has to reach the height that was final when the final audit began.
//! If the whole chain had gone silent after it recovered, each node has to exceed that height.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{
    limits::{AUDIT_FINALITIES, FINAL_AUDIT_MS},
    log::{listed, seconds},
    observed::Observed,
    reason::{Problem, Reason},
    record::Record,
    span::Span,
};

/// The nodes that answer the audit with a height below the one that they have to reach.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Laggards(BTreeMap<NodeIndex, Laggard>);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Laggard {
    /// The highest height with which the node has answered.
    height: u64,
    /// The time since the end of the first audit with that height, excluding any time without an operator.
    known_ms: u64,
    /// The value of `known_ms` when the latest audit ended.
    audited_ms: u64,
    /// How long the node is proven not to have exceeded that height. An audit waits for the slowest node, so
    /// an answer may be as old as the end of the previous audit.
    still_ms: u64,
    /// A node that was allowed to exit, and was down during that time. It may have been this node's only
    /// peer, or the only node with the newest blocks.
    down_node: Option<NodeIndex>,
}

/// The nodes that have stopped following the chain.
pub(crate) struct Stopped {
    pub nodes: Vec<NodeIndex>,
    /// The problem for a run in which no expectation limits the time that a node may stand still.
    pub problem: Problem,
    /// The time in which none of these nodes advanced.
    pub window: Span,
    /// How much longer that time is than allowed.
    pub by_ms: u64,
}

impl Laggards {
    /// Returns the nodes that are behind after this step. `watched_ms` is the observed time since the last
    /// step.
    pub fn next(&self, record: &Record<'_>, observed: &Observed, watched_ms: u64) -> Self {
        // If every node is lower, there is no chain left to follow, which fails the run by itself.
        if record.final_audit.lost_blocks(record).is_some() {
            return Self::default();
        }
        let has_attackers = record.nodes.list.iter().any(|node| !node.is_honest());
        let is_eclipsed = |name: &str| {
            has_attackers && observed.nodes.iter().any(|seen| seen.name == name && !seen.has_honest_peer)
        };
        let down_node = record.honest().find(|(_, node)| node.is_known_down()).map(|(index, _)| index);
        let behind = record.honest().filter_map(|(index, node)| {
            let height = record.final_audit.audited_height(index)?;
            if height >= height_to_reach(record) || node.is_known_down() || is_eclipsed(&node.name) {
                return None;
            }
            let laggard = match self.0.get(&index) {
                Some(before) if height <= before.height => {
                    let known_ms = before.known_ms + watched_ms;
                    if observed.audit.is_some() {
                        Laggard { known_ms, audited_ms: known_ms, still_ms: before.audited_ms, ..*before }
                    } else {
                        Laggard { known_ms, ..*before }
                    }
                }
                _ => Laggard { height, known_ms: 0, audited_ms: 0, still_ms: 0, down_node: None },
            };
            Some((index, Laggard { down_node: laggard.down_node.or(down_node), ..laggard }))
        });
        Self(behind.collect())
    }

    /// Returns whether a node is behind, but has not been stuck for long enough to count as stopped.
    pub fn may_catch_up(&self, record: &Record<'_>, limit_ms: u64) -> bool {
        self.0.values().any(|laggard| laggard.still_ms <= stop_threshold_ms(record, limit_ms))
    }

    /// Returns the nodes that count as stopped for an expectation with this limit. Returns `None` if another
    /// node that was down may be the cause.
    pub fn stopped(&self, record: &Record<'_>, limit_ms: u64) -> Option<Stopped> {
        self.stuck_nodes(record, limit_ms).filter(|_| self.down_node().is_none())
    }

    fn down_node(&self) -> Option<NodeIndex> {
        self.0.values().find_map(|laggard| laggard.down_node)
    }

    fn stuck_nodes(&self, record: &Record<'_>, limit_ms: u64) -> Option<Stopped> {
        let stopped =
            || self.0.iter().filter(|(_, laggard)| laggard.still_ms > stop_threshold_ms(record, limit_ms));
        let still_ms = stopped().map(|(_, laggard)| laggard.still_ms).min()?;
        let names =
            stopped().map(|(node, laggard)| format!("{} at {}", record.nodes.name(*node), laggard.height));
        let names = listed(names);
        let still = seconds(still_ms);
        let needed = height_to_reach(record);
        let mut text = if record.nodes.height < needed {
            format!("the chain stopped again after the heal: no new block for {still} on {names}")
        } else {
            format!(
                "{names} stopped following the chain: no new block for {still}, although block {needed} is final"
            )
        };
        let silent = record.unaudited_nodes();
        if !silent.is_empty() {
            text = format!("{text}; the cause may be that {} did not answer", listed(silent.iter().cloned()));
        }
        let nodes: Vec<NodeIndex> = stopped().map(|(node, _)| *node).collect();
        let problem =
            Problem::new(Reason::BlocksNotCompared, text).on_nodes(record.nodes.names(nodes.iter().copied()));
        Some(Stopped {
            nodes,
            problem: problem.on_nodes(silent).standstill(),
            window: Span::new(record.now_ms.saturating_sub(still_ms), record.now_ms),
            by_ms: still_ms - stop_threshold_ms(record, limit_ms),
        })
    }

    pub fn missing_evidence(&self, record: &Record<'_>) -> Option<Problem> {
        let (node, Laggard { height, .. }) = self.0.first_key_value()?;
        let behind = || {
            let name = record.nodes.name(*node);
            let text = format!("{name} is at {height}, behind block {}", height_to_reach(record));
            Problem::new(Reason::BlocksNotCompared, text).on_nodes([name])
        };
        let problem = self.stuck_nodes(record, 0).map_or_else(behind, |stopped| stopped.problem);
        let Some(down) = self.down_node().map(|node| record.nodes.name(node)) else { return Some(problem) };
        Some(
            problem
                .reworded(|text| format!("{text}; {down} was down, which may be the cause"))
                .on_nodes([down]),
        )
    }
}

fn height_to_reach(record: &Record<'_>) -> u64 {
    record.final_audit.final_height + u64::from(record.final_audit.needs_new_block)
}

/// Returns how long a node may go without a new block before it counts as stopped. The time to finality is
/// the usual pause, plus the finality depth on a mined chain, whose individual pauses vary too much.
pub(super) fn stop_threshold_ms(record: &Record<'_>, limit_ms: u64) -> u64 {
    FINAL_AUDIT_MS.max(limit_ms).max(AUDIT_FINALITIES * record.finality_ms())
}

//! Detects final heights that decrease. A process that has reported a block as final must not take that back,
//! but a node that has restarted may report a lower height.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::Nodes;
use crate::experiment::{Fall, Observed, Problem, Reason, limits::EXIT_GRACE_MS, record::view::Record};

/// Tracks the honest nodes whose final height has decreased.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct HeightRegressions {
    /// The regressions that no restart explains so far, oldest first. Each node has at most one.
    unexplained: Vec<NodeFall>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct NodeFall {
    node: NodeIndex,
    fall: Fall,
}

impl HeightRegressions {
    /// Records new regressions, and drops those that a restart explains. On a chain with a finality `depth`,
    /// a branch may be replaced by a shorter one, so only a decrease by more than `depth` loses final blocks.
    pub fn see(&mut self, started_ms: u64, depth: u32, nodes: &Nodes, observed: &Observed) {
        for seen in &observed.nodes {
            let Some(fall) = seen.fall else { continue };
            let Some(node) = nodes.list.iter().position(|node| node.name == seen.name) else { continue };
            let counts = fall.at_ms >= started_ms
                && fall.to + u64::from(depth) < fall.from
                && nodes.list[node].is_honest();
            if counts && self.unexplained.iter().all(|known| known.node != node) {
                self.unexplained.push(NodeFall { node, fall });
            }
        }
        self.unexplained
            .retain(|NodeFall { node, fall }| nodes.list[*node].interrupted_at_ms < Some(fall.shown_at_ms));
    }

    pub fn is_empty(&self) -> bool {
        self.unexplained.is_empty()
    }

    /// Returns a problem for a regression that is still unexplained after [`EXIT_GRACE_MS`]. The wait is
    /// needed because a new process may answer before the backend reports its restart.
    pub fn problem(&self, record: &Record<'_>) -> Option<Problem> {
        let is_sure = |known: &&NodeFall| record.now_ms >= known.fall.at_ms + EXIT_GRACE_MS;
        let NodeFall { node, fall: Fall { from, to, .. } } = self.unexplained.iter().find(is_sure)?;
        let text = format!(
            "block {from} was final on {}, whose final height then fell to {to} without a restart; {}",
            record.nodes.name(*node),
            record.faults_so_far()
        );
        Some(Problem::new(Reason::FinalBlocksLost, text).on_nodes([record.nodes.name(*node)]))
    }
}

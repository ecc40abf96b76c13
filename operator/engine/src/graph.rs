//! Compares the peer connections (sessions) that nodes have with those that their topology specifies.

use std::{
    collections::{BTreeSet, HashMap},
    fmt,
};

use netsplit_observe::NodeView;
use netsplit_plan::{NodeIndex, TestnetPlan};
use serde::{Deserialize, Serialize};

/// The maximum number of listed edges of each kind, which is enough for a mesh of 64 nodes. The others are
/// only counted.
const MAX_LISTED: usize = 2_016;

/// A connection between two nodes, with the smaller index first.
pub type Edge = [NodeIndex; 2];

/// The actual connections, compared with the topology. The JSON keys are stable: you may add keys, but never
/// rename one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Graph {
    /// The number of edges in the topology; 0 without one.
    pub asked: usize,
    pub formed: Edges,
    /// The edges of the topology that were not formed.
    pub missing: Edges,
    /// The edges that were formed, but are not in the topology.
    pub extra: Edges,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Edges {
    pub count: usize,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub listed: Vec<Edge>,
}

impl Edges {
    fn of<'a>(edges: impl Iterator<Item = &'a Edge> + Clone) -> Self {
        let count = edges.clone().count();
        Self { count, listed: edges.step_by(count.div_ceil(MAX_LISTED).max(1)).copied().collect() }
    }
}

/// Returns the sessions that both of their ends report.
pub fn sessions(views: &[NodeView]) -> BTreeSet<Edge> {
    let indices: HashMap<&str, NodeIndex> = views.iter().map(|view| view.name.as_str()).zip(0..).collect();
    let mut reported = BTreeSet::new();
    for (node, view) in views.iter().enumerate().filter(|(_, view)| view.following) {
        reported.extend(view.neighbours.iter().filter_map(|name| Some([node, *indices.get(name.as_str())?])));
    }
    reported.iter().filter(|[a, b]| a < b && reported.contains(&[*b, *a])).copied().collect()
}

impl Graph {
    pub(crate) fn of(plan: &TestnetPlan, views: &[NodeView]) -> Self {
        let asked = plan.nodes.iter().flat_map(|node| node.peers.iter().map(|peer| [node.index, *peer]));
        Self::compare(&asked.filter(|[a, b]| a < b).collect(), &sessions(views))
    }

    fn compare(asked: &BTreeSet<Edge>, formed: &BTreeSet<Edge>) -> Self {
        Self {
            asked: asked.len(),
            formed: Edges::of(formed.iter()),
            missing: Edges::of(asked.difference(formed)),
            extra: Edges::of(formed.difference(asked).filter(|_| !asked.is_empty())),
        }
    }

    pub fn is_as_asked(&self) -> bool {
        self.missing.count + self.extra.count == 0
    }

    /// Returns a copy that has only the counts.
    #[must_use]
    pub fn brief(&self) -> Self {
        let count = |edges: &Edges| Edges { count: edges.count, listed: Vec::new() };
        Self {
            asked: self.asked,
            formed: count(&self.formed),
            missing: count(&self.missing),
            extra: count(&self.extra),
        }
    }
}

impl fmt::Display for Graph {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} sessions before any fault", self.formed.count)?;
        match self.asked {
            0 => Ok(()),
            _ if self.is_as_asked() => f.write_str(", as the topology asks"),
            asked => write!(
                f,
                ": {} of the {asked} in the topology are missing, and {} others are not in the topology",
                self.missing.count, self.extra.count
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_session_counts_if_both_ends_report_it() {
        let view = |(name, others): (&str, &str)| NodeView {
            name: name.to_owned(),
            following: true,
            neighbours: others.split(' ').map(str::to_owned).collect(),
            ..NodeView::default()
        };
        let formed = sessions(&[("a", "b c stranger"), ("b", "a c"), ("c", "a")].map(view));
        let graph = Graph::compare(&BTreeSet::from([[0, 1], [1, 2]]), &formed);
        assert_eq!((&graph.missing.listed[..], &graph.extra.listed[..]), (&[[1, 2]][..], &[[0, 2]][..]));
        assert!(!graph.is_as_asked() && Graph::compare(&formed, &formed).is_as_asked());
    }
}

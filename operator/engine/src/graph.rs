//! Compares the peer connections (sessions) that nodes have with those that their topology specifies.

use std::collections::{BTreeSet, HashMap};

use netsplit_observe::NodeView;
use netsplit_outcome::{Edge, Graph};
use netsplit_plan::{NodeIndex, TestnetPlan};

/// Returns the sessions that both of their ends report.
pub fn sessions(views: &[NodeView]) -> BTreeSet<Edge> {
    let indices: HashMap<&str, NodeIndex> = views.iter().map(|view| view.name.as_str()).zip(0..).collect();
    let mut reported = BTreeSet::new();
    for (node, view) in views.iter().enumerate().filter(|(_, view)| view.following) {
        reported.extend(view.neighbours.iter().filter_map(|name| Some([node, *indices.get(name.as_str())?])));
    }
    reported.iter().filter(|[a, b]| a < b && reported.contains(&[*b, *a])).copied().collect()
}

pub(crate) fn of(plan: &TestnetPlan, views: &[NodeView]) -> Graph {
    let asked = plan.nodes.iter().flat_map(|node| node.peers.iter().map(|peer| [node.index, *peer]));
    Graph::compare(&asked.filter(|[a, b]| a < b).collect(), &sessions(views))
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

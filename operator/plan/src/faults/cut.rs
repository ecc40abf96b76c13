//! Links that carry nothing: a partition, or a cut from some nodes to others.

use std::fmt::{self, Display};

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{Kind, Words, joined};

/// Every directed link from a node in `from` to another node in `to`. In a plan both are sorted and have no
/// duplicates.
///
/// A rectangle instead of pairs keeps a half/half cut of 100 nodes at two sets of 50 instead of 5,000
/// entries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct LinkSet<N = NodeIndex> {
    pub from: Vec<N>,
    pub to: Vec<N>,
}

impl<N: PartialEq> LinkSet<N> {
    /// Returns whether the set contains the directed link between two different nodes. The lists of nodes need
    /// not be sorted.
    pub fn covers(&self, from: &N, to: &N) -> bool {
        self.targets_of(from).contains(to)
    }

    /// Returns the nodes to which the set's links lead from `node`. The result may include `node` itself.
    pub(crate) fn targets_of(&self, node: &N) -> &[N] {
        if self.from.contains(node) { self.to.as_slice() } else { &[] }
    }
}

impl<N: Clone + Ord> LinkSet<N> {
    /// One rectangle a side, to all other sides together: n rectangles instead of n * (n - 1).
    pub(super) fn between_sides(sides: &[Vec<N>]) -> Vec<Self> {
        let others = |place: usize| -> Vec<N> {
            let others = sides.iter().enumerate().filter(|(n, _)| *n != place);
            let mut nodes: Vec<N> = others.flat_map(|(_, side)| side).cloned().collect();
            nodes.sort_unstable();
            nodes
        };
        let link_sets = sides.iter().enumerate().map(|(n, side)| Self { from: side.clone(), to: others(n) });
        link_sets.filter(|link_set| !link_set.to.is_empty()).collect()
    }

    /// From the first nodes to the second, and back unless `one_way`.
    pub(super) fn between(from: &[N], to: &[N], one_way: bool) -> Vec<Self> {
        let there = Self { from: from.to_vec(), to: to.to_vec() };
        if one_way {
            return vec![there];
        }
        let back = Self { from: to.to_vec(), to: from.to_vec() };
        vec![there, back]
    }
}

/// Every packet on these links is lost. Faults compose by union, so their order never matters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutFault<N = NodeIndex> {
    pub link_sets: Vec<LinkSet<N>>,
}

impl<N> Kind<N> for CutFault<N> {
    fn link_sets(&self) -> &[LinkSet<N>] {
        &self.link_sets
    }

    fn words(&self) -> Words {
        Words {
            targets: "links",
            healed: "open",
            proof: "drops counted, nothing crosses, control probes pass",
            witness: "the link agent",
        }
    }
}

impl<N: Display> Display for CutFault<N> {
    /// `a,b -> c; c -> a,b`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&sides(&self.link_sets))
    }
}

/// Both ends of each rectangle. Of a partition with more than two sides only the sides: 200 single nodes
/// would otherwise be named 200 times each.
pub(super) fn sides<N: Display>(link_sets: &[LinkSet<N>]) -> String {
    if link_sets.len() > 2 {
        return link_sets.iter().map(|link_set| joined(&link_set.from, ",")).collect::<Vec<_>>().join(" | ");
    }
    let ends =
        |link_set: &LinkSet<N>| format!("{} -> {}", joined(&link_set.from, ","), joined(&link_set.to, ","));
    link_sets.iter().map(ends).collect::<Vec<_>>().join("; ")
}

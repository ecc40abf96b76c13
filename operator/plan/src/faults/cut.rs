//! Faults that drop all packets on some links: a partition, or a cut from some nodes to others.

use std::fmt::{self, Display};

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{Kind, Words, joined};

/// The set of all directed links from a node in `from` to another node in `to`. In a plan, both lists are
/// sorted and have no duplicates.
///
/// With this representation, cutting 100 nodes in half takes two sets with 50 nodes at each end, instead of
/// 5,000 pairs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(bound = "N: crate::spans::Index")]
pub struct LinkSet<N = NodeIndex> {
    #[serde(with = "crate::spans")]
    pub from: Vec<N>,
    #[serde(with = "crate::spans")]
    pub to: Vec<N>,
}

impl<N: PartialEq> LinkSet<N> {
    /// Returns whether the set contains the directed link between two different nodes. The lists of nodes
    /// need not be sorted.
    pub fn covers(&self, from: &N, to: &N) -> bool {
        self.targets_of(from).contains(to)
    }

    /// Returns the nodes to which the set's links lead from `node`. The result may include `node` itself.
    pub(crate) fn targets_of(&self, node: &N) -> &[N] {
        if self.from.contains(node) { self.to.as_slice() } else { &[] }
    }
}

impl<N: Clone + Ord> LinkSet<N> {
    /// Returns the links between the sides of a partition. Each side gets one set that leads to all other
    /// sides, so n sides need n sets instead of n * (n - 1).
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

    /// Returns the links from `from` to `to`, and the reverse links unless `one_way` is set.
    pub(super) fn between(from: &[N], to: &[N], one_way: bool) -> Vec<Self> {
        let there = Self { from: from.to_vec(), to: to.to_vec() };
        if one_way {
            return vec![there];
        }
        let back = Self { from: to.to_vec(), to: from.to_vec() };
        vec![there, back]
    }
}

/// A fault that drops every packet on these links. Cuts compose by union, so their order never matters.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "N: crate::spans::Index")]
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
    /// Writes a text such as `a,b -> c; c -> a,b`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&sides(&self.link_sets))
    }
}

/// Describes both ends of each link set. For a partition with more than two sides, it lists only the sides,
/// because 200 single nodes would otherwise be named 200 times each.
pub(super) fn sides<N: Display>(link_sets: &[LinkSet<N>]) -> String {
    if link_sets.len() > 2 {
        return link_sets.iter().map(|link_set| joined(&link_set.from, ",")).collect::<Vec<_>>().join(" | ");
    }
    let ends =
        |link_set: &LinkSet<N>| format!("{} -> {}", joined(&link_set.from, ","), joined(&link_set.to, ","));
    link_sets.iter().map(ends).collect::<Vec<_>>().join("; ")
}

//! The peer connections (sessions) that nodes had, compared with those of their topology.

use std::{collections::BTreeSet, fmt};

use netsplit_plan::NodeIndex;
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

impl Graph {
    pub fn compare(asked: &BTreeSet<Edge>, formed: &BTreeSet<Edge>) -> Self {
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

//! Which nodes are neighbours.

mod graph;

use serde::{Deserialize, Serialize};

use self::graph::{Detail, Graph};
pub(crate) use self::graph::{Reach, select};
use crate::capabilities::Feature;
use crate::check::NodeTable;
use crate::testnet::{Role, Testnet};
use crate::units::Share;
use crate::valid::NodeIndex;

/// A word is that shape over all nodes, in the order of the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Topology {
    #[default]
    Mesh,
    Ring,
    Star,
    /// Two nodes are neighbours if any layer makes them so.
    #[serde(untagged)]
    Layers(Vec<Layer>),
}

/// A shape over the nodes that `nodes` selects, in that order; over all nodes without it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Layer {
    /// Each node with every other one.
    Mesh {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
    },
    /// Each node with the one before and the one after it.
    Ring {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
    },
    /// Each node with the first one.
    Star {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
    },
    /// Each node with `degree` random others.
    Regular {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        degree: u32,
    },
    /// Each node with the `degree` nearest on a ring; the share `rewire` of the longer edges leads anywhere.
    SmallWorld {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        degree: u32,
        rewire: Share,
    },
    /// The `hubs` are a mesh, and each other node has `uplinks` of them.
    SuperPeers {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        hubs: Vec<String>,
        uplinks: u32,
    },
    /// Each node of the first selector with each of the second.
    Edges(Vec<[String; 2]>),
}

/// A mesh costs each node in proportion to its size.
pub const LARGEST_MESH: usize = 16;
const DEGREE: u32 = 8;
const LIGHT_DEGREE: usize = 3;

impl Topology {
    /// Few validators stay a mesh, so that a partition cannot part those of one side.
    pub(crate) fn default_for(testnet: &Testnet) -> Self {
        let table = NodeTable::of(testnet);
        if table.nodes().len() <= LARGEST_MESH
            || !testnet.capabilities().has(Feature::PeerProtocol)
            || testnet.discovery.is_some()
        {
            return Self::Mesh;
        }
        let (light, relays): (Vec<_>, Vec<_>) =
            (0..table.nodes().len()).partition(|node| table.role(*node) == Role::Light);
        let groups = testnet.nodes.iter().filter(|group| group.role != Role::Light && group.count > 0);
        let nodes = groups.map(|group| group.name.clone()).collect();
        let mut layers = vec![if relays.len() <= LARGEST_MESH {
            Layer::Mesh { nodes }
        } else {
            Layer::Regular { nodes, degree: DEGREE }
        }];
        if table.find("role:validator").is_ok_and(|validators| validators.len() <= LARGEST_MESH) {
            layers.push(Layer::Mesh { nodes: vec!["role:validator".to_owned()] });
        }
        let uplinks = light.iter().flat_map(|node| [node; LIGHT_DEGREE]).zip(relays.iter().cycle());
        layers.push(Layer::Edges(
            uplinks.map(|(a, b)| [a, b].map(|node| table.name(*node).to_owned())).collect(),
        ));
        Self::Layers(layers)
    }

    pub(crate) fn layers(&self) -> Vec<Layer> {
        let nodes = Vec::new();
        match self {
            Self::Mesh => vec![Layer::Mesh { nodes }],
            Self::Ring => vec![Layer::Ring { nodes }],
            Self::Star => vec![Layer::Star { nodes }],
            Self::Layers(layers) => layers.clone(),
        }
    }
}

/// The neighbours of each node of a valid testnet: ascending, symmetric, and the same for the same seed.
/// With discovery no node has any.
pub fn neighbours(testnet: &Testnet) -> Vec<Vec<NodeIndex>> {
    let layers = if testnet.discovery.is_some() { Vec::new() } else { testnet.topology().layers() };
    Graph::of(&layers, &NodeTable::of(testnet), Detail::Whole).0.into_lists()
}

//! Topologies, which determine which nodes are neighbours.

mod graph;

use serde::{Deserialize, Serialize};

use self::graph::{Detail, Graph};
pub(crate) use self::graph::{Reach, select};
use crate::capabilities::Feature;
use crate::check::NodeTable;
use crate::testnet::{Role, Testnet};
use crate::units::Share;
use crate::valid::NodeIndex;

/// The topology of a testnet. A single word applies that shape to all nodes, in the order of the spec.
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

/// A shape that connects the nodes that `nodes` selects, in that order. Without `nodes`, it connects all
/// nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Layer {
    /// Each node is connected to every other one.
    Mesh {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
    },
    /// Each node is connected to the previous and the next one.
    Ring {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
    },
    /// Each node is connected to the first one.
    Star {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
    },
    /// Each node is connected to `degree` random others.
    Regular {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        degree: u32,
    },
    /// Each node is connected to its `degree` nearest nodes on a ring. The share `rewire` of the longer edges
    /// is then redirected to random nodes.
    SmallWorld {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        degree: u32,
        rewire: Share,
    },
    /// The `hubs` form a mesh, and each other node is connected to `uplinks` of them.
    SuperPeers {
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        nodes: Vec<String>,
        hubs: Vec<String>,
        uplinks: u32,
    },
    /// In each pair, every node of the first selector is connected to every node of the second.
    Edges(Vec<[String; 2]>),
}

/// The largest number of nodes that form a mesh by default. Each node's work grows with the size of the mesh.
pub const LARGEST_MESH: usize = 16;
const DEGREE: u32 = 8;
const LIGHT_DEGREE: usize = 3;

impl Topology {
    /// Returns the default topology. If there are few validators, they form a mesh even in a large testnet,
    /// so that a partition cannot disconnect the validators on the same side.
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

/// Returns the neighbours of each node of a valid testnet, in ascending order. The result is symmetric, and
/// the same for the same seed. With discovery, all lists are empty.
pub fn neighbours(testnet: &Testnet) -> Vec<Vec<NodeIndex>> {
    let layers = if testnet.discovery.is_some() { Vec::new() } else { testnet.topology().layers() };
    Graph::of(&layers, &NodeTable::of(testnet), Detail::Whole).0.into_lists()
}

//! The settings for peer discovery, with which nodes find their peers themselves instead of using a topology.

use serde::{Deserialize, Serialize};

use crate::check::NodeTable;
use crate::form::{Form, HasForm, Written, between, list, words};
use crate::read::topology::some_nodes;
use crate::testnet::Testnet;
use crate::topology::select;
use crate::valid::NodeIndex;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Discovery {
    /// The nodes or groups that every node knows when it starts. The default is the first node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[field(form = some_nodes(), or = Vec::new())]
    pub seeds: Vec<String>,
    /// The methods by which nodes are found. The default is `list`, `gossip` and `udp`.
    #[field(form = list("methods", 4, DiscoveryMethod::form).with("minItems", 1), or = Self::default().by)]
    pub by: Vec<DiscoveryMethod>,
    /// The number of sessions that each node opens. The default is 8.
    #[field(form = between(2, 32), or = Self::default().outbound)]
    pub outbound: u32,
    /// Addresses that share this many leading bits form a netgroup, and a node dials only one address in
    /// each. By default, the whole address counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, 128))]
    pub netgroup_prefix: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum DiscoveryMethod {
    List,
    Dns,
    Gossip,
    Udp,
}

impl HasForm for DiscoveryMethod {
    fn form() -> Form<Self> {
        let word = |method| match method {
            Self::List => "list",
            Self::Dns => "dns",
            Self::Gossip => "gossip",
            Self::Udp => "udp",
        };
        words("method", &[Self::List, Self::Dns, Self::Gossip, Self::Udp], word)
    }
}

impl Default for Discovery {
    fn default() -> Self {
        let by = vec![DiscoveryMethod::List, DiscoveryMethod::Gossip, DiscoveryMethod::Udp];
        Self { seeds: Vec::new(), by, outbound: 8, netgroup_prefix: None }
    }
}

impl Discovery {
    pub fn uses(&self, method: DiscoveryMethod) -> bool {
        self.by.contains(&method)
    }

    pub fn finds_only_seeds(&self) -> bool {
        self.by.iter().all(|method| *method == DiscoveryMethod::List)
    }

    /// Returns the nodes that `seeds` selects. This cannot fail for a valid testnet.
    pub fn seed_nodes(&self, testnet: &Testnet) -> Result<Vec<NodeIndex>, String> {
        self.seeds_in(&NodeTable::of(testnet))
    }

    pub(crate) fn seeds_in(&self, table: &NodeTable) -> Result<Vec<NodeIndex>, String> {
        if self.seeds.is_empty() { Ok(vec![0]) } else { select(table, &self.seeds) }
    }
}

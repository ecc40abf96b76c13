//! Nodes that find their peers themselves, in place of a topology.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::check::NodeTable;
use crate::testnet::Testnet;
use crate::topology::select;
use crate::valid::NodeIndex;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Discovery {
    /// Selectors; the first node without any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seeds: Vec<String>,
    pub by: Vec<DiscoveryMethod>,
    /// Sessions that each node opens.
    pub outbound: u32,
    /// The leading bits that the addresses of a netgroup share; the whole address without it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub netgroup_prefix: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub enum DiscoveryMethod {
    List,
    Dns,
    Gossip,
    Udp,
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

    /// The nodes that `seeds` selects. A valid testnet gives no error.
    pub fn seed_nodes(&self, testnet: &Testnet) -> Result<Vec<NodeIndex>, String> {
        self.seeds_in(&NodeTable::of(testnet))
    }

    pub(crate) fn seeds_in(&self, table: &NodeTable) -> Result<Vec<NodeIndex>, String> {
        if self.seeds.is_empty() { Ok(vec![0]) } else { select(table, &self.seeds) }
    }
}

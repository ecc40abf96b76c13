//! The settings with which a node discovers peers other than those that its configuration lists.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::PEER_PORT;
use crate::problems::{Checks, is_host_port};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct DiscoveryConfig {
    /// The nodes to contact first, each as `host:port`.
    pub seeds: Vec<String>,
    /// A DNS name that resolves to nodes with the same peer port as this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns_seed: Option<String>,
    /// The DNS servers to query for `dns_seed`. If the list is empty, the system's resolver is used.
    pub dns_servers: Vec<SocketAddr>,
    /// The address on which this node answers DNS queries for `dns_seed` with nodes that it knows.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub dns_listen: Option<SocketAddr>,
    /// Whether peers exchange the addresses of other nodes in their sessions.
    pub gossip: bool,
    /// Whether nodes ask each other for neighbours over UDP.
    pub find_node: bool,
    /// The number of outbound sessions that this node opens.
    pub outbound: usize,
    /// The number of inbound sessions that this node keeps. Further sessions, up to a total of
    /// `peer.limits.max_peers`, are served only briefly.
    pub inbound: usize,
    /// The length in bits of the address prefix that defines a netgroup. The node opens at most one outbound
    /// session to each netgroup.
    pub netgroup_prefix: u8,
}

impl Default for DiscoveryConfig {
    fn default() -> Self {
        Self {
            seeds: Vec::new(),
            dns_seed: None,
            dns_servers: Vec::new(),
            dns_listen: None,
            gossip: true,
            find_node: true,
            outbound: 8,
            inbound: 24,
            netgroup_prefix: 128,
        }
    }
}

impl DiscoveryConfig {
    pub(crate) fn check(&self, listen: SocketAddr, checks: &mut Checks) {
        for (index, seed) in self.seeds.iter().enumerate() {
            let rule = format!("is {seed:?}, must be host:port, such as \"10.0.0.1:{PEER_PORT}\"");
            checks.require(is_host_port(seed), format!("peer.discovery.seeds[{index}]"), rule);
        }
        checks.require(
            self.dns_seed.is_some() || (self.dns_servers.is_empty() && self.dns_listen.is_none()),
            "peer.discovery.dns_seed",
            "is missing, and dns_servers or dns_listen is set",
        );
        checks.require(
            self.dns_seed.is_some() || !self.seeds.is_empty() || !listen.ip().is_unspecified(),
            "peer.listen",
            "must name one address: a node without seeds cannot tell at which others reach it",
        );
        checks.require(self.outbound > 0, "peer.discovery.outbound", "is 0, must be at least 1");
        checks.require(self.netgroup_prefix <= 128, "peer.discovery.netgroup_prefix", "must be at most 128");
    }
}

//! Configures how a node finds its peers, either from the topology or by discovery.

use std::net::SocketAddr;

use netsplit_config::{
    ALL_VOTES_VARIABLE, DNS_PORT, DiscoveryConfig, PEER_PORT, PeerAddress, PeerConfig, PeerLimits,
};
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::{Discovery, DiscoveryMethod, LARGEST_MESH, Role};

use super::keys::{Purpose, derive};
use netsplit_chain_api::launch::{ArtifactsError, NodeHost, at_port, neighbours};

/// The DNS name that the seed nodes serve if the backend has no DNS. The `.test` domain is reserved (RFC
/// 2606).
const SEED_NAME: &str = "seed.netsplit.test";
/// The number of inbound slots per outbound connection. With this many, most nodes have room for a new peer.
const INBOUND_FOR_EACH_OUTBOUND: usize = 3;
/// The largest testnet in which sending all votes to the full nodes puts no noticeable load on the host.
const FEW_NODES: usize = 32;

/// Returns a node's environment variables.
///
/// In a small testnet whose validators need relays, or may need them after a cut, the full nodes receive all
/// votes. A spare path through them then works immediately.
pub(super) fn environment(plan: &TestnetPlan, node: &PlannedNode) -> Vec<(String, String)> {
    let needs_relay = |one: &PlannedNode| {
        plan.validators().any(|other| other.index != one.index && !one.peers.contains(&other.index))
    };
    // With discovery, a node's settings must not depend on the number of nodes, so that the testnet can grow
    // without restarts.
    let is_small = plan.discovery.is_none() && plan.nodes.len() <= FEW_NODES;
    let has_long_paths = || {
        let mut full_nodes = plan.nodes.iter().filter(|one| one.role == Role::Full);
        // If the testnet is small enough to default to a mesh, the user chose another topology for its paths.
        plan.validators().any(needs_relay) || plan.nodes.len() <= LARGEST_MESH && full_nodes.any(needs_relay)
    };
    if node.role == Role::Full && is_small && has_long_paths() {
        vec![(ALL_VOTES_VARIABLE.to_owned(), "1".to_owned())]
    } else {
        Vec::new()
    }
}

pub(super) fn config(
    plan: &TestnetPlan,
    hosts: &[NodeHost],
    node: &PlannedNode,
) -> Result<PeerConfig, ArtifactsError> {
    let peer = |(peer, host): (&PlannedNode, &NodeHost)| PeerAddress {
        name: peer.name.clone(),
        key: derive(plan.seed, Purpose::Node, &peer.name).public(),
        address: at_port(&host.host, PEER_PORT),
    };
    let peers: Vec<_> = neighbours(plan, hosts, node)?.into_iter().map(peer).collect();
    let discovery = plan.discovery.as_ref().map(|asked| discovery(asked, plan, hosts, node));
    let defaults = PeerLimits::default();
    let kept = discovery.as_ref().map_or(0, |discovery| discovery.inbound);
    // A mesh of many nodes needs room for all of them.
    let limits = PeerLimits { max_peers: defaults.max_peers.max(peers.len()) + kept, ..defaults };
    Ok(PeerConfig {
        listen: SocketAddr::new(hosts[node.index].bind, PEER_PORT),
        limits,
        peers,
        discovery,
        dandelion: plan.dandelion,
    })
}

fn discovery(
    asked: &Discovery,
    plan: &TestnetPlan,
    hosts: &[NodeHost],
    node: &PlannedNode,
) -> DiscoveryConfig {
    let (own, seeds) = (&hosts[node.index], plan.seed_nodes.iter().map(|seed| &hosts[*seed]));
    let (defaults, outbound) = (DiscoveryConfig::default(), asked.outbound as usize);
    let mut config = DiscoveryConfig {
        gossip: asked.uses(DiscoveryMethod::Gossip),
        find_node: asked.uses(DiscoveryMethod::Udp),
        outbound,
        inbound: if asked.finds_only_seeds() {
            plan.nodes.len()
        } else {
            INBOUND_FOR_EACH_OUTBOUND * outbound
        },
        netgroup_prefix: asked.netgroup_prefix.map_or(defaults.netgroup_prefix, |bits| bits as u8),
        ..defaults
    };
    if asked.uses(DiscoveryMethod::List) {
        config.seeds = seeds.clone().map(|seed| at_port(&seed.host, PEER_PORT)).collect();
    }
    if asked.uses(DiscoveryMethod::Dns) {
        config.dns_seed = Some(own.all_nodes.as_deref().unwrap_or(SEED_NAME).to_owned());
        if own.all_nodes.is_none() {
            let server = |host: &NodeHost| SocketAddr::new(host.bind, DNS_PORT);
            config.dns_servers = seeds.map(server).collect();
            config.dns_listen = plan.seed_nodes.contains(&node.index).then(|| server(own));
        }
    }
    config
}

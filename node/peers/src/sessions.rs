//! Derives the settings of the peer sessions from the genesis and the node's configuration.

use std::time::Duration;

use netsplit_config::{Genesis, NodeConfig, PeerLimits};
use netsplit_core::{Hash, SecretKey};
use netsplit_net::{Limits, NetConfig, StaticPeer, Timing};

/// Returns the network configuration of the node that has `key`.
pub fn net_config(config: &NodeConfig, genesis: &Genesis, key: &SecretKey, chain_id: Hash) -> NetConfig {
    let PeerLimits {
        max_peers,
        connect_timeout_ms,
        keepalive_interval_ms,
        keepalive_timeout_ms,
        reconnect_min_ms,
        reconnect_max_ms,
        ..
    } = config.peer.limits;
    let ms = Duration::from_millis;
    let peers = config.peer.peers.iter().map(|peer| StaticPeer {
        name: peer.name.clone(),
        key: peer.key,
        address: peer.address.clone(),
    });
    NetConfig {
        key: key.clone(),
        name: config.name.clone(),
        agent: concat!("netsplit-node/", env!("CARGO_PKG_VERSION")).to_owned(),
        chain_id,
        chain_name: genesis.chain_name.clone(),
        listen: config.peer.listen,
        peers: peers.collect(),
        strangers: config.peer.discovery.as_ref().map_or(0, |found| found.outbound + found.inbound),
        light: config.is_light(),
        limits: Limits { max_inbound_peers: max_peers, ..Limits::default() },
        timing: Timing {
            connect_timeout: ms(connect_timeout_ms),
            keepalive_interval: ms(keepalive_interval_ms),
            keepalive_timeout: ms(keepalive_timeout_ms),
            retry: ms(reconnect_min_ms)..ms(reconnect_max_ms),
            ..Timing::default()
        },
        seed: rand::random(),
    }
}

//! Tests whole networks under virtual time, and single nodes that receive hostile input.

mod hostile;
mod networks;
mod world;

use std::net::SocketAddr;

use netsplit_core::{Hash, SecretKey};

use crate::{Config, Millis};

const START: Millis = 1_800_000_000_000;

/// Returns the configuration of a test node. Each node is in a netgroup of its own.
fn config(node: usize, seed: u64) -> Config {
    let bytes = |purpose| blake3::derive_key(purpose, format!("{node} {seed}").as_bytes());
    Config {
        key: SecretKey::from_seed(bytes("key")),
        name: format!("node-{node}"),
        address: SocketAddr::from(([10, (node >> 8) as u8, node as u8, 1], 26600)),
        chain_id: Hash::ZERO,
        is_listed: true,
        gossip: true,
        find_node: true,
        outbound: 4,
        inbound: 12,
        netgroup_prefix: 24,
        stale_after: 3_000,
        seed: bytes("seed"),
    }
}

/// Returns the configuration of a Sybil node. All Sybil nodes share two netgroups.
fn sybil(node: usize, seed: u64) -> Config {
    Config { address: SocketAddr::from(([10, 200, node as u8 % 2, 1], node as u16)), ..config(node, seed) }
}

//! Networks under virtual time, and single nodes that are lied to.

mod hostile;
mod networks;
mod world;

use std::net::SocketAddr;

use netsplit_core::{Hash, SecretKey};

use crate::{Config, Millis};

const START: Millis = 1_800_000_000_000;

/// Each node has a netgroup of its own.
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

/// One of many keys in one of two netgroups.
fn sybil(node: usize, seed: u64) -> Config {
    Config { address: SocketAddr::from(([10, 200, node as u8 % 2, 1], node as u16)), ..config(node, seed) }
}

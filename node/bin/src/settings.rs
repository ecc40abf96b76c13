//! From genesis and configuration to the settings of consensus and network.

use std::time::Duration;

use netsplit_bft::{EngineConfig, Timeouts};
use netsplit_config::{ConsensusParams, Genesis, NodeConfig, PeerLimits};
use netsplit_core::{Hash, SecretKey};
use netsplit_net::{Limits, NetConfig, StaticPeer, Timing};
use netsplit_store::{Chain, RocksStore};

pub(crate) fn engine_config(
    genesis: &Genesis,
    chain: &Chain<RocksStore>,
    key: Option<SecretKey>,
) -> EngineConfig {
    let validators = (*chain.validators(chain.height() + 1)).clone();
    let ms = Duration::from_millis;
    let ConsensusParams {
        block_time_ms,
        propose_timeout_ms,
        prevote_timeout_ms,
        precommit_timeout_ms,
        timeout_delta_ms,
        max_block_bytes,
        ..
    } = genesis.consensus;
    let defaults = Timeouts::default();
    let longest = propose_timeout_ms.max(prevote_timeout_ms).max(precommit_timeout_ms);
    let mut config = EngineConfig::new(chain.chain_id(), validators);
    config.validator_key = key;
    config.block_time = ms(block_time_ms);
    config.max_block_bytes = max_block_bytes as usize;
    config.seed = rand::random();
    config.timeouts = Timeouts {
        // The proposer waits for the block time first, so that it counts in addition to the timeout.
        propose: ms(propose_timeout_ms + block_time_ms),
        propose_delta: ms(timeout_delta_ms),
        prevote: ms(prevote_timeout_ms),
        prevote_delta: ms(timeout_delta_ms),
        precommit: ms(precommit_timeout_ms),
        precommit_delta: ms(timeout_delta_ms),
        max: defaults.max.max(ms(longest + block_time_ms)),
        ..defaults
    };
    config
}

pub(crate) fn net_config(
    config: &NodeConfig,
    genesis: &Genesis,
    key: &SecretKey,
    chain_id: Hash,
) -> NetConfig {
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

//! The status fields that both full and light nodes report.

use std::time::{Duration, Instant};

use netsplit_config::Role;
use netsplit_core::{Hash, PublicKey};
use netsplit_net::NetHandle;
use netsplit_proto::node as wire;
use nix::time::ClockId;

use crate::convert::{bytes_of, peer};
use netsplit_node_runtime::clock::Clock;

/// The part of a status that does not depend on the chain's height.
pub struct About {
    pub name: String,
    pub roles: Vec<Role>,
    pub chain_name: String,
    pub chain_id: Hash,
    pub node_key: PublicKey,
    pub validator: Option<PublicKey>,
    pub net: NetHandle,
    pub started: Instant,
    pub clock: Clock,
}

impl About {
    pub(crate) fn status(&self, rest: wire::Status) -> wire::Status {
        wire::Status {
            name: self.name.clone(),
            version: env!("CARGO_PKG_VERSION").to_owned(),
            roles: self.roles.iter().map(|role| format!("{role:?}").to_lowercase()).collect(),
            chain_name: self.chain_name.clone(),
            genesis_hash: bytes_of(&self.chain_id),
            peers: self.net.peers().into_iter().map(peer).collect(),
            uptime_ms: self.started.elapsed().as_millis() as u64,
            validator_address: self.validator.map_or_default(|key| key.to_string()),
            node_key: self.node_key.to_string(),
            time_ms: (self.clock)(),
            cpu_ms: ClockId::CLOCK_PROCESS_CPUTIME_ID
                .now()
                .map_or(0, |used| Duration::from(used).as_millis() as u64),
            ..rest
        }
    }
}

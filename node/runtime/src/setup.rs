//! The configuration, genesis and keys with which a node starts.

use std::path::Path;

use anyhow::Context as _;
use netsplit_config::{Genesis, NodeConfig};
use netsplit_core::SecretKey;
use netsplit_core::ledger::GenesisParts;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;

/// Everything that a node starts with. It has been validated, and does not change while the node runs.
pub struct Setup {
    pub config: NodeConfig,
    pub genesis: Genesis,
    pub parts: GenesisParts,
    pub identity: Identity,
    pub clock: Clock,
    pub stop: CancellationToken,
}

/// The node's keys.
#[derive(Debug)]
pub struct Identity {
    pub node: SecretKey,
    pub validator: Option<SecretKey>,
}

impl Identity {
    /// Reads the key files that the configuration names.
    pub fn load(config: &NodeConfig) -> anyhow::Result<Self> {
        let node = read_key(&config.node_key_file)?;
        let validator = config.validator_key_file.as_deref().map(read_key).transpose()?;
        Ok(Self { node, validator })
    }
}

fn read_key(file: &Path) -> anyhow::Result<SecretKey> {
    let text = std::fs::read_to_string(file)
        .with_context(|| format!("cannot read the key file {}", file.display()))?;
    SecretKey::from_file_text(&text).with_context(|| format!("{} is no key file", file.display()))
}

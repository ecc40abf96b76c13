//! One node from its configuration to its end.

use std::path::Path;

use anyhow::{Context as _, anyhow};
use netsplit_config::{Genesis, NodeConfig};
use netsplit_core::SecretKey;
use netsplit_core::ledger::GenesisParts;
use tokio_util::sync::CancellationToken;

use crate::clock::Clock;
use crate::{forget, full, light};

/// What a node starts from.
pub(crate) struct Setup {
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

/// Runs a node until `stop` is cancelled, or until its store, log or consensus fails, which is an error.
pub async fn run(
    config: NodeConfig,
    genesis: Genesis,
    identity: Identity,
    clock: Clock,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let parts = genesis.parts().map_err(|problems| anyhow!("the genesis breaks its rules: {problems:?}"))?;
    let data = &config.data_dir;
    std::fs::create_dir_all(data)
        .with_context(|| format!("cannot make the data folder {}", data.display()))?;
    if identity.validator.is_none() {
        forget::finish(data)?;
    }
    anyhow::ensure!(
        !(config.is_light() && parts.rules.is_work()),
        "a light node needs validators, and this chain has miners"
    );
    let setup = Setup { config, genesis, parts, identity, clock, stop };
    if setup.config.is_light() { light::run(&setup).await } else { full::run(&setup).await }
}

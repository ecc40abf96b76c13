//! The entry point that runs a node from its configuration until it stops.

use anyhow::{Context as _, anyhow};
use futures::future::LocalBoxFuture;
use netsplit_config::{Genesis, NodeConfig};
use tokio_util::sync::CancellationToken;

use crate::faults::wipe;
use crate::{full, light};
use netsplit_node_runtime::clock::Clock;
use netsplit_node_runtime::setup::{Identity, Setup};

/// Runs a node until `stop` is cancelled. Returns an error if its store, its log or its consensus fails.
pub fn run(
    config: NodeConfig,
    genesis: Genesis,
    identity: Identity,
    clock: Clock,
    stop: CancellationToken,
) -> LocalBoxFuture<'static, anyhow::Result<()>> {
    Box::pin(async move {
        let parts =
            genesis.parts().map_err(|problems| anyhow!("the genesis breaks its rules: {problems:?}"))?;
        let data = &config.data_dir;
        std::fs::create_dir_all(data)
            .with_context(|| format!("cannot make the data folder {}", data.display()))?;
        if identity.validator.is_none() {
            wipe::finish(data)?;
        }
        anyhow::ensure!(
            !(config.is_light() && parts.rules.is_work()),
            "a light node needs validators, and this chain has miners"
        );
        let setup = Setup { config, genesis, parts, identity, clock, stop };
        if setup.config.is_light() { light::run(&setup).await } else { full::run(&setup).await }
    })
}

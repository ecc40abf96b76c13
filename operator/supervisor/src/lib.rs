//! The supervisor, which is the process that owns a testnet on this machine. It starts the backend and the
//! nodes, observes the nodes, renews the faults' leases, runs experiments and load, and serves the control
//! socket. The command line controls a testnet only through the supervisor, and also uses this crate's public
//! modules.

mod addresses;
mod ceremony;
mod control;
mod exec;
mod experiment;
mod forward;
mod genesis;
pub mod images;
mod launch;
pub mod lease;
mod members;
mod memory;
mod metrics_stack;
mod processes;
pub mod programs;
mod testnet;
pub mod upgrades;
mod web;

use std::{path::Path, sync::Arc};

use anyhow::{Context as _, Result};
pub use ceremony::CeremonyCache;
pub use exec::{ExecAnswer, ExecRequest};
use futures::future::LocalBoxFuture;
pub use metrics_stack::program::check_prometheus;
use netsplit_chain_api::Catalog;
use netsplit_engine::Shutdown;
use netsplit_host::{lock, paths::TestnetDir};

use self::testnet::Testnet;

/// Returns a sentence for each address that has moved in the testnet's last start.
pub fn moved_addresses(dir: &TestnetDir) -> Result<Vec<String>> {
    Ok(addresses::Addresses::read(&dir.addresses_file())?.moves)
}

/// Runs the supervisor until the testnet is taken down. That happens on request, on a signal, or when the
/// testnet's owner or its network is gone.
pub fn run(root: &Path, catalog: Catalog) -> LocalBoxFuture<'_, Result<()>> {
    Box::pin(async move {
        let cache = CeremonyCache::take_from_stdin().context("cannot take the cache of `setup`")?;
        let dir = TestnetDir::at(root)?;
        let _lock = lock::take(&dir.lock_file())?.context("another supervisor owns this testnet")?;
        let spec = std::fs::read(dir.spec_file())
            .with_context(|| format!("cannot read {}", dir.spec_file().display()))?;
        let spec = netsplit_spec::Testnet::from_stored(&spec)
            .with_context(|| format!("{} is malformed", dir.spec_file().display()))?;
        let shutdown = Shutdown::on_signals()?;
        let testnet = Testnet::create(dir, spec, catalog).await?;

        let control = tokio::spawn(control::serve(Arc::clone(&testnet), shutdown.clone()));
        exec::serve(&testnet)?;
        let mut prometheus = None;
        let start = async {
            testnet.listen_for_nodes(&testnet.members()).await?;
            prometheus = web::start(&testnet).await?;
            testnet.start(cache).await
        };
        tokio::select! {
            started = start => match started {
                Ok(()) => {
                    let lost = testnet.watch_backend();
                    tokio::select! {
                        () = shutdown.asked() => {}
                        reason = lost => {
                            tracing::error!(reason, "the testnet is lost");
                            testnet.session().fail(reason).await;
                            shutdown.asked_within(testnet::FAILED_LINGER).await;
                        }
                    }
                }
                Err(error) => {
                    tracing::error!("{error:#}");
                    testnet.session().fail(format!("{error:#}")).await;
                    // The command line has to read the reason before the socket closes.
                    shutdown.asked_within(testnet::FAILED_LINGER).await;
                }
            },
            () = shutdown.asked() => {}
        }
        metrics_stack::targets::remove(&testnet.dir);
        testnet.members().monitor.end().await;
        let stopped = testnet.stop().await;
        if let Some(prometheus) = prometheus {
            prometheus.stop().await?;
        }
        control.abort();
        stopped
    })
}

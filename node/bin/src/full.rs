//! Starts, runs and stops a full node, which validates and stores every block.

use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Instant;

use anyhow::{Context as _, anyhow};
use netsplit_bft::Engine;
use netsplit_bft::wal::file::FileStorage;
use netsplit_chain::{Chain, Retention};
use netsplit_core::ledger::{Pace, Rules};
use netsplit_store::RocksStore;
use tokio::sync::mpsc;
use tracing::{error, info};

use crate::engine::application::ChainApplication;
use crate::engine::bft::Bft;
use crate::engine::pow::{self, Pow};
use crate::engine::settings::engine_config;
use crate::engine::{self, EngineThread, Links};
use crate::faults::disk::Measured;
use crate::files::Files;
use crate::services::Services;
use netsplit_node_api::{ApiContext, NodeService};
use netsplit_node_attacks::Attacker;
use netsplit_node_relay::Relay;
use netsplit_node_relay::admission::{self, Admission};
use netsplit_node_relay::pool::Pool;
use netsplit_node_runtime::feed::Feed;
use netsplit_node_runtime::setup::Setup;
use netsplit_node_sync as proofs;

/// The maximum number of batches of accepted transactions that wait for the relay.
const MAX_ACCEPTED: usize = 1024;

pub(crate) async fn run(setup: &Setup) -> anyhow::Result<()> {
    let config = &setup.config;
    let data = &setup.config.data_dir;
    let cannot_open = |what| format!("cannot open the {what} in {}", data.display());
    // Open the database first, because its lock keeps a second node out of the folder.
    let store = RocksStore::open(&data.join("db")).with_context(|| cannot_open("database"))?;
    let chain = Arc::new(Chain::open(store, &setup.parts).with_context(|| cannot_open("chain"))?);
    let log = FileStorage::open(&data.join("wal")).with_context(|| cannot_open("consensus log"))?;
    let pool = Arc::new(Pool::new(chain.chain_id(), config.mempool));
    let feed = Arc::new(Feed::new(chain.height()));

    let (mut services, listeners, mut inbound) = Services::start(setup, feed.head()).await?;
    let about = services.about.clone();
    let metrics = services.metrics.clone();
    let attacker = Attacker::start(setup, &feed, &about.net, &mut services.tasks, &mut inbound);
    let net = match &attacker {
        Some(attacker) => about.net.clone().intercepted_by(attacker.clone()),
        None => about.net.clone(),
    };

    let files =
        Files::start(config, net.clone(), &mut services, &mut inbound).context("cannot start a thread")?;
    let application = ChainApplication {
        chain: chain.clone(),
        pool: pool.clone(),
        feed: feed.clone(),
        metrics: metrics.clone(),
        clock: about.clock.clone(),
        started: Instant::now(),
        pace: Pace::from_block(chain.head().time_ms, 0),
        proposer: about.validator,
        retention: Retention { blocks: config.retention.blocks, states: config.retention.states },
        checked: Vec::new(),
        evidence: BTreeMap::new(),
    };
    let log = Measured { inner: log, metrics: metrics.clone(), adjustable: services.adjustable.clone() };
    let (proofs, questions) = mpsc::channel(proofs::MAX_FRAMES);
    let links = Links {
        consensus: inbound.consensus,
        bulk: inbound.bulk,
        proofs,
        net: net.clone(),
        metrics: metrics.clone(),
    };
    let (accepted, news) = mpsc::channel(MAX_ACCEPTED);
    let engine = if let Rules::Work(rules) = setup.parts.rules {
        let pow = Pow::open(
            setup,
            rules,
            pow::Host { app: application, net: net.clone(), accepted: accepted.clone() },
        );
        engine::spawn(|| pow, links)?
    } else {
        let settings = engine_config(&setup.genesis, &chain, setup.identity.validator.clone());
        let net = net.clone();
        let stalls = engine::stall::StallLog::new(&setup.genesis, settings.block_time);
        engine::spawn(|| Ok(Bft::new(Engine::new(settings, application, log), net, stalls)), links)?
    };

    let client = proofs::Client::new(net.clone(), metrics.clone());
    let max_lag = config.retention.snapshot_lag.unwrap_or(u64::MAX).min(config.retention.blocks);
    services
        .tasks
        .spawn("serving proofs", proofs::serve(questions, chain.clone(), feed.head(), client.clone()));
    services.tasks.spawn(
        "fetching snapshots",
        proofs::snapshot::keep_up(max_lag, chain.clone(), client, engine.handle.clone()),
    );

    let context = admission::Context {
        chain: chain.clone(),
        pool: pool.clone(),
        metrics: metrics.clone(),
        accepted,
        dandelion: config.peer.dandelion,
    };
    let cores = std::thread::available_parallelism().map_or(1, NonZeroUsize::get);
    let admission = Admission::start(&context, cores.min(4)).context("cannot start a thread")?;
    let relay = Relay::new(
        net,
        pool.clone(),
        admission.handle(),
        metrics,
        services.gossip.clone(),
        config.peer.discovery.is_some(),
    );
    services.tasks.spawn("the relay", async {
        relay.run(inbound.relay, news).await;
        Ok(())
    });

    let api = Arc::new(ApiContext {
        chain: chain.clone(),
        pool,
        feed,
        admission: admission.handle(),
        engine: engine.handle.clone(),
        about,
        attacker,
    });
    let service = NodeService::new(api.clone(), setup.stop.clone());
    let others = service.others(files);
    services.serve(listeners, service, others, api).await;

    let ended = until_stop(setup, &mut services, engine).await;
    services.stop().await;
    // Stop the threads that still read the chain, so that the database is closed.
    drop((admission, context));
    chain.sync().context("the chain could not be made durable")?;
    ended
}

/// Waits until the node is asked to stop or one of its parts fails, and then waits for the engine's thread to
/// exit.
async fn until_stop(
    setup: &Setup,
    services: &mut Services<'_>,
    mut engine: EngineThread,
) -> anyhow::Result<()> {
    let mut ended = tokio::select! {
        ended = services.watch() => ended,
        ended = &mut engine.ended => Err(match ended {
            Ok(Ok(())) => anyhow!("consensus ended"),
            Ok(Err(fatal)) => anyhow::Error::new(fatal).context("consensus stopped"),
            Err(_) => anyhow!("the consensus thread panicked"),
        }),
    };
    setup.stop.cancel();
    if !engine.ended.is_terminated() {
        info!("node stops");
        engine.handle.stop().await;
        if let Ok(Err(fatal)) = (&mut engine.ended).await {
            ended = Err(anyhow::Error::new(fatal).context("the chain could not be made durable"));
        }
    }
    // The thread has already reported its result, so joining it does not block for long. It is joined
    // directly, because a node that is out of memory could not start another thread to wait on.
    if engine.thread.join().is_err() {
        error!("the consensus thread panicked");
    }
    ended
}

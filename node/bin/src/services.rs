//! The services that both full and light nodes run: peer sessions, discovery, and the servers for users,
//! probes and tests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow};
use netsplit_core::{Height, SecretKey};
use netsplit_metrics::Process;
use netsplit_net::{Inbound, Net};
use netsplit_proto::node::node_server::{Node, SERVICE_NAME};
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio_util::sync::CancellationToken;
use tonic_health::ServingStatus;
use tonic_health::server::HealthReporter;
use tracing::{info, warn};

use crate::faults::admin;
use crate::faults::clock::Adjustable;
use crate::faults::wipe::Forget;
use netsplit_node_api::http::{self, HttpContext, Watched};
use netsplit_node_api::{self as api, About, Others, limit};
use netsplit_node_peers::net_config;
use netsplit_node_peers::{self as discovery, Gossip};
use netsplit_node_runtime::metrics::Metrics;
use netsplit_node_runtime::setup::Setup;
use netsplit_node_runtime::tasks::Tasks;

/// How often a node checks its readiness, before and after it has become ready. Each check wakes the engine.
const UNREADY_EVERY: Duration = Duration::from_millis(250);
const READY_EVERY: Duration = Duration::from_secs(1);

pub(crate) struct Services<'a> {
    pub about: Arc<About>,
    pub metrics: Arc<Metrics>,
    pub adjustable: Arc<Adjustable>,
    pub gossip: Gossip,
    pub tasks: Tasks,
    setup: &'a Setup,
    net: Net,
    /// The server tasks, which exit by themselves when the node stops.
    servers: JoinSet<anyhow::Result<()>>,
}

/// The listeners for the API and for HTTP. They are bound before the node signs anything, because a port that
/// is already in use stops the node.
pub(crate) struct Listeners {
    api: TcpListener,
    http: TcpListener,
}

impl<'a> Services<'a> {
    pub(crate) async fn start(
        setup: &'a Setup,
        head: watch::Receiver<Height>,
    ) -> anyhow::Result<(Self, Listeners, Inbound)> {
        let Setup { config, genesis, identity, stop, .. } = setup;
        let chain_id = setup.parts.chain_id;
        let validator = identity.validator.as_ref().map(SecretKey::public);
        let bind = |what, address| {
            limit::bind(address).with_context(|| format!("cannot listen for {what} on {address}"))
        };
        let listeners =
            Listeners { api: bind("the API", config.api.listen)?, http: bind("HTTP", config.http.listen)? };
        let adjustable = Adjustable::new(setup.clock.clone());
        let mut servers = JoinSet::new();
        if let Some(admin) = &config.admin {
            let forget =
                validator.is_none().then(|| Forget { data: config.data_dir.clone(), stop: stop.clone() });
            servers.spawn(admin::serve(admin::bind(admin)?, adjustable.clone(), forget, stop.clone()));
        }
        let (net, inbound) = Net::start(net_config(config, genesis, &identity.node, chain_id))?;
        info!(
            name = config.name,
            chain = genesis.chain_name,
            genesis = %chain_id,
            height = *head.borrow(),
            node_key = %identity.node.public(),
            validator = validator.map(|key| key.to_string()),
            peers = config.peer.peers.len(),
            "node starts"
        );
        let about = Arc::new(About {
            name: config.name.clone(),
            roles: config.roles.clone(),
            chain_name: genesis.chain_name.clone(),
            chain_id,
            node_key: identity.node.public(),
            validator,
            net: net.handle(),
            started: Instant::now(),
            clock: adjustable.clock(),
        });
        let metrics = Arc::new(Metrics::new()?);
        let (gossip, gossiped) = Gossip::channel();
        let mut services =
            Self { about, metrics, adjustable, gossip, setup, net, tasks: Tasks::default(), servers };
        if let Some(settings) = &config.peer.discovery {
            let host =
                discovery::Host::bind(config, settings, (genesis, chain_id), &identity.node, &services.net)
                    .await?;
            services.tasks.spawn("discovery", host.run(gossiped, head, services.metrics.clone()));
        }
        Ok((services, listeners, inbound))
    }

    pub(crate) async fn serve(
        &mut self,
        listeners: Listeners,
        service: impl Node,
        others: Others,
        node: Arc<dyn Watched>,
    ) {
        let health = HealthReporter::new();
        let stop = &self.setup.stop;
        report(&health, false).await;
        let context = Arc::new(HttpContext {
            about: self.about.clone(),
            data: self.setup.config.data_dir.clone(),
            process: Process::started_now(),
            metrics: self.metrics.clone(),
            node,
            ready: Arc::new(AtomicBool::new(false)),
        });
        self.servers.spawn(watch_readiness(context.clone(), health.clone(), stop.clone()));
        self.servers.spawn(api::serve(listeners.api, service, others, health, stop.clone()));
        self.servers.spawn(http::serve(listeners.http, context, stop.clone()));
    }

    /// Waits until the node has to stop, either on request or because the network or a task has failed.
    pub(crate) async fn watch(&mut self) -> anyhow::Result<()> {
        let net_ended = self.net.stopping();
        tokio::select! {
            () = self.setup.stop.cancelled() => Ok(()),
            () = net_ended.cancelled() => Err(anyhow!("the peer network ended")),
            error = self.tasks.failure() => Err(error),
        }
    }

    pub(crate) async fn stop(mut self) {
        self.setup.stop.cancel();
        self.tasks.shutdown().await;
        self.net.stop().await;
        while let Some(ended) = self.servers.join_next().await {
            if let Err(error) = ended.unwrap_or_else(|panic| Err(panic.into())) {
                warn!(error = format!("{error:#}"), "a server failed");
            }
        }
    }
}

async fn watch_readiness(
    context: Arc<HttpContext>,
    health: HealthReporter,
    stop: CancellationToken,
) -> anyhow::Result<()> {
    let watch = async {
        loop {
            if let Some(ready) = context.node.is_ready().await
                && context.ready.swap(ready, Ordering::Relaxed) != ready
            {
                info!(ready, "readiness changed");
                report(&health, ready).await;
            }
            let is_ready = context.ready.load(Ordering::Relaxed);
            tokio::time::sleep(if is_ready { READY_EVERY } else { UNREADY_EVERY }).await;
        }
    };
    stop.run_until_cancelled(watch).await;
    report(&health, false).await;
    Ok(())
}

async fn report(health: &HealthReporter, ready: bool) {
    let status = if ready { ServingStatus::Serving } else { ServingStatus::NotServing };
    for service in ["", SERVICE_NAME] {
        health.set_service_status(service, status).await;
    }
}

//! The Kubernetes operator (`netsplit operator`), which runs the Testnet and Experiment objects of a cluster.
//!
//! Every operator pod serves HTTP and listens on the table server's port. One of them is elected leader
//! through a Lease. The leader reconciles Testnets (`testnet`), observes their nodes, and drives their
//! Experiments (`experiment`), using the same sessions as netsplit does on one machine.
//!
//! The active faults are determined solely by the Experiments that exist. The link agents receive all faults
//! together, under a lease. No finalizer is therefore needed: neither a deleted object nor a dead operator
//! leaves a fault behind.
//!
//! The modules `testnet/` and `experiment/` define what the operator does with an object, and what it reports
//! in the status. The operator's own metrics are in `metrics.rs`. Run `make gen` after you change them.

pub mod by_hand;
mod certificate;
mod context;
pub mod definitions;
mod election;
mod events;
mod experiment;
mod fleet;
mod http;
mod metrics;
pub mod object_size;
mod owner;
mod page;
pub mod plain;
mod reconciler;
mod slim;
mod tenure;
mod testnet;
mod time;

use std::{
    net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use anyhow::{Context as _, Result};
use clap::Args;
use futures::future::LocalBoxFuture;
use kube::{Client, Config};
use netsplit_backend_kubernetes::{Images, TableHub, TablesAddress, TablesTls, tables::ApiReviewer};
use netsplit_chain_api::Catalog;
use netsplit_engine::{Shutdown, lease, unix_ms};
use tokio_util::task::AbortOnDropHandle;
use tonic::transport::{Identity, Server, ServerTlsConfig};

pub use self::{certificate::page_token, page::PAGE_PORT};
use self::{
    context::{Context, Leadership},
    election::Election,
    metrics::Metrics,
};

/// The reason of a Testnet's `Ready` condition while a node refuses connections, as every node does
/// while it starts.
pub const NODES_NOT_LISTENING: &str = "NodesNotListening";
/// The reason of a testnet that is not ready because a node shows later blocks, but not block 1.
pub const NO_FIRST_BLOCK: &str = "NoFirstBlock";
/// The reason of a testnet that is not ready because its Chain's `setup` is running.
pub const SETUP_RUNNING: &str = "SetupRunning";
/// The condition of a Testnet that says whether changes are pending for pods that the operator does not replace.
pub const PODS_UP_TO_DATE: &str = "PodsUpToDate";
/// The reason of that condition if a verdict on these pods would not be about the testnet's spec.
pub const PODS_RUN_OTHER_SPEC: &str = "PodsRunOtherSpec";

/// How the operator is run; the chart gives all of it.
#[derive(Clone, Debug, Args)]
pub struct OperatorArgs {
    /// Manage only this namespace [default: all namespaces]
    #[arg(long, value_name = "NAME")]
    pub namespace: Option<String>,
    /// The container image of the nodes
    #[arg(long, value_name = "IMAGE", default_value = concat!("netsplit-node:", env!("CARGO_PKG_VERSION")))]
    pub node_image: String,
    /// The container image of the link agents, which is the image of this program
    #[arg(long, value_name = "IMAGE", default_value = concat!("netsplit:", env!("CARGO_PKG_VERSION")))]
    pub agent_image: String,
    /// A resource request for each link agent, such as `cpu=10m`
    #[arg(long = "agent-request", value_name = "RESOURCE=QUANTITY", value_parser = request)]
    pub agent_requests: Vec<(String, String)>,
    /// The image pull policy: `Always`, `IfNotPresent` or `Never`
    #[arg(long, value_name = "POLICY", default_value = "IfNotPresent")]
    pub image_pull_policy: String,
    /// A Secret for pulling the images of nodes and link agents. It must exist in each testnet's namespace
    #[arg(long = "image-pull-secret", value_name = "NAME")]
    pub image_pull_secrets: Vec<String>,
    /// The time after which a fault expires if no leader renews it. Choose several times the duration of the
    /// leader's own Lease
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = lease::read)]
    pub fault_lease: Duration,
    /// The address on which the operator serves the link agents
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:26610")]
    pub listen_tables: SocketAddr,
    /// The address on which the operator serves `/metrics`, `/live` and `/ready`
    #[arg(long, value_name = "ADDRESS", default_value = "0.0.0.0:8080")]
    pub listen_http: SocketAddr,
    /// Export metrics for each link even if a testnet has more than 64 nodes. By default, the links of such a
    /// testnet are aggregated by region or group
    #[arg(long)]
    pub all_link_metrics: bool,
    /// Add the annotations `prometheus.io/scrape`, `prometheus.io/port` and `prometheus.io/path` to each
    /// testnet's Service
    #[arg(long)]
    pub scrape_annotations: bool,
    /// The Service through which link agents find all operator pods. A name that contains a dot is used as a
    /// full DNS name
    #[arg(long, value_name = "NAME", default_value = "netsplit-tables")]
    pub tables_service: String,
    /// The Deployment that this pod belongs to. The operator's own objects are deleted together with it
    #[arg(long, value_name = "NAME")]
    pub deployment: Option<String>,
    /// The name of this pod
    #[arg(long, value_name = "NAME", env = "POD_NAME", default_value = "netsplit-operator")]
    pub pod_name: String,
    /// The namespace of this pod, in which the operator keeps its own objects
    #[arg(long, value_name = "NAME", env = "POD_NAMESPACE", default_value = "default")]
    pub pod_namespace: String,
    /// The first IP address of this pod. Nodes use addresses of the same family, unless their testnet
    /// specifies another
    #[arg(long, value_name = "ADDRESS", env = "POD_IP", default_value_t = IpAddr::V4(Ipv4Addr::LOCALHOST))]
    pub pod_ip: IpAddr,
    /// The memory limit of this container, from which the limits of templates and expressions are derived
    #[arg(long, value_name = "BYTES", env = "POD_MEMORY_LIMIT")]
    pub memory_limit: Option<usize>,
}

fn request(text: &str) -> Result<(String, String), String> {
    let (resource, quantity) =
        text.split_once('=').ok_or("write a resource and a quantity, such as cpu=10m")?;
    Ok((resource.to_owned(), quantity.to_owned()))
}

impl OperatorArgs {
    fn tables_dns(&self) -> String {
        if self.tables_service.contains('.') {
            return self.tables_service.clone();
        }
        format!("{}.{}.svc", self.tables_service, self.pod_namespace)
    }

    /// Returns the address to bind. `0.0.0.0` stands for all addresses, so it becomes `::` if the pod's first
    /// address is an IPv6 address.
    fn listening(&self, mut address: SocketAddr) -> SocketAddr {
        if address.ip() == Ipv4Addr::UNSPECIFIED && self.pod_ip.is_ipv6() {
            address.set_ip(IpAddr::V6(Ipv6Addr::UNSPECIFIED));
        }
        address
    }

    fn images(&self) -> Images {
        Images {
            node: self.node_image.clone(),
            agent: self.agent_image.clone(),
            pull_policy: self.image_pull_policy.clone(),
            pull_secrets: self.image_pull_secrets.clone(),
        }
    }
}

/// Runs the operator until it receives SIGTERM or SIGINT.
pub fn run(args: OperatorArgs, catalog: Catalog) -> LocalBoxFuture<'static, Result<()>> {
    Box::pin(async move {
        let shutdown = Shutdown::on_signals()?;
        let mut config =
            Config::infer().await.context("cannot reach a cluster: run it in a pod, or set KUBECONFIG")?;
        let client = Client::try_from(config.clone()).context("cannot create a client for the cluster")?;
        // Only the tenure's client may retry a leader's writes, because it checks before each attempt that this
        // operator is still the leader.
        config.default_retry = false;
        let once = Client::try_from(config).context("cannot create a client for the cluster")?;
        let leadership = Leadership::new(Metrics::new()?);
        let hub = TableHub::new(Arc::new(ApiReviewer::new(client.clone())));
        let owner = owner::find(&client, &args.pod_namespace, args.deployment.as_deref()).await;
        let (tls, token) =
            certificate::get_or_make(&client, &args.pod_namespace, &args.tables_dns(), owner.as_ref())
                .await?;
        let tables = TablesAddress {
            service_dns: args.tables_dns(),
            port: args.listen_tables.port(),
            ca_pem: tls.ca_pem.clone(),
        };
        let identity = format!("{}-{:x}", args.pod_name, unix_ms());
        let election = Election::new(once.clone(), &args.pod_namespace, identity, owner);
        let (tables_at, http_at) = (args.listening(args.listen_tables), args.listening(args.listen_http));
        tracing::info!(tables = %tables_at, http = %http_at, "the operator runs");
        let _page = AbortOnDropHandle::new(tokio::spawn(page::serve(leadership.clone(), token)));
        let resources = TermResources { args: &args, catalog, client: once, hub: &hub, tables };
        tokio::select! {
            ended = http::serve(http_at, leadership.clone()) => ended,
            ended = serve_tables(tables_at, &hub, &tls) => ended,
            () = lead_when_elected(resources, election, &leadership, &shutdown) => Ok(()),
        }
    })
}

/// The resources from which the operator builds the context of each term.
struct TermResources<'a> {
    args: &'a OperatorArgs,
    catalog: Catalog,
    client: Client,
    hub: &'a Arc<TableHub>,
    tables: TablesAddress,
}

/// Takes part in elections, and runs the leader's tasks after each win, until a shutdown is requested.
async fn lead_when_elected(
    TermResources { args, catalog, client, hub, tables }: TermResources<'_>,
    mut election: Election,
    leadership: &Leadership,
    shutdown: &Shutdown,
) {
    loop {
        let (term, tenure) = tokio::select! {
            won = election.win() => won,
            () = shutdown.asked() => return,
        };
        tracing::info!(term, "this operator leads");
        hub.lead(term);
        let client = tenure.client(client.clone());
        let context = Context::new(
            client,
            args.clone(),
            catalog,
            Arc::clone(hub),
            tables.clone(),
            leadership.metrics.clone(),
        );
        leadership.set(Some(Arc::clone(&context)));
        let is_over = tokio::select! {
            () = lead(&context) => false,
            reason = election.keep() => {
                tracing::warn!(reason, "lost leadership");
                false
            }
            () = shutdown.asked() => true,
        };
        // This leader's tasks end here. Active faults expire unless a successor adopts them.
        context.fleet.abandon();
        hub.resign();
        leadership.set(None);
        if is_over {
            election.resign().await;
            return;
        }
    }
}

/// Runs all tasks of a leader. Returns only if one of them fails.
async fn lead(context: &Arc<Context>) {
    let experiments = experiment::controller(context);
    let testnets = testnet::controller(context, experiments.store());
    tokio::select! {
        () = testnets => tracing::error!("the controller of testnets ended"),
        () = experiments.run() => tracing::error!("the controller of experiments ended"),
        () = context.fleet.sweep(&context.metrics) => {}
    }
}

async fn serve_tables(address: SocketAddr, hub: &Arc<TableHub>, tls: &TablesTls) -> Result<()> {
    let identity = Identity::from_pem(&tls.certificate_pem, &tls.key_pem);
    Server::builder()
        .tls_config(ServerTlsConfig::new().identity(identity))
        .context("the table server's certificate is not usable")?
        .http2_keepalive_interval(Some(Duration::from_secs(2)))
        .http2_keepalive_timeout(Some(Duration::from_secs(4)))
        .add_service(hub.service())
        .serve(address)
        .await
        .with_context(|| format!("cannot serve link agents at {address} (--listen-tables)"))
}

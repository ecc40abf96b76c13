//! A testnet on this machine: its session, its directory, and the loopback ports that lead to its nodes.

use std::{
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use netsplit_backend::{
    Backend, NodePlace, NodeSignal, NodeState, NodeStatus,
    local::{LocalBackend, LocalConfig},
};
use netsplit_chains::Ports;
use netsplit_engine::{
    Session,
    changes::{self, Takes},
    family,
    faults::Fault,
    for_backend,
    links::{LinkBook, SeenLink},
    unix_ms,
};
use netsplit_links::PeerPorts;
use netsplit_plan::plan_testnet;
use netsplit_proto::control;
use netsplit_spec::Testnet as Spec;
use tokio::{net::TcpListener, sync::Mutex, time::Instant};

use super::{addresses::Addresses, forward::forward};
use crate::{disk, lease, observe::Observe, paths::TestnetDir, programs, progress, quality};

/// How long a failed testnet stays, so that the reason can be read, before it removes itself.
pub const FAILED_LINGER: Duration = Duration::from_secs(10);

/// Longest wait for the heights of nodes that resume with their data.
const HEIGHTS_DEADLINE: Duration = Duration::from_secs(5);
const HEIGHTS_POLL: Duration = Duration::from_millis(50);
/// Resumed nodes are followed from this many blocks below the newest one. A node further behind is seen once
/// it is that near.
const HEIGHTS_BACK: u64 = 1_000;

#[derive(Debug)]
pub struct Testnet {
    pub dir: TestnetDir,
    pub session: Arc<Session>,
    pub observe: Observe,
    /// Set once it is served.
    pub page: OnceLock<control::Page>,
    /// The current spec; the session has the one that it began with.
    spec: Mutex<Spec>,
    places: Vec<NodePlace>,
    /// Whether the nodes have data of an earlier run.
    has_data: bool,
    /// The newest height in it.
    resumed: OnceLock<u64>,
    addresses: Mutex<Addresses>,
    forwards: OnceLock<Vec<Forwards>>,
    started_ms: u64,
}

#[derive(Debug)]
struct Forwards {
    api: String,
    http: String,
}

impl Testnet {
    /// Prepares all that needs no running node.
    pub async fn create(dir: TestnetDir, spec: Spec) -> Result<Arc<Self>> {
        let plan = plan_testnet(&spec);
        let chain = netsplit_chains::of(plan.chain);
        let config = LocalConfig::new(dir.root.clone()).context("cannot tell where netsplit itself is")?;
        let mut addresses = Addresses::read(&dir.addresses_file())?;
        let observe = Observe::read(&dir)?;
        addresses.reserved = observe
            .metrics_port
            .into_iter()
            .chain((0..plan.nodes.len()).filter_map(|node| observe.node_port(node)))
            .collect();
        let config = LocalConfig {
            family: spec.ip_family.map(family).unwrap_or_default(),
            block: addresses.block_of(&dir.name),
            ..config
        };
        // Before the backend makes the nodes' folders.
        let has_data = dir.has_nodes();
        let backend = LocalBackend::launch(config).await?;
        addresses.block = backend.block().or(addresses.block);
        let backend: Arc<dyn Backend> = Arc::new(backend);
        let names: Vec<String> = plan.nodes.iter().map(|node| node.name.clone()).collect();
        let places = backend.places(&names)?;
        let session = Session::new(spec.clone(), plan, chain, backend, lease::here()?)?;
        Ok(Arc::new(Self {
            observe,
            page: OnceLock::new(),
            dir,
            session,
            spec: Mutex::new(spec),
            places,
            has_data,
            resumed: OnceLock::new(),
            addresses: Mutex::new(addresses),
            forwards: OnceLock::new(),
            started_ms: unix_ms(),
        }))
    }

    /// Starts the nodes and everything that follows them.
    pub async fn start(&self) -> Result<()> {
        let Session { plan, chain, backend, .. } = &*self.session;
        let hosts: Vec<_> = self.places.iter().map(|place| place.address.into()).collect();
        let program = chain.program();
        let found = programs::find(program, &LocalConfig::new(self.dir.root.clone())?)?;
        let found = found.to_str().with_context(|| format!("{} is not UTF-8", found.display()))?;
        let mut artifacts: Vec<_> = chain.build(plan, &hosts)?.into_iter().map(for_backend).collect();
        for first in artifacts.iter_mut().filter_map(|node| node.command.first_mut()) {
            if first == program.name {
                found.clone_into(first);
            }
        }
        ensure_faults_reach(&chain.ports())?;
        // Before the nodes' first packet.
        self.session.faults.begin().await?;
        backend.start(artifacts).await?;
        let newest = if self.has_data { self.newest_height().await } else { 0 };
        self.resumed.set(newest).ok().context("a testnet starts once")?;
        self.session.follow(newest.saturating_sub(HEIGHTS_BACK).max(1))?;
        self.session.run().await?;
        self.session.start_load().await
    }

    /// Opens the loopback ports that lead to the nodes.
    pub async fn listen_for_nodes(&self) -> Result<()> {
        let Session { plan, backend, chain, .. } = &*self.session;
        let ports = chain.ports();
        let mut addresses = self.addresses.lock().await;
        let mut forwards = Vec::with_capacity(plan.nodes.len());
        for node in &plan.nodes {
            let mut to = async |service: &str, port: u16, fixed| -> Result<String> {
                let listener = addresses.listen(&self.dir.name, &node.name, service, fixed).await?;
                Ok(forward(listener, Arc::clone(backend), node.name.clone(), port)?.to_string())
            };
            let api = to("api", ports.api, None).await?;
            let http = to("http", ports.http, self.observe.node_port(node.index)).await?;
            forwards.push(Forwards { api, http });
        }
        addresses.write(&self.dir.addresses_file())?;
        self.forwards.set(forwards).ok().context("a testnet starts once")
    }

    /// Opens a loopback port of the testnet as a whole.
    pub async fn listen(&self, service: &str, fixed: Option<u16>) -> Result<TcpListener> {
        let mut addresses = self.addresses.lock().await;
        let listener = addresses.listen(&self.dir.name, "", service, fixed).await?;
        addresses.write(&self.dir.addresses_file())?;
        Ok(listener)
    }

    /// The loopback address of each node's metrics.
    pub fn metrics_addresses(&self) -> impl Iterator<Item = &str> {
        self.forwards.get().into_iter().flatten().map(|forwards| forwards.http.as_str())
    }

    /// The newest height of the nodes that report one in time.
    async fn newest_height(&self) -> u64 {
        let deadline = Instant::now() + HEIGHTS_DEADLINE;
        loop {
            let heights = self.session.heights().await;
            if heights.iter().all(Option::is_some) || Instant::now() >= deadline {
                return heights.into_iter().flatten().max().unwrap_or(0);
            }
            tokio::time::sleep(HEIGHTS_POLL).await;
        }
    }

    /// The current spec.
    pub async fn spec(&self) -> Spec {
        self.spec.lock().await.clone()
    }

    /// Applies the links and the load of another spec; refuses what a running testnet cannot take.
    pub async fn change(&self, wanted: Spec) -> Result<()> {
        let mut spec = self.spec.lock().await;
        let differences = changes::between(&spec, &wanted);
        if let Some(difference) = differences.iter().find(|difference| difference.takes != Takes::Nothing) {
            bail!("a running testnet cannot be changed in {difference}");
        }
        let Some(_turn) = self.session.try_turn() else {
            let experiment = self.session.state().await.experiment;
            bail!("experiment `{experiment}` runs on testnet `{}`: change it afterwards", self.dir.name);
        };
        // First, since it may be refused.
        if spec.load != wanted.load {
            let rate = wanted.load.map(|load| load.transfers_per_second);
            self.session.load.change_background(rate).await?;
        }
        if spec.links != wanted.links {
            self.session.faults.rebase(LinkBook::new(&wanted)).await?;
        }
        let text = serde_json::to_vec_pretty(&wanted).context("cannot write the testnet as JSON")?;
        let file = self.dir.spec_file();
        disk::replace(&file, &text).with_context(|| format!("cannot replace {}", file.display()))?;
        *spec = wanted;
        Ok(())
    }

    /// Ends a node if it runs, in order or as a crash would, and starts it again.
    pub async fn restart(&self, node: &str, kill: bool) -> Result<()> {
        let backend = &self.session.backend;
        if kill {
            let nodes = backend.nodes().await?;
            if nodes.iter().any(|status| status.name == node && status.state == NodeState::Running) {
                backend.signal(node, NodeSignal::Kill).await?;
            }
        }
        backend.restart(node).await?;
        self.session.refresh_nodes().await
    }

    /// The state as a message to the command line.
    pub async fn state(&self) -> control::Testnet {
        let state = self.session.state().await;
        let views = self.session.views();
        let forwards = self.forwards.get();
        let node = |(index, planned): (usize, &netsplit_plan::PlannedNode)| {
            let status = state.nodes.iter().find(|status| status.name == planned.name);
            let view = views.iter().find(|view| view.name == planned.name);
            let (api, http) = forwards
                .and_then(|all| all.get(index))
                .map_or_else(Default::default, |forwards| (forwards.api.clone(), forwards.http.clone()));
            control::Node {
                name: planned.name.clone(),
                role: planned.role.as_str().to_owned(),
                state: status.map_or_else(|| "starting".to_owned(), node_state),
                pid: status.and_then(|status| status.pid).unwrap_or_default(),
                address: self.places.get(index).map(|place| place.address.to_string()).unwrap_or_default(),
                height: view.map_or(0, |view| view.height),
                final_height: view.map_or(0, |view| view.final_height),
                peers: view.map_or(0, |view| view.peers),
                restarts: status.map_or(0, |status| status.restarts),
                api,
                http,
            }
        };
        let plan = &self.session.plan;
        let load = self.session.load.report().await.map(|report| progress::to_progress(&report, false));
        let links = self.session.faults.links_seen().review;
        let (measured, as_asked) = (links.measured as u64, links.as_configured as u64);
        let links = (measured > 0).then_some(control::LinkCounts { measured, as_asked });
        let seen = self.session.faults.watch();
        let faults = seen.borrow().iter().filter(|f| f.healed_at_ms.is_none()).map(fault).collect();
        control::Testnet {
            protocol: 1,
            // Two runs of one file have a testnet each, and a folder each.
            name: self.dir.name.clone(),
            state: state.phase.as_str().to_owned(),
            problem: state.problem.clone(),
            nodes: plan.nodes.iter().enumerate().map(node).collect(),
            faults,
            experiment: state.experiment.clone(),
            load,
            started_ms: self.started_ms,
            links,
            resumed_height: self.resumed.get().copied().unwrap_or_default(),
        }
    }
}

/// Refuses a chain whose peer port no fault reaches: probes would prove cuts that its traffic passes.
fn ensure_faults_reach(ports: &Ports) -> Result<()> {
    let reached = PeerPorts::default().peer;
    let other = ports.peer.iter().find(|port| port.number != reached);
    other.map_or(Ok(()), |port| {
        bail!(
            "the chain's nodes connect to each other at port {}, but faults apply to port {reached} only",
            port.number
        )
    })
}

/// A fault as a message to the command line.
pub fn fault(fault: &Fault) -> control::Fault {
    control::Fault {
        id: fault.id.clone(),
        description: fault.description.clone(),
        owner: fault.owner.clone(),
        since_ms: fault.since_ms,
        until_ms: fault.until.map_or(0, |(_, until_ms)| until_ms),
        state: fault.state().to_owned(),
        links: fault.links(),
        dropped: fault.dropped(),
        evidence: fault.evidence_text(),
        quality: fault.quality().map(quality::to_proto),
    }
}

/// A link as a message to the command line.
pub fn link(link: SeenLink) -> control::Link {
    let problem = link.doubt().cloned().unwrap_or_default();
    let measured = link.measured.map(|seen| control::link::Measured {
        latency_us: seen.latency_us,
        sent: seen.sent,
        received: seen.received,
        packets: seen.counters.packets,
        lost: seen.counters.lost + seen.counters.overflowed,
        duplicated: seen.counters.duplicated,
        reordered: seen.counters.reordered,
        corrupted: seen.counters.corrupted,
        probes_duplicated: seen.duplicated,
        probes_reordered: seen.reordered,
        rate: seen.rate,
    });
    control::Link {
        from: link.from,
        to: link.to,
        asked: Some(quality::to_proto(link.configured)),
        measured,
        problem,
        cut: link.cut,
    }
}

fn node_state(status: &NodeStatus) -> String {
    match &status.state {
        NodeState::Running if status.paused => "paused".to_owned(),
        state => state.to_string(),
    }
}

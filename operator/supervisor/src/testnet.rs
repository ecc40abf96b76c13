//! A testnet on this machine: its session, its directory, and the loopback ports that lead to its nodes.

use std::{
    collections::BTreeMap,
    sync::{Arc, OnceLock},
    time::Duration,
};

use anyhow::{Context as _, Result, bail};
use futures::FutureExt as _;
use netsplit_backend::{BackendError, NodeSignal, NodeState, NodeStatus};
use netsplit_backend_local::{LocalBackend, LocalConfig};
use netsplit_chain_api::Catalog;
use netsplit_control::{options::Observe, progress, quality};
use netsplit_engine::{
    Phase, Session, State,
    changes::{self, Takes},
    exits, family,
    faults::Fault,
    links::{LinkBook, SeenLink},
    unix_ms,
};
use netsplit_host::{disk, paths::TestnetDir};
use netsplit_links::PeerPorts;
use netsplit_outcome::Ran;
use netsplit_plan::{TestnetPlan, experiment::ExitObserved, plan_testnet};
use netsplit_proto::control;
use netsplit_spec::Testnet as Spec;
use tokio::{
    net::TcpListener,
    sync::{Mutex, watch},
    task::JoinSet,
    time::Instant,
};

use super::{
    addresses::Addresses,
    forward::forward,
    images::PinnedImages,
    launch::Programs,
    members::{Forwards, Members},
    metrics_stack::targets,
};
use crate::CeremonyCache;

/// How long the supervisor of a failed testnet keeps running, so that the error can be read.
pub const FAILED_LINGER: Duration = Duration::from_secs(10);

/// The time after the start during which unresponsive nodes are not reported as a problem.
const SILENT_START_MS: u64 = 5_000;
/// How long to wait for the first height of the nodes that resume with their data. Without it, their old blocks count
/// as new ones.
const FIRST_HEIGHT_DEADLINE: Duration = Duration::from_secs(45);
/// How long to wait for the heights of the other nodes after that.
const HEIGHTS_DEADLINE: Duration = Duration::from_secs(5);
const HEIGHTS_POLL: Duration = Duration::from_millis(50);

pub struct Testnet {
    pub dir: TestnetDir,
    backend: Arc<LocalBackend>,
    /// The nodes' images, or `None` if the nodes run the host's programs.
    images: Option<Arc<PinnedImages>>,
    members: watch::Sender<Arc<Members>>,
    pub observe: Observe,
    /// The live page's ports and token, which are set once the page is being served.
    pub page: OnceLock<control::Page>,
    /// The current spec. The session keeps the spec that it was created with.
    spec: Mutex<Spec>,
    catalog: Catalog,
    /// Whether the nodes have data of an earlier run.
    has_data: bool,
    /// The newest height in that data, or 0 if there is none.
    resumed: OnceLock<u64>,
    addresses: Mutex<Addresses>,
    forwarding: Mutex<JoinSet<()>>,
    started_ms: u64,
}

impl Testnet {
    /// Prepares everything that does not need a running node.
    pub async fn create(dir: TestnetDir, spec: Spec, catalog: Catalog) -> Result<Arc<Self>> {
        let plan = plan_testnet(&spec);
        let chain = catalog(&plan)?;

        let config = LocalConfig::new(dir.root.clone()).context("cannot find netsplit's own executable")?;
        let mut addresses = Addresses::read(&dir.addresses_file())?;
        addresses.moves.clear();
        let observe = Observe::read(&dir)?;
        addresses.reserved = observe
            .metrics_port
            .into_iter()
            .chain((0..plan.nodes.len()).filter_map(|node| observe.node_port(node)))
            .collect();
        let images = spec.in_images.then(|| Arc::new(PinnedImages::new(dir.clone())));
        let config = LocalConfig {
            images: images.clone().map(|images| images as _),
            family: spec.ip_family.map_or_default(family),
            block: addresses.block_of(&dir.name),
            ports: PeerPorts { spares_api: chain.ports(0).are_known, ..PeerPorts::default() },
            ..config
        };
        // Check for data before the backend creates the nodes' directories.
        let has_data = dir.has_nodes();
        let backend = Arc::new(LocalBackend::launch(config).await?);
        addresses.set_block(backend.block());
        let genesis = crate::genesis::resolve(&dir, &*chain, has_data)?;
        // Compiling a Chain starts workers, so it is repeated only if the plan has changed.
        let chain_of = |plan: &TestnetPlan| if plan.genesis.is_some() { catalog(plan) } else { Ok(chain) };
        let members =
            watch::Sender::new(Members::place(spec.clone(), genesis, Arc::clone(&backend) as _, chain_of)?);
        Ok(Arc::new(Self {
            observe,
            page: OnceLock::new(),
            dir,
            backend,
            images,
            members,
            spec: Mutex::new(spec),
            catalog,
            has_data,
            resumed: OnceLock::new(),
            addresses: Mutex::new(addresses),
            forwarding: Mutex::default(),
            started_ms: unix_ms(),
        }))
    }

    /// Starts the nodes, and everything that observes them.
    pub async fn start(&self, cache: Option<CeremonyCache>) -> Result<()> {
        let members = self.members();
        members.start_nodes(&self.dir, cache.as_ref(), self.programs()).await?;
        let newest = if self.has_data { self.newest_height().await? } else { 0 };
        self.resumed.set(newest).ok().context("a testnet starts once")?;
        members.follow(&self.dir, newest).await
    }

    fn programs(&self) -> Programs<'_> {
        self.images.as_deref().map_or(Programs::Host, |images| Programs::Images(images, &self.backend))
    }

    /// Stops the load and the nodes. The nodes get their full grace periods only if their data will be kept,
    /// because an interrupted run has to exit within seconds.
    pub async fn stop(&self) -> Result<()> {
        if self.dir.ephemeral_file().exists() {
            self.backend.hurry();
        }
        self.session().stop().await
    }

    pub fn members(&self) -> Arc<Members> {
        Arc::clone(&self.members.borrow())
    }

    pub fn session(&self) -> Arc<Session> {
        Arc::clone(&self.members.borrow().session)
    }

    /// Waits until the backend is lost, and returns the reason.
    pub async fn watch_backend(&self) -> String {
        let mut replaced = self.members.subscribe();
        loop {
            let session = self.session();
            tokio::select! {
                reason = session.watch_backend() => return reason,
                _ = replaced.changed() => {}
            }
        }
    }

    /// Applies the node counts of another spec. The load restarts on the new set of nodes.
    pub async fn scale(&self, wanted: Spec) -> Result<()> {
        let mut spec = self.spec.lock().await;
        let wanted = wanted.inheriting(&spec);
        if let Some(other) =
            changes::between(&spec, &wanted).iter().find(|other| other.takes == Takes::Genesis)
        {
            bail!("this change cannot be applied to a running testnet: {other}");
        }
        let old = self.session();
        let _turn = old.try_turn().context("an experiment runs: scale the testnet afterwards")?;
        let members = Members::place(wanted.clone(), old.genesis(), Arc::clone(&old.backend), self.catalog)?;
        old.load.change_background(None).await?;
        old.end_load_script();
        let newest = old.views().iter().map(|view| view.final_height).max().unwrap_or(0);
        let replace = async {
            self.store(&wanted)?;
            self.listen_for_nodes(&members).await?;
            members.start_nodes(&self.dir, None, self.programs()).await?;
            members.follow(&self.dir, newest).await
        };
        if let Err(error) = replace.await {
            let name = &self.dir.name;
            let error = error.context(format!(
                "scaling failed; `netsplit stop {name}` and `netsplit start {name}` resume the chain"
            ));
            old.fail(format!("{error:#}")).await;
            return Err(error);
        }
        self.members.send_replace(members);
        *spec = wanted;
        // Fail the old session, in case an experiment is already waiting for its turn on it.
        old.fail("the testnet was scaled".to_owned()).await;
        self.page.get().map_or(Ok(()), |page| targets::write(&self.dir, &self.targets(page.port as u16)))
    }

    /// Opens the loopback ports that lead to the nodes.
    pub async fn listen_for_nodes(&self, members: &Members) -> Result<()> {
        let Session { plan, backend, chain, .. } = &*members.session;
        let mut forwarding = self.forwarding.lock().await;
        forwarding.shutdown().await;
        let mut addresses = self.addresses.lock().await;
        let mut forwards = Vec::with_capacity(plan.nodes.len());
        for node in &plan.nodes {
            let mut to = async |service: &str, port: u16, fixed| -> Result<String> {
                let listener = addresses.listen(&self.dir.name, &node.name, service, fixed).await?;
                Ok(forward(&mut forwarding, listener, Arc::clone(backend), node.name.clone(), port)?
                    .to_string())
            };
            let ports = chain.ports(node.index);
            let api = to("api", ports.api, None).await?;
            let http = to("http", ports.http, self.observe.node_port(node.index)).await?;
            let mut of_node = Forwards { api, http, ..Forwards::default() };
            for port in
                ports.named.into_iter().filter(|it| node.processes.running_name(&it.process).is_some())
            {
                let address = to(&port.name, port.number, None).await?;
                of_node.named.insert(port.name, address);
            }
            forwards.push(of_node);
        }
        addresses.write(&self.dir.addresses_file())?;
        members.forwards.set(forwards).ok().context("a testnet starts once")
    }

    /// Opens a loopback port for a service that belongs to the whole testnet rather than to a node.
    pub async fn listen(&self, service: &str, fixed: Option<u16>) -> Result<TcpListener> {
        let mut addresses = self.addresses.lock().await;
        let listener = addresses.listen(&self.dir.name, "", service, fixed).await?;
        addresses.write(&self.dir.addresses_file())?;
        Ok(listener)
    }

    /// Returns the scrape targets for Prometheus. `port` is the supervisor's own port.
    pub fn targets(&self, port: u16) -> serde_json::Value {
        targets::list(&self.dir.name, port, &self.members())
    }

    /// Returns the highest height among the nodes that report one before the deadline.
    async fn newest_height(&self) -> Result<u64> {
        let latest = Instant::now() + FIRST_HEIGHT_DEADLINE;
        let mut deadline = Instant::now() + HEIGHTS_DEADLINE;
        loop {
            let session = self.session();
            let heights = session.heights().await;
            let is_starting =
                |node: &NodeStatus| matches!(node.state, NodeState::Starting | NodeState::Running);
            if heights.iter().all(Option::is_none) && session.backend.nodes().await?.iter().any(is_starting) {
                deadline = latest.min(Instant::now() + HEIGHTS_DEADLINE);
            }
            if heights.iter().all(Option::is_some) || Instant::now() >= deadline {
                return Ok(heights.into_iter().flatten().max().unwrap_or(0));
            }
            tokio::time::sleep(HEIGHTS_POLL).await;
        }
    }

    /// Returns the current spec.
    pub async fn spec(&self) -> Spec {
        self.spec.lock().await.clone()
    }

    /// Applies the links and the load of another spec. Rejects any change that cannot be applied to a running
    /// testnet.
    pub async fn change(&self, wanted: Spec) -> Result<()> {
        let mut spec = self.spec.lock().await;
        let wanted = wanted.inheriting(&spec);
        let differences = changes::between(&spec, &wanted);
        if let Some(difference) = differences.iter().find(|difference| difference.takes != Takes::Nothing) {
            bail!("this change cannot be applied to a running testnet: {difference}");
        }
        let session = self.session();
        let Some(_turn) = session.try_turn() else {
            let experiment = self.session().state().await.experiment;
            bail!("experiment `{experiment}` runs on testnet `{}`: change it afterwards", self.dir.name);
        };
        // Change the load first, because that change may be rejected.
        if spec.load != wanted.load {
            let rate = wanted.load.map(|load| load.transfers_per_second);
            self.session().load.change_background(rate).await?;
        }
        if spec.links != wanted.links {
            self.session().faults.rebase(LinkBook::new(&wanted)).await?;
        }
        self.store(&wanted)?;
        *spec = wanted;
        Ok(())
    }

    fn store(&self, spec: &Spec) -> Result<()> {
        let text = serde_json::to_vec_pretty(spec).context("cannot write the testnet as JSON")?;
        let file = self.dir.spec_file();
        disk::replace(&file, &text).with_context(|| format!("cannot replace {}", file.display()))
    }

    /// Restarts a node, or starts it if it is not running. The node is killed if `kill` is set, and otherwise
    /// shuts down gracefully.
    pub async fn restart(&self, node: &str, kill: bool) -> Result<()> {
        self.session().expect_restart(node).await;
        let backend = &self.session().backend;
        if kill {
            let nodes = backend.nodes().await?;
            if nodes.iter().any(|status| status.name == node && status.state == NodeState::Running) {
                backend.signal(node, NodeSignal::Kill).await?;
            }
        }
        backend.restart(node).await?;
        self.session().refresh_nodes().await
    }

    /// Corrects the state if the sandbox is gone. The session still has the sandbox's last report, but no
    /// node outlives the sandbox.
    fn current(&self, mut state: State) -> State {
        let Some(reason) = self.backend.gone().now_or_never() else { return state };
        for node in state.nodes.iter_mut().filter(|node| node.state == NodeState::Running) {
            node.state = NodeState::Exited { code: None, signal: None };
        }
        if state.phase == Phase::Running {
            state.phase = Phase::Failed;
            state.problem = BackendError::Gone(reason).to_string();
        }
        state
    }

    /// Returns the state as a message for the command line.
    pub async fn state(&self) -> control::Testnet {
        let members = self.members();
        let state = self.current(members.session.state().await);
        let views = members.session.views();
        let forwards = members.forwards.get();
        let software = members.session.software(u64::MAX);
        let unknown = Ran::default();
        let statuses: BTreeMap<_, _> = state.nodes.iter().map(|status| (&status.name, status)).collect();
        let node = |(index, planned): (usize, &netsplit_plan::PlannedNode)| {
            let status = statuses.get(&planned.name).copied();
            let view = views.get(index);
            let Forwards { api, http, named } =
                forwards.and_then(|all| all.get(index)).cloned().unwrap_or_default();
            let ran = software
                .iter()
                .find(|ran| ran.is_of(&planned.name, netsplit_spec::MAIN_PROCESS))
                .unwrap_or(&unknown);
            let pause = status.filter(|status| status.paused).map(|_| netsplit_spec::NodeFault::Pause);
            let (state, state_text) =
                progress::to_node_state(status.map_or(&NodeState::Starting, |status| &status.state), pause);
            control::Node {
                name: planned.name.clone(),
                role: planned.role.as_str().to_owned(),
                state: state.into(),
                state_text,
                pid: status.and_then(|status| status.pid).unwrap_or_default(),
                address: members.places.get(index).map_or_default(|place| place.address.to_string()),
                height: view.map_or(0, |view| view.height),
                final_height: view.map_or(0, netsplit_observe::NodeView::held_height),
                lowest_height: view.and_then(|view| view.lowest_height).unwrap_or(0),
                peers: view.map_or(0, |view| view.peers),
                restarts: status.map_or(0, |status| status.restarts),
                api,
                http,
                ports: named,
                https_ports: members.session.chain.ports(index).https,
                is_unknown: false,
                version: ran.version.clone(),
                program: ran.program.clone(),
                image: ran.image.clone(),
                digest: ran.digest.clone(),
                overlay: ran.overlay.clone().into_iter().collect(),
                processes: status.map_or_default(|status| crate::processes::of(status, &software)),
                exit: status.and_then(cause_of_exit).unwrap_or_default(),
                files: status.into_iter().flat_map(|status| status.runs.files.clone()).collect(),
            }
        };
        let plan = &members.session.plan;
        let load = self.session().load.report().await.map(|report| progress::to_progress(&report, false));
        let links = self.session().faults.links_seen().review;
        let (measured, as_asked) = (links.measured as u64, links.as_configured as u64);
        let links = (measured > 0).then_some(control::LinkCounts { measured, as_asked });
        let seen = self.session().faults.watch();
        let faults = seen.borrow().iter().filter(|f| f.healed_at_ms.is_none()).map(fault).collect();
        let hangs = members.session.hangs().await.into_iter().map(progress::to_hang).collect();
        let is_overdue = unix_ms() > self.started_ms + SILENT_START_MS;
        let obstacle = (is_overdue && state.problem.is_empty()).then(|| members.session.obstacle()).flatten();
        let phase = match state.phase {
            Phase::Starting => control::TestnetState::Starting,
            Phase::Running => control::TestnetState::Running,
            Phase::Failed => control::TestnetState::Failed,
            Phase::Stopping => control::TestnetState::Stopping,
        };
        control::Testnet {
            protocol: netsplit_control::PROTOCOL,
            // Use the directory's name, because concurrent runs of one file each have their own testnet and
            // directory.
            name: self.dir.name.clone(),
            state: phase.into(),
            is_connection_refused: obstacle.as_ref().is_some_and(|obstacle| obstacle.is_connection_refused),
            lacks_first_block: obstacle.as_ref().is_some_and(|obstacle| obstacle.lacks_first_block),
            problem: obstacle.map_or_else(|| state.problem.clone(), |obstacle| obstacle.text),
            nodes: plan.nodes.iter().enumerate().map(node).collect(),
            faults,
            experiment: state.experiment.clone(),
            load,
            started_ms: self.started_ms,
            links,
            genesis_time: plan.genesis.as_ref().map_or(0, |genesis| genesis.time),
            is_late_for_genesis: members.session.late_for_genesis().is_some(),
            is_in_setup: members.is_in_setup.load(std::sync::atomic::Ordering::Relaxed),
            hangs,
            upgraded: members.session.upgraded_nodes(),
            resumed_height: self.resumed.get().copied().unwrap_or_default(),
        }
    }
}

/// Converts a fault into a message for the command line.
pub fn fault(fault: &Fault) -> control::Fault {
    control::Fault {
        id: fault.id.clone(),
        description: fault.description.clone(),
        owner: fault.owner.clone(),
        since_ms: fault.since_ms,
        until_ms: fault.until.map_or(0, |(_, until_ms)| until_ms),
        state: progress::to_fault_state(fault.stage()).into(),
        links: fault.links(),
        dropped: fault.dropped(),
        evidence: fault.evidence_text(),
        quality: fault.quality().map(quality::to_proto),
    }
}

/// Converts a link into a message for the command line.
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

fn cause_of_exit(status: &NodeStatus) -> Option<String> {
    ExitObserved::cause_of(&exits::status(&status.state), &exits::of(status)).map(ToString::to_string)
}

//! One running testnet: its nodes' clients and their observed state, its faults, its load, and the experiment
//! that runs on it. It runs on a [`Backend`]; the caller stores what must survive the process.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use anyhow::{Context as _, Result};
use netsplit_backend::{Backend, NodeState, NodeStatus, ProcessFault};
use netsplit_chain_api::{Chain, ChainClient, Complaint, Extras, Process};
use netsplit_observe::{NodeView, Observer, ObserverConfig, ProcessState, Watch};
use netsplit_outcome::Ran;
use netsplit_plan::{
    TestnetPlan,
    experiment::{ConductObserved, Observed, State as Run},
};
use netsplit_spec::{Role, Testnet as Spec};
use parking_lot::Mutex as SyncMutex;
use tokio::{
    sync::{Mutex, MutexGuard, RwLock, broadcast, watch},
    task::JoinSet,
};

use crate::{
    Obstacle, RunView,
    adapters::network,
    background,
    crash_points::OrderBook,
    faults::{FaultTable, Joiners},
    genesis::Startup,
    hangs::HangWatch,
    identities::Identities,
    links::LinkBook,
    load::LoadSlot,
    load_script::LoadScript,
    reconnect,
    software::History,
};

/// How often the backend's nodes are read.
const NODES_EVERY: Duration = Duration::from_millis(200);

/// The phase of a testnet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    Starting,
    Running,
    Failed,
    Stopping,
}

impl Phase {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Failed => "failed",
            Self::Stopping => "stopping",
        }
    }
}

/// The state that changes while the testnet runs.
#[derive(Clone, Debug)]
pub struct State {
    pub phase: Phase,
    /// The reason why the testnet failed.
    pub problem: String,
    /// The name of the running experiment, or empty.
    pub experiment: String,
    /// The state of the nodes, as the backend last reported it.
    pub nodes: Vec<NodeStatus>,
}

/// One running testnet. Dropping a session cancels its tasks, but does not stop its nodes or faults, which
/// belong to the backend.
pub struct Session {
    pub spec: Spec,
    pub plan: TestnetPlan,
    pub chain: Arc<dyn Chain>,
    pub extras: Extras,
    /// See [`Chain::notes`].
    pub(crate) notes: Vec<String>,
    pub backend: Arc<dyn Backend>,
    pub faults: Arc<FaultTable>,
    pub(crate) order_book: OrderBook,
    pub load: LoadSlot,
    pub(crate) background: background::Counts,
    /// The client of each node, in the order of the plan's nodes.
    pub(crate) clients: Vec<Arc<dyn ChainClient>>,
    pub(crate) identities: Identities,
    observer: OnceLock<Arc<Observer>>,
    /// The lock that the running experiment takes. The experiment's name is in `state`.
    turn: Mutex<()>,
    /// Whether an experiment with expectations has begun in this session.
    has_run: AtomicBool,
    pub(crate) state: RwLock<State>,
    pub(crate) startup: SyncMutex<Startup>,
    pub(crate) hang_watch: Mutex<HangWatch>,
    /// The texts for the timeline that say when `connect` is repeated after a heal.
    pub(crate) reconnections: broadcast::Sender<String>,
    last_run: SyncMutex<Option<RunView>>,
    /// The number of restarts that a user has requested for each node.
    restarts_by_hand: SyncMutex<BTreeMap<String, u32>>,
    pub(crate) stopping: SyncMutex<crate::earlier_shutdowns::Stopping>,
    software: SyncMutex<History>,
    /// A lock that is taken while the nodes are read and stored, so that an older answer never replaces a
    /// newer one.
    refreshing: Mutex<()>,
    /// The process of each node, for the chain's lifecycle hooks.
    processes: watch::Sender<Vec<Option<Process>>>,
    load_script: SyncMutex<Option<LoadScript>>,
    tasks: SyncMutex<JoinSet<()>>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Session").field("testnet", &self.plan.name).finish_non_exhaustive()
    }
}

impl Session {
    /// Creates a session. The nodes do not have to be running yet. Faults expire `lease` after their last
    /// renewal.
    pub fn new(
        spec: Spec,
        plan: TestnetPlan,
        chain: Arc<dyn Chain>,
        backend: Arc<dyn Backend>,
        lease: Duration,
    ) -> Result<Arc<Self>> {
        let network = network(&backend);
        let clients = plan.nodes.iter().map(|node| chain.client(&node.name, &network)).collect();
        let extras = chain.extras(&plan, &network)?;
        let book = LinkBook::new(&spec);
        let faults = FaultTable::new(Arc::clone(&backend), book, lease);
        if let Some(joining) = extras.joining.clone() {
            faults.set_joiners(Joiners { plan: plan.clone(), joining });
        }
        Ok(Arc::new(Self {
            faults,
            order_book: OrderBook::new(Arc::clone(&backend), lease),
            background: background::Counts::default(),
            load: LoadSlot::new(extras.load.clone(), plan.time_to_finality()),
            extras,
            notes: chain.notes()?,
            startup: SyncMutex::new(Startup::new(&plan)),
            reconnections: broadcast::Sender::new(reconnect::MAX_EVENTS),
            identities: Identities::of(chain.as_ref(), &plan),
            spec,
            plan,
            chain,
            backend,
            clients,
            observer: OnceLock::new(),
            turn: Mutex::new(()),
            has_run: AtomicBool::new(false),
            state: RwLock::new(State {
                phase: Phase::Starting,
                problem: String::new(),
                experiment: String::new(),
                nodes: Vec::new(),
            }),
            last_run: SyncMutex::default(),
            restarts_by_hand: SyncMutex::default(),
            stopping: SyncMutex::default(),
            software: SyncMutex::default(),
            refreshing: Mutex::default(),
            hang_watch: Mutex::default(),
            processes: watch::Sender::default(),
            load_script: SyncMutex::default(),
            tasks: SyncMutex::default(),
        }))
    }

    /// Returns the final height that each node reports, or `None` for a node that does not answer.
    pub async fn heights(&self) -> Vec<Option<u64>> {
        let ask = |client: &Arc<dyn ChainClient>| {
            let client = Arc::clone(client);
            async move { client.status().await.ok().map(|state| state.final_height) }
        };
        futures::future::join_all(self.clients.iter().map(ask)).await
    }

    /// Starts following the nodes' blocks at `from_height`, which is at least 1, and starts the background calls
    /// and the renewal of leases. Call this once per session.
    pub fn follow(&self, from_height: u64) -> Result<()> {
        let followed =
            self.clients.iter().map(|client| (client.node().to_owned(), Arc::clone(client))).collect();
        let loses_recent_blocks = self.plan.loses_recent_blocks();
        let mut config = ObserverConfig { from_height, loses_recent_blocks, ..ObserverConfig::default() };
        let mut chains = self.plan.nodes.iter().filter_map(|node| self.plan.declaration_of(node));
        if chains.any(|chain| chain.block.batch.is_some()) {
            config.blocks_kept = ObserverConfig::BATCHED_BLOCKS_KEPT;
        }
        let observer = Arc::new(Observer::start_with(config, followed));
        self.observer.set(Arc::clone(&observer)).ok().context("the session follows its nodes already")?;
        let mut tasks = self.tasks.lock();
        for kind in self.extras.background.iter().cloned() {
            tasks.spawn(background::run(
                kind,
                Arc::clone(&observer),
                self.load.heights(),
                self.background.clone(),
            ));
        }
        self.faults.observe(observer);
        tasks.spawn(Arc::clone(&self.faults).offer_joins());
        if let Some(spies) = self.extras.spies.clone() {
            tasks.spawn(spies.follow());
        }
        tasks.spawn(Arc::clone(&self.faults).keep());
        Ok(())
    }

    /// Starts the chain's lifecycle hooks, and must be called once per session. `is_new` is true if the chain
    /// has no block yet.
    pub fn start_hooks(&self, is_new: bool) {
        if let Some(hooks) = self.extras.hooks.clone() {
            let mut tasks = self.tasks.lock();
            let events = self.reconnections.clone();
            tasks.spawn(reconnect::after_heals(
                self.plan.clone(),
                hooks.clone(),
                self.faults.watch(),
                events,
            ));
            tasks.spawn(hooks.run(self.processes.subscribe(), is_new));
        }
    }

    /// Returns the recently failed calls to a declared chain. A node's last unusable answer is included
    /// regardless of its age.
    pub(crate) fn complaints(&self, views: &[NodeView]) -> Vec<Complaint> {
        let of_hooks = self.extras.hooks.iter().flat_map(|hooks| hooks.complaints());
        views.iter().filter_map(|view| view.unusable.clone()).chain(of_hooks).collect()
    }

    /// Returns the most recent error in evaluating an expression of a declared chain, regardless of its age.
    pub fn last_unusable(&self) -> Option<Complaint> {
        let of_load = self.extras.hooks.as_ref().and_then(|hooks| hooks.load_complaint());
        let all = self.complaints(&self.views()).into_iter().chain(of_load);
        all.filter(|complaint| complaint.is_unusable).max_by_key(|complaint| complaint.at_ms)
    }

    /// Returns why a node of a declared chain has no final block yet, if a failed call reveals the reason.
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.extras.hooks.as_ref()?;
        if self.awaits_genesis() {
            let text = self.startup.lock().obstacle()?;
            return Some(Obstacle { text, ..Obstacle::default() });
        }
        let views = self.views();
        let waiting: Vec<&NodeView> = views.iter().filter(|view| view.final_height == 0).collect();
        waiting.first()?;
        Obstacle::choose(self.complaints(&views), &waiting)
    }

    /// Marks the testnet as running, so that experiments may start. Call this once the nodes are running.
    pub async fn run(&self) -> Result<()> {
        self.faults.begin().await?;
        self.refresh_nodes().await?;
        self.state.write().await.phase = Phase::Running;
        Ok(())
    }

    /// Starts the spec's load, if there is one and it is not running yet. This waits for the genesis time.
    pub async fn start_load(&self) -> Result<()> {
        netsplit_chain_api::extras::until_genesis(&self.plan).await;
        {
            let mut script = self.load_script();
            *script = script.take().or_else(|| LoadScript::start(self));
        }
        match self.plan.load {
            Some(load) => self.load.start_background(load.transfers_per_second).await,
            None => Ok(()),
        }
    }

    /// Ends the spec's `loadScript`, until the load is started again.
    pub fn end_load_script(&self) {
        self.load_script().take();
    }

    pub(crate) fn load_script(&self) -> parking_lot::MutexGuard<'_, Option<LoadScript>> {
        self.load_script.lock()
    }

    /// Polls the state of the nodes until the backend is lost, and then returns the reason.
    pub async fn watch_backend(&self) -> String {
        let mut tick = tokio::time::interval(NODES_EVERY);
        tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
        loop {
            tick.tick().await;
            if let Err(error) = self.refresh_nodes().await {
                return format!("{error:#}");
            }
        }
    }

    pub async fn refresh_nodes(&self) -> Result<()> {
        self.read_nodes().await?;
        self.watch_for_hangs().await;
        self.forget_lost_blocks().await?;
        self.follow_new_chain().await
    }

    async fn read_nodes(&self) -> Result<()> {
        let _one_at_a_time = self.refreshing.lock().await;
        let nodes = self.backend.nodes().await?;
        if self.extras.hooks.is_some() {
            let process = |node: &netsplit_plan::PlannedNode| {
                let status = nodes
                    .iter()
                    .find(|status| status.name == node.name && status.state == NodeState::Running)?;
                // Each process may also be restarted alone, while the others keep running.
                let alone = status.runs.processes.iter().map(|process| process.restarts);
                let restarts = alone.fold(status.restarts << 16, u32::wrapping_add);
                Some(Process { address: status.address, restarts })
            };
            self.processes.send_replace(self.plan.nodes.iter().map(process).collect());
        }
        let view = |name: &str| self.observer()?.node(self.plan.node(name)?.index);
        self.stopping.lock().note_processes(&nodes);
        self.software.lock().see(&nodes, view, crate::unix_ms());
        self.state.write().await.nodes = nodes;
        Ok(())
    }

    /// Returns the software that the nodes have run since `from_ms`, in Unix milliseconds. Pass [`u64::MAX`]
    /// to get only what each node ran last.
    pub fn software(&self, from_ms: u64) -> Vec<Ran> {
        let nodes = self.plan.nodes.iter().map(|node| node.name.as_str());
        let mut history = self.software.lock();
        history.complete(&self.views());
        history.since(nodes, from_ms)
    }

    /// Returns the nodes on which an upgrade is in effect, in the order of the plan.
    pub fn upgraded_nodes(&self) -> Vec<String> {
        let upgraded = self.backend.upgraded_nodes();
        self.plan
            .nodes
            .iter()
            .map(|node| &node.name)
            .filter(|name| upgraded.contains(*name))
            .cloned()
            .collect()
    }

    /// Switches to the new chain if every node has lost the followed one. This does not happen during a run,
    /// for which the new chain means a loss of final blocks.
    async fn follow_new_chain(&self) -> Result<()> {
        let Some(observer) = self.observer().filter(|observer| observer.has_lost_its_chain()) else {
            return Ok(());
        };
        if self.last_run().is_some_and(|run| run.has_blocks) {
            return Ok(());
        }
        tracing::warn!(
            testnet = self.plan.name,
            "no node holds the chain any more: following it from its first block"
        );
        observer.follow_new_chain();
        self.load.restart_background().await
    }

    /// Announces a user's restart of a node, so that no experiment mistakes the exit for a crash. Call this
    /// before the restart.
    pub async fn expect_restart(&self, node: &str) {
        self.faults.confirm_settings(&[node.to_owned()]).await;
        let mut restarts = self.restarts_by_hand.lock();
        *restarts.entry(node.to_owned()).or_default() += 1;
    }

    pub async fn fail(&self, problem: String) {
        let mut state = self.state.write().await;
        state.phase = Phase::Failed;
        state.problem = problem;
    }

    pub async fn is_running(&self) -> bool {
        self.state.read().await.phase == Phase::Running
    }

    pub async fn state(&self) -> State {
        self.state.read().await.clone()
    }

    /// Stops the load, and then the nodes.
    pub async fn stop(&self) -> Result<()> {
        self.state.write().await.phase = Phase::Stopping;
        self.end_load_script();
        self.load.end().await;
        self.backend.stop().await?;
        Ok(())
    }

    /// Returns the nodes as they were last observed.
    pub fn views(&self) -> Vec<NodeView> {
        self.observer.get().map_or_default(|observer| observer.nodes())
    }

    /// Returns the observer, or `None` until the nodes are followed.
    pub fn observer(&self) -> Option<&Observer> {
        self.observer.get().map(Arc::as_ref)
    }

    /// Returns the running experiment with expectations, or else the last one.
    pub fn last_run(&self) -> Option<RunView> {
        self.last_run.lock().clone()
    }

    pub(crate) fn show_run(&self, run: RunView) {
        *self.last_run.lock() = Some(run);
    }

    pub(crate) fn update_run(&self, update: impl FnOnce(&mut RunView)) {
        if let Some(run) = &mut *self.last_run.lock() {
            update(run);
        }
    }

    /// Starts observing the nodes for an experiment. If `left` is set, the watch continues from that state of
    /// another process.
    pub(crate) fn watch(&self, left: Option<&Run>) -> Result<Watch> {
        let observer = self.observer.get().context("the testnet has not started")?;
        Ok(left.map_or_else(|| observer.watch(), |left| observer.watch_after(|node| left.final_height(node))))
    }

    /// Reads the nodes' statuses ahead of the next regular read. The previous ones remain if that fails or is slow.
    pub(crate) async fn read_nodes_early(&self) {
        if let Ok(Err(error)) = tokio::time::timeout(NODES_EVERY, self.read_nodes()).await {
            tracing::warn!("cannot read the nodes: {error:#}");
        }
    }

    /// Returns the observations for an experiment's next step. `owner` is the owner of the experiment's
    /// faults.
    pub(crate) async fn observe(&self, watch: &mut Watch, views: &[NodeView], owner: &str) -> Observed {
        let faults = self.faults.observed(owner);
        // A fault may have been violated because a node exited. The verdict must then be about that exit, so
        // refresh the nodes.
        if faults.iter().any(|fault| !fault.violations.is_empty()) {
            self.read_nodes_early().await;
        }
        let state = self.state.read().await;
        let process = |status: &NodeStatus| ProcessState {
            node: status.name.clone(),
            up: matches!(status.state, NodeState::Running),
            restarts: status.restarts,
        };
        let processes: Vec<ProcessState> = state.nodes.iter().map(process).collect();
        let mut observed = watch.snapshot(&processes, faults);
        let statuses: BTreeMap<_, _> = state.nodes.iter().map(|status| (&status.name, status)).collect();
        let mut crashes = self.faults.crashes(owner);
        let by_hand = self.restarts_by_hand.lock();
        for (seen, planned) in observed.nodes.iter_mut().zip(&self.plan.nodes) {
            if let Some(status) = statuses.get(&seen.name) {
                let has_ended = matches!(status.state, NodeState::Exited { .. } | NodeState::Failed { .. });
                seen.ending = has_ended.then(|| crate::exits::status(&status.state));
                seen.exits = crate::exits::of(status);
                seen.are_exits_unknown = status.runs.are_exits_unknown;
                seen.is_kept_down = status
                    .suspension
                    .is_some_and(|fault| fault.is_down() || (fault == ProcessFault::MayExit && has_ended));
            }
            seen.loss_bound = self.plan.declaration_of(planned).and_then(|chain| chain.max_lost_blocks);
            seen.must_skip_blocks =
                self.extras.joining.as_ref().is_some_and(|it| it.skips_blocks(planned.index));
            seen.crash_in_shutdown = crashes.remove(&seen.name);
            seen.restarts_by_hand = by_hand.get(&seen.name).copied().unwrap_or_default();
            seen.conduct = match planned.role {
                // A collector counts the acts.
                _ if !planned.is_honest() => ConductObserved::Byzantine(0),
                Role::Light => ConductObserved::Light,
                _ => ConductObserved::Honest,
            };
        }
        observed.guesses = self.extras.spies.as_ref().map_or_default(|spies| spies.guesses());
        let links = self.faults.links_seen();
        let exchanged = self.identities.exchanged(views);
        observed.link_lateness = links.review.base_lateness.filter(|_| exchanged.is_none());
        observed.link_problem = exchanged.or(links.review.base_problem);
        observed.emulation_faults = links.emulation_faults;
        observed.abort = match state.phase {
            Phase::Running => None,
            Phase::Failed => Some(format!("the testnet failed or changed: {}", state.problem)),
            phase if state.problem.is_empty() => Some(format!("the testnet is {}", phase.as_str())),
            phase => Some(format!("the testnet is {}: {}", phase.as_str(), state.problem)),
        };
        observed
    }

    /// Takes the lock for running an experiment, unless one is already running.
    pub fn try_turn(&self) -> Option<MutexGuard<'_, ()>> {
        self.turn.try_lock().ok()
    }

    /// Records that an experiment with expectations begins. Returns whether it is the first of this session.
    pub(crate) fn begin_run(&self) -> bool {
        !self.has_run.swap(true, Ordering::Relaxed)
    }

    pub(crate) async fn turn(&self) -> MutexGuard<'_, ()> {
        self.turn.lock().await
    }

    pub(crate) async fn set_experiment(&self, name: &str) {
        name.clone_into(&mut self.state.write().await.experiment);
    }
}

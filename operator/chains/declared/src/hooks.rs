//! Runs the hooks of a Chain, which are the calls that it needs after a node starts, to connect nodes, and to
//! produce blocks on demand.

mod connections;

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use futures::{
    StreamExt as _,
    future::{BoxFuture, join_all},
    stream::FuturesUnordered,
};
use minijinja::Value;
use netsplit_chain_api::{
    ArtifactsError, ClientError, Complaint, LifecycleHooks, NodeHost, Process, extras::until_genesis,
};
use parking_lot::Mutex;
use tokio::{
    sync::watch,
    time::{MissedTickBehavior, interval, sleep},
};

use self::connections::Connection;
use crate::{
    Declared, Shared,
    language::Expression,
    launch::sample_hosts,
    node::{Node, With, unique, values},
    variables::Variables,
};

/// The interval at which a failed call is retried and new processes are noticed.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
/// The time limit for `afterStart` and `prepare`.
const SETUP_LIMIT: Duration = Duration::from_mins(1);
/// The time limit for `connect` and `produce`.
const CALL_LIMIT: Duration = Duration::from_secs(5);
/// A call counts as a persistent failure once it has failed for this long. A starting process needs a moment.
const PERSISTENT_MS: u64 = 2_000;
/// A node whose height does not change for this long is not loading its blocks any more.
const LOST_AFTER: Duration = Duration::from_secs(1);

type Processes = watch::Receiver<Vec<Option<Process>>>;

pub(crate) struct Hooks {
    chain: Arc<Shared>,
    nodes: Vec<Arc<Node>>,
    state: Mutex<State>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct RetriedCall {
    hook: &'static str,
    node: usize,
    peer: Option<usize>,
}

#[derive(Default)]
struct State {
    /// The process of each node that has answered and has completed `afterStart`.
    started: BTreeMap<usize, Process>,
    /// The nodes' last known addresses, and the variables that were built from them.
    located: Option<(Vec<IpAddr>, Variables)>,
    /// The pairs of nodes that have to be connected again after a heal, with the lower index first.
    healed: BTreeSet<(usize, usize)>,
    /// The time of the first error, and the latest error, of each retried call that has not succeeded since.
    retried: BTreeMap<RetriedCall, (u64, Complaint)>,
    /// The error of each hook whose last call has failed, by the hook's location, which names its Chain.
    last_error_by_hook: BTreeMap<String, Complaint>,
}

impl Hooks {
    pub fn new(chain: Arc<Shared>, nodes: Vec<Arc<Node>>) -> Self {
        Self { chain, nodes, state: Mutex::default() }
    }

    /// Returns the node's current process, if that is ready for calls.
    fn started(&self, processes: &Processes, node: usize) -> Option<Process> {
        let now = processes.borrow().get(node).copied().flatten();
        now.filter(|now| self.state.lock().started.get(&node) == Some(now))
    }

    /// Returns the variables for hooks. In these, `host` is always a node's IP address, even in a pod, where
    /// the address changes with the pod.
    fn variables(&self, processes: &Processes, node: usize) -> Variables {
        let of_chain = &self.nodes[node].chain.variables;
        let unknown = IpAddr::from([0, 0, 0, 0]);
        let address =
            |node| processes.borrow().get(node).copied().flatten().map_or(unknown, |it: Process| it.address);
        let addresses: Vec<IpAddr> = (0..self.nodes.len()).map(address).collect();
        let mut state = self.state.lock();
        if let Some((_, variables)) = state.located.as_ref().filter(|(known, _)| *known == addresses) {
            return variables.for_chain(of_chain);
        }
        let hosts: Vec<NodeHost> =
            addresses.iter().map(|address| NodeHost::local(*address, PathBuf::from("."))).collect();
        let variables = Variables::of(&self.chain.declaration, &self.chain.plan, Some(&hosts));
        state.located = Some((addresses, variables.clone()));
        variables.for_chain(of_chain)
    }

    /// Evaluates a hook that the caller will retry, records any error, and returns whether it succeeded.
    async fn call(&self, call: RetriedCall, expression: &Expression, with: With<'_>) -> bool {
        let ended = self.nodes[call.node].run(expression, with).await;
        self.record_attempt(call, ended.as_ref().err());
        self.record(expression, ended).is_some()
    }

    fn record_attempt(&self, call: RetriedCall, error: Option<&ClientError>) {
        let mut state = self.state.lock();
        let since_ms = state.retried.remove(&call).map(|(since_ms, _)| since_ms);
        if let Some(complaint) = error.map(Complaint::of) {
            state.retried.insert(call, (since_ms.unwrap_or(complaint.at_ms), complaint));
        }
    }

    /// Records the error of an evaluation, or clears the previous one.
    fn record<T>(&self, expression: &Expression, ended: Result<T, ClientError>) -> Option<T> {
        let mut state = self.state.lock();
        match &ended {
            Ok(_) => drop(state.last_error_by_hook.remove(expression.place())),
            Err(error) => {
                tracing::debug!(%error, "a call of the chain has failed");
                let complaint = Complaint::of(error);
                let complaint =
                    Complaint { text: format!("{}: {}", expression.place(), complaint.text), ..complaint };
                if matches!(error, ClientError::Unusable { .. }) {
                    *self.chain.unusable.lock() = Some(complaint.clone());
                }
                state.last_error_by_hook.insert(expression.place().to_owned(), complaint);
            }
        }
        ended.ok()
    }

    /// Runs `afterStart` for each new process of one node, and keeps the node connected to its neighbours
    /// with a lower index.
    async fn supervise_node(&self, processes: &Processes, node: usize) {
        let peers = self.chain.plan.nodes[node].peers.iter().filter(|peer| **peer < node);
        let mut connections: Vec<Connection> =
            peers.filter_map(|peer| self.connection(*peer, node)).collect();
        loop {
            if self.started(processes, node).is_some() {
                self.connect_all(processes, &mut connections).await;
            } else {
                self.start(processes, node).await;
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    async fn start(&self, processes: &Processes, node: usize) {
        let Some(process) = processes.borrow().get(node).copied().flatten() else { return };
        if self.probe(node).await.is_err() {
            return;
        }
        if self.set_up(processes, node, self.nodes[node].chain.expressions.after_start.as_ref()).await {
            self.state.lock().started.insert(node, process);
        }
    }

    async fn set_up(&self, processes: &Processes, node: usize, expression: Option<&Expression>) -> bool {
        let Some(expression) = expression else { return true };
        let variables = self.variables(processes, node);
        self.call(
            RetriedCall { hook: expression.field, node, peer: None },
            expression,
            With { variables: Some(&variables), limit: SETUP_LIMIT, ..With::default() },
        )
        .await
    }

    async fn prepare_and_produce(&self, processes: &Processes, is_new: bool) {
        loop {
            let prepared_height = match self.chain.expressions.prepare.as_ref().filter(|_| is_new) {
                Some(prepare) => self.prepare(processes, prepare).await,
                None => 0,
            };
            *self.chain.prepared_height.lock() = Some(prepared_height);
            until_genesis(&self.chain.plan).await;
            let may_be_lost = prepared_height > 0 && self.chain.plan.loses_recent_blocks();
            tokio::select! {
                () = self.produce(processes, prepared_height) => return,
                () = self.until_lost(prepared_height), if may_be_lost => {}
            }
        }
    }

    /// Waits until all nodes stay below this height. `produce` would then skip each of them forever.
    async fn until_lost(&self, height: u64) {
        let mut before = Vec::new();
        loop {
            sleep(LOST_AFTER).await;
            let mut lower = Vec::new();
            for node in &self.nodes {
                match node.heights().await {
                    Ok(heights) if heights.newest < height => lower.push(heights.newest),
                    Ok(_) | Err(_) => break,
                }
            }
            if lower.len() == self.nodes.len() && lower == before {
                return;
            }
            before = lower;
        }
    }

    /// Runs `prepare` on the first node of the Testnet's Chain, and returns that node's height afterwards.
    async fn prepare(&self, processes: &Processes, prepare: &Expression) -> u64 {
        let Some(&node) = self.chain.members.first() else { return 0 };
        until_genesis(&self.chain.plan).await;
        while self.started(processes, node).is_none() || !self.set_up(processes, node, Some(prepare)).await {
            sleep(RETRY_INTERVAL).await;
        }
        loop {
            match self.nodes[node].heights().await {
                Ok(heights) => return heights.newest,
                Err(_) => sleep(RETRY_INTERVAL).await,
            }
        }
    }

    /// Returns whether a node has reached this height. If a node produced a block while it is still fetching
    /// the blocks of `prepare`, it would fork the chain without any fault.
    async fn has_reached(&self, node: usize, height: u64) -> bool {
        height == 0 || self.nodes[node].heights().await.is_ok_and(|heights| heights.newest >= height)
    }

    /// Runs `produce` once per block time. Each validator has one turn per round, so every side of a
    /// partition gets its share of blocks. A validator that is down, or still busy with its previous block,
    /// loses its turn to the next one.
    async fn produce(&self, processes: &Processes, prepared_height: u64) {
        let plan = &self.chain.plan;
        let hook_of = |node: usize| self.nodes[node].chain.expressions.produce.as_ref();
        let validators: Vec<usize> =
            plan.validators().map(|node| node.index).filter(|node| hook_of(*node).is_some()).collect();
        if validators.is_empty() {
            return;
        }
        let mut turns = (0_u64..).flat_map(|round| turn_order(plan.seed, round, &validators));
        let mut ticks = interval(plan.block_time);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut is_busy = vec![false; self.nodes.len()];
        let mut calls = FuturesUnordered::new();
        loop {
            tokio::select! {
                Some(node) = calls.next() => is_busy[node] = false,
                _ = ticks.tick() => {
                    let is_free = |node: &usize| !is_busy[*node] && self.started(processes, *node).is_some();
                    let Some(node) = turns.by_ref().take(2 * validators.len()).find(is_free) else { continue };
                    let Some(produce) = hook_of(node) else { continue };
                    is_busy[node] = true;
                    calls.push(async move {
                        if self.has_reached(node, prepared_height).await {
                            let own: [(&str, Value); 2] = [("unique", unique()), ("sequence", self.nodes[node].next_sequence())];
                            let with = With { own: &own, limit: CALL_LIMIT, ..With::default() };
                            self.record(produce, self.nodes[node].run(produce, with).await);
                        }
                        node
                    });
                }
            }
        }
    }
}

impl Declared {
    /// Evaluates each hook up to its first call, on a node on which it will run. This finds a field that
    /// `node` or `peer` does not have.
    pub(crate) fn validate_hooks(&self) -> Result<(), ArtifactsError> {
        for chain in self.chains() {
            let Shared { declaration, plan, expressions, members, .. } = &**chain;
            let variables = LazyCell::new(|| Variables::of(declaration, plan, Some(&sample_hosts(plan))));
            let prepare = expressions.prepare.iter().filter(|_| Arc::ptr_eq(chain, &self.0));
            for hook in expressions.after_start.iter().chain(prepare) {
                hook.validate_start(&variables.scope(members.first().copied(), &[]))?;
            }
            if let Some(connect) = &expressions.connect {
                self.validate_connect(chain, connect, &variables)?;
            }
        }
        Ok(())
    }
}

/// Returns the pseudo-random order of the validators in one round.
fn turn_order(seed: u64, round: u64, validators: &[usize]) -> Vec<usize> {
    let lot = |node: &usize| {
        *blake3::hash([seed, round, *node as u64].map(u64::to_le_bytes).as_flattened()).as_bytes()
    };
    let mut order = validators.to_vec();
    order.sort_by_cached_key(lot);
    order
}

#[async_trait]
impl LifecycleHooks for Hooks {
    fn run(self: Arc<Self>, processes: Processes, is_new: bool) -> BoxFuture<'static, ()> {
        // The load may start before the future is first polled.
        if is_new && self.chain.expressions.prepare.is_some() {
            *self.chain.prepared_height.lock() = None;
        }
        let has_hooks = |node: &Arc<Node>| {
            let all = &node.chain.expressions;
            [&all.after_start, &all.prepare, &all.connect, &all.produce].iter().any(|hook| hook.is_some())
        };
        Box::pin(async move {
            if !self.nodes.iter().any(has_hooks) {
                return;
            }
            let nodes = join_all((0..self.nodes.len()).map(|node| self.supervise_node(&processes, node)));
            tokio::join!(nodes, self.prepare_and_produce(&processes, is_new));
        })
    }

    async fn probe(&self, node: usize) -> Result<(), ClientError> {
        let node = &self.nodes[node];
        node.read(&node.chain.expressions.height, With::default(), values::number).await.map(drop)
    }

    fn healed(&self, pairs: &[(usize, usize)]) -> usize {
        let asks = |node: usize| self.nodes[node].chain.reconnect().after_heal;
        let pairs = pairs.iter().filter(|(lower, higher)| asks(*lower) || asks(*higher));
        self.state.lock().healed.extend(pairs.clone());
        pairs.count()
    }

    fn complaints(&self) -> Vec<Complaint> {
        let unusable = self.chain.unusable.lock().clone();
        unusable.into_iter().chain(self.state.lock().last_error_by_hook.values().cloned()).collect()
    }

    fn persistent_failures(&self) -> BTreeMap<(&'static str, usize), Complaint> {
        let state = self.state.lock();
        let lasting =
            state.retried.iter().filter(|(_, (since_ms, last))| last.at_ms >= since_ms + PERSISTENT_MS);
        lasting.map(|(call, (_, last))| ((call.hook, call.node), last.clone())).collect()
    }

    fn load_complaint(&self) -> Option<Complaint> {
        self.chain.load_complaint.lock().clone()
    }
}

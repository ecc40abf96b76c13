//! Plays a world through the engine: its observer, collectors, load, fault table, action runner and adoption,
//! on a paused runtime. Only the [`backend`] and the [`node`]s are models.

mod backend;
mod checks;
mod node;

use std::{
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use async_trait::async_trait;
use netsplit_engine::{
    Session,
    experiment::{self, Journal},
    unix_ms,
};
use netsplit_plan::{
    experiment::{Observed, State},
    plan_testnet,
};
use netsplit_spec::{Document, Testnet};
use tokio::{
    sync::{mpsc, watch},
    time::{sleep, timeout},
};

use self::backend::{Faults, ModelBackend};
use crate::{
    LONGEST_MS, Played,
    chain::{Chain, can_progress},
    checks::Kind,
    history::{History, Player},
    world::{NODES, STEP_MS, What, World},
};

/// The time at which a world begins. It is above zero, so that a node's clock can be behind.
const EPOCH_MS: u64 = 1_000_000;
const LEASE: Duration = Duration::from_secs(30);
/// A state is stored at least this often, as on a cluster.
const STORE_EVERY_MS: u64 = 2_000;
/// A restart is recorded from when its nodes are seen to be down, which is at most this long after they went
/// down.
const SEEN_DOWN_WITHIN_MS: u64 = 500;

/// Returns the time since the world began.
fn now_ms() -> u64 {
    unix_ms() - EPOCH_MS
}

struct Model {
    chain: Chain,
    faults: Faults,
    /// The faults that were active at each step.
    steps: Vec<Step>,
}

struct Step {
    at_ms: u64,
    faults: Vec<What>,
}

/// The model, shared by all tasks that act on it.
struct Shared {
    model: Mutex<Model>,
    changed: watch::Sender<()>,
}

impl Shared {
    /// Locks the model, after removing the faults that have expired.
    fn model(&self) -> MutexGuard<'_, Model> {
        let mut model = self.model.lock().expect("no test has panicked");
        if model.faults.expire() {
            self.follow_faults(&mut model);
        }
        model
    }

    fn follow_faults(&self, model: &mut Model) {
        model.chain.set_faults(model.faults.in_force(), now_ms());
        self.changed.send_replace(());
    }

    async fn make_blocks(self: Arc<Self>) {
        loop {
            sleep(Duration::from_millis(STEP_MS - now_ms() % STEP_MS)).await;
            let mut model = self.model();
            model.chain.advance(now_ms());
            let faults = model.faults.in_force();
            model.steps.push(Step { at_ms: now_ms(), faults });
            self.changed.send_replace(());
        }
    }
}

/// The state that an operator leaves to its successor. As the run's journal, it also reports the model's
/// host, because the engine does not measure the host under virtual time.
#[derive(Clone)]
struct Stored {
    state: Arc<Mutex<Option<State>>>,
    shared: Arc<Shared>,
}

impl Stored {
    fn read(&self) -> Option<State> {
        let stored = self.state.lock().expect("no test has panicked");
        let text = serde_json::to_string(stored.as_ref()?).expect("a state can be written");
        Some(serde_json::from_str(&text).expect("and read"))
    }
}

#[async_trait]
impl Journal for Stored {
    async fn save(&mut self, state: &State, acts: bool) -> anyhow::Result<bool> {
        if state.phase().is_after_baseline() {
            self.shared.model().chain.history.baseline_end_ms.get_or_insert(now_ms());
        }
        let mut stored = self.state.lock().expect("no test has panicked");
        let is_recent = |old: &State| {
            old.timeline().len() == state.timeline().len()
                && state.last_step_ms() < old.last_step_ms() + STORE_EVERY_MS
        };
        if acts || !stored.as_ref().is_some_and(is_recent) {
            *stored = Some(state.clone());
        }
        Ok(true)
    }

    fn add_to(&mut self, observed: &mut Observed) {
        if let Some(overload) = &self.shared.model().chain.world.overload {
            observed.host = overload.pressure(now_ms());
        }
    }
}

/// Drives the judge to its verdict.
pub fn play(world: &World) -> Played {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_time().start_paused(true).build();
    runtime.expect("a runtime can be made").block_on(async {
        netsplit_observe::use_virtual_time();
        sleep(Duration::from_millis(EPOCH_MS)).await;
        let model = Model { chain: Chain::new(world.clone()), faults: Faults::default(), steps: Vec::new() };
        let shared = Arc::new(Shared { model: Mutex::new(model), changed: watch::Sender::new(()) });
        tokio::spawn(Arc::clone(&shared).make_blocks());
        let stored = Stored { state: Arc::default(), shared: Arc::clone(&shared) };
        let away = world.takeover.clone().unwrap_or(LONGEST_MS..LONGEST_MS);
        let mut has_ended = Box::pin(operate(world, &shared, &stored, away.start)).await;
        if !has_ended {
            sleep(Duration::from_millis(away.end - away.start)).await;
            has_ended = Box::pin(operate(world, &shared, &stored, LONGEST_MS)).await;
        }
        let state = stored.read().expect("the run has begun");
        assert!(has_ended, "no verdict in {world:?}: {:#?}", state.timeline());
        played(world, &mut shared.model(), state)
    })
}

/// Runs one operator until there is a verdict, or until `until_ms`. Returns whether there is a verdict.
async fn operate(world: &World, shared: &Arc<Shared>, stored: &Stored, until_ms: u64) -> bool {
    let spec = testnet(world);
    let plan = plan_testnet(&spec);
    let backend = Arc::new(ModelBackend::new(shared));
    let chain = Arc::new(node::Nodes(Arc::clone(shared)));
    let session = Session::new(spec, plan, chain, backend.clone(), LEASE).expect("a session can be made");
    let valid = world.experiment();
    let left = stored.read();
    session.follow(1).expect("the nodes can be followed");
    let faults = left.iter().flat_map(|state| experiment::left_by(&valid.name, &session, state)).collect();
    session.faults.adopt(faults).await.expect("faults can be adopted");
    session.run().await.expect("the testnet runs");
    session.start_load().await.expect("the load starts");
    let (events, mut receiver) = mpsc::channel(16);
    let run = async {
        tokio::select! {
            biased;
            ended = experiment::run(Arc::clone(&session), valid, left, stored.clone(), events) => {
                ended.expect("the run ends in order");
            }
            lost = session.watch_backend() => panic!("{lost}"),
            () = async { while receiver.recv().await.is_some() {} } => {}
        }
    };
    let ended = timeout(Duration::from_millis(until_ms.saturating_sub(now_ms())), Box::pin(run)).await;
    backend.disconnect();
    ended.is_ok() || stored.read().is_some_and(|state| state.verdict().is_some())
}

fn testnet(world: &World) -> Testnet {
    let has_load =
        world.load.is_some() || world.check.as_ref().is_some_and(|check| check.kind == Kind::Durability);
    let load = if has_load { ", load: {transfersPerSecond: 10}" } else { "" };
    let text = format!(
        "{{apiVersion: netsplit.dev/v1alpha1, kind: Testnet, metadata: {{name: t}}, spec: {{consensus: {{bft: \
         {{blockTime: 500ms}}}}, nodes: [{{name: 'n', role: validator, count: {NODES}}}]{load}}}}}"
    );
    match netsplit_spec::parse(&text, "t.yaml").expect("it is valid").remove(0) {
        Document::Testnet(testnet) => testnet,
        _ => panic!("it is a testnet"),
    }
}

/// Builds the result of a world. A backend does not know which fault suspends a node, so the faults' times
/// come from the judge's record, and are checked against the faults that were active at each step.
fn played(world: &World, model: &mut Model, state: State) -> Played {
    let mut history = std::mem::take(&mut model.chain.history);
    history.end_ms = state.last_step_ms() - EPOCH_MS;
    history.player = Player::Engine;
    for fault in state.faults() {
        let index: usize = fault.plan.id[1..].parse().expect("faults are called f0, f1, ...");
        history.applied_ms[index] = fault.applied_at_ms.map(|at_ms| at_ms - EPOCH_MS);
        history.healed_ms[index] = fault.healed_at_ms.map(|at_ms| at_ms - EPOCH_MS);
    }
    let differs = |step: &&Step| {
        let real = can_progress(&step.faults.iter().collect::<Vec<_>>(), |_| false);
        // A fault that changes in the same millisecond does so before or after the step.
        let is_edge =
            history.applied_ms.iter().chain(&history.healed_ms).any(|at_ms| *at_ms == Some(step.at_ms));
        let is_shutting_down = world.faults.iter().zip(&history.applied_ms).any(|(fault, applied_ms)| {
            let is_soon = |at_ms: u64| (step.at_ms..=step.at_ms + SEEN_DOWN_WITHIN_MS).contains(&at_ms);
            matches!(fault.what, What::Restart(_)) && applied_ms.is_some_and(is_soon)
        });
        !is_edge
            && !is_shutting_down
            && !has_partly_ended(world, &history, step)
            && can_progress(&history.in_force(world, step.at_ms, None), |_| false) != real
    };
    let steps = model.steps.iter().take_while(|step| step.at_ms <= history.end_ms);
    let misrecorded =
        { steps }.find(differs).map(|step| format!("at {} ms {:?} were in force", step.at_ms, step.faults));
    Played { history, state, epoch_ms: EPOCH_MS, misrecorded }
}

/// Returns whether a fault whose time is over has ended on only some of its nodes. Without an operator, each node is
/// released with its own lease, but the fault counts as healed only with the last of them.
fn has_partly_ended(world: &World, history: &History, step: &Step) -> bool {
    let is_suspended = |node: &usize| step.faults.iter().any(|what| what.suspends(*node));
    let has_no_operator =
        world.takeover.as_ref().is_some_and(|away| (away.start..=away.end).contains(&step.at_ms));
    has_no_operator
        && world.faults.iter().enumerate().any(|(index, fault)| {
            let nodes = fault.what.nodes();
            fault.what.is_suspension()
                && history.applied_ms[index].is_some_and(|at_ms| at_ms + fault.lasts_ms < step.at_ms)
                && history.healed_ms[index].is_none_or(|at_ms| step.at_ms < at_ms)
                && nodes.iter().any(is_suspended)
                && !nodes.iter().all(is_suspended)
        })
}

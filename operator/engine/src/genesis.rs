//! Finds out whether all nodes of a new testnet are up by its genesis time.

use std::{collections::BTreeMap, time::Duration};

use futures::future::join_all;
use netsplit_backend::{NodeState, first_few};
use netsplit_chain_api::extras::until_genesis;
use netsplit_plan::{
    Genesis, PlannedNode, StartOutcome, TestnetPlan,
    experiment::{Observed, Problem, Reason, State},
};

use crate::{
    Session,
    collectors::{Collector, Snapshot},
    unix_ms,
};

const PROBE_EVERY: Duration = Duration::from_millis(200);
/// The maximum number of nodes that a message names.
const NAMED: usize = 5;

pub(crate) struct Startup {
    genesis: Option<Genesis>,
    /// The nodes that have not been up yet, each with the latest reason.
    awaited: BTreeMap<String, String>,
}

impl Startup {
    pub fn new(plan: &TestnetPlan) -> Self {
        let is_pending = plan.genesis.as_ref().is_some_and(|genesis| genesis.start == StartOutcome::Pending);
        let awaited = plan.nodes.iter().filter(|_| is_pending);
        let awaited = awaited.map(|node| (node.name.clone(), "it had not answered yet".to_owned()));
        Self { genesis: plan.genesis.clone(), awaited: awaited.collect() }
    }

    /// Names the nodes that are not up yet.
    pub fn obstacle(&self) -> Option<String> {
        let names: Vec<&String> = self.awaited.keys().collect();
        (!names.is_empty()).then(|| format!("not up yet: {}", first_few(&names, NAMED)))
    }
}

impl Session {
    /// Returns the testnet's genesis with the current outcome of its start, if its Chain has `start`.
    pub fn genesis(&self) -> Option<Genesis> {
        self.startup.lock().genesis.clone()
    }

    /// Returns whether the genesis time is still ahead, or the start has not been judged yet.
    pub fn awaits_genesis(&self) -> bool {
        self.genesis()
            .is_some_and(|it| it.start == StartOutcome::Pending || it.remaining(unix_ms()).is_some())
    }

    /// Returns a message if some nodes were not up at the genesis time.
    pub fn late_for_genesis(&self) -> Option<String> {
        if let StartOutcome::Late(why) = self.genesis()?.start { Some(why) } else { None }
    }

    /// Waits until every node has been up, or until the genesis time. The caller must keep
    /// [refreshing the nodes](Self::refresh_nodes), and store the result. Returns `None` if there is no start
    /// to judge.
    pub async fn judge_start(&self) -> Option<Genesis> {
        let mut genesis = self.genesis().filter(|genesis| genesis.start == StartOutcome::Pending)?;
        let all_up = join_all(self.plan.nodes.iter().map(|node| self.until_up(node)));
        tokio::select! {
            // An answer after the genesis time does not count.
            biased;
            () = until_genesis(&self.plan) => {}
            _ = all_up => {}
        }
        let mut startup = self.startup.lock();
        genesis.judge(&std::mem::take(&mut startup.awaited).into_iter().collect::<Vec<_>>());
        startup.genesis = Some(genesis.clone());
        Some(genesis)
    }

    async fn until_up(&self, node: &PlannedNode) {
        while let Some(why) = self.why_not_up(node).await {
            self.startup.lock().awaited.insert(node.name.clone(), why);
            tokio::time::sleep(PROBE_EVERY).await;
        }
        self.startup.lock().awaited.remove(&node.name);
    }

    async fn why_not_up(&self, node: &PlannedNode) -> Option<String> {
        let status = self.state.read().await.nodes.iter().find(|status| status.name == node.name).cloned();
        let Some(status) = status.filter(|status| status.state == NodeState::Running) else {
            return Some("it was not running".to_owned());
        };
        // The processes after it have not been started, so only this one is to blame.
        if let Some(process) =
            status.runs.processes.iter().find(|process| process.runs && process.is_starting)
        {
            return Some(format!("its process `{}` did not listen on its `port` yet", process.name));
        }
        if let Some(process) = status.runs.processes.iter().find(|process| !process.runs) {
            return Some(format!("its process `{}` was not running", process.name));
        }
        // A sidecar may answer before the others have started. Without faults, pods do not report processes.
        let has_sidecars = !node.processes.sidecars.is_empty();
        if has_sidecars && self.spec.faults && status.runs.processes.is_empty() {
            return Some("its processes had not started".to_owned());
        }
        self.extras.hooks.as_ref()?.probe(node.index).await.err().map(|error| error.with_causes())
    }
}

/// Invalidates each run on a testnet whose chain has begun without some of its nodes.
pub(crate) struct LateNodes;

impl Collector for LateNodes {
    fn collect(&mut self, snapshot: &Snapshot<'_>, _: &mut State, observed: &mut Observed) {
        if let Some(why) = snapshot.session.late_for_genesis().filter(|_| !snapshot.valid.is_manual) {
            observed.spoiled.get_or_insert(Problem::new(Reason::LateForGenesis, why));
        }
    }
}

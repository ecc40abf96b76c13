//! The Kubernetes target. Testnets and experiments are objects in one namespace, and an operator reconciles
//! them.

mod api;
mod applied_chains;
mod chain;
mod crash;
mod doctor;
mod early_exits;
mod exec;
mod faults;
mod follow;
mod links;
mod load;
mod log_history;
mod logs;
#[cfg(test)]
mod mock;
mod node_faults;
mod operator;
mod page;
mod run;
mod state;

use std::{
    process::ExitCode,
    sync::OnceLock,
    time::{Duration, Instant},
};

use anyhow::{Context as _, Result, anyhow, bail};
use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use netsplit_backend_kubernetes::TESTNET_LABEL;
use netsplit_backend_local::Check;
use netsplit_chain_api::Connector;
use netsplit_controller::object_size;
use netsplit_engine::changes::Difference;
use netsplit_proto::control::{
    AddFaultRequest, ExperimentEvent, Fault, HealRequest, LoadProgress, Node, RestartRequest, RunLoadRequest,
    Testnet as State,
};
use netsplit_spec::{Problems, Testnet, crd};
use netsplit_supervisor::options::Observe;
use parking_lot::Mutex;

pub use self::applied_chains::{AppliedChains, ChainLookup};
use self::{api::Cluster, early_exits::EarlyExits, log_history::Recorder, operator::FirstReconcile};
use super::{
    Found, Handle, Launched, Links, LogEntry, Logged, Page, RequestedExperiment, Target, Updates,
    runs_already,
};
use crate::{problem::Usage, shutdown::Interrupt};

/// The polling intervals for a testnet that is starting and for one that is running.
const LOOK_EVERY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// How long to retry while the API server does not respond.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// How long the operator may take to accept or refuse a change.
const ACCEPTED_WITHIN: Duration = Duration::from_mins(2);

/// The testnets of one namespace of a cluster.
pub struct Kubernetes(Cluster);

impl Kubernetes {
    /// Connects to the cluster of the kubeconfig's current context. Uses the context's namespace if
    /// `namespace` is `None`.
    pub async fn connect(namespace: Option<String>) -> Result<Self> {
        Cluster::connect(namespace).await.map(Self)
    }

    /// Returns the error for `stop` and `start`, which are not supported on Kubernetes. It names the
    /// `kubectl` commands that have the same effect if the nodes' data is on volumes.
    fn cannot_stop(&self, name: &str) -> anyhow::Error {
        let namespace = &self.0.namespace;
        Usage(format!(
            "on Kubernetes a node's data is deleted with its testnet, so netsplit cannot stop one there. A testnet with `storage` keeps its \
             data without pods: `kubectl -n {namespace} annotate testnet/{name} netsplit.dev/paused=true`, then `kubectl -n {namespace} scale \
             statefulset -l {TESTNET_LABEL}={name} --replicas=0`; removing the annotation (`netsplit.dev/paused-`) resumes it"
        ))
        .into()
    }

    async fn found(&self, object: crd::Testnet) -> Result<Found> {
        let state = state::look(&self.0, &object).await?;
        Ok(Found { state, belongs_to_run: false, handle: Box::new(Applied::of(&self.0, &object)?) })
    }
}

#[async_trait(?Send)]
impl Target for Kubernetes {
    fn kind(&self) -> crate::cli::Place {
        crate::cli::Place::Kubernetes
    }

    fn place(&self) -> String {
        format!("in namespace {}", self.0.namespace)
    }

    fn command(&self) -> String {
        format!("netsplit --on kubernetes --namespace {}", self.0.namespace)
    }

    fn default_timeout(&self) -> Duration {
        Duration::from_mins(5)
    }

    async fn doctor(&self) -> Result<Vec<Check>> {
        Ok(doctor::examine(&self.0).await)
    }

    async fn get(&self, name: &str) -> Result<Option<Found>> {
        let found = self.0.testnets().get_opt(name).await;
        match found.map_err(|error| self.0.explain(error, "cannot read the testnet"))? {
            Some(object) => self.found(object).await.map(Some),
            None => Ok(None),
        }
    }

    async fn all(&self) -> Result<Vec<Found>> {
        let mut all = Vec::new();
        for object in self.0.list(&self.0.testnets()).await? {
            all.push(self.found(object).await?);
        }
        Ok(all)
    }

    async fn names(&self) -> Result<Vec<String>> {
        let all = self.0.list(&self.0.testnets()).await?;
        Ok(all.into_iter().filter_map(|object| object.metadata.name).collect())
    }

    async fn stopped(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn check(&self, testnet: &Testnet) -> Result<()> {
        check_chain(testnet)?;
        if let Some(why) = crate::commands::validate::kubernetes_error(testnet) {
            return Err(Usage(format!("testnet `{}` cannot start: {why}", testnet.name)).into());
        }
        operator::ensure(&self.0).await
    }

    async fn launch(&self, testnet: &Testnet, _own: bool, interrupt: &Interrupt) -> Result<Launched> {
        let since = Instant::now();
        let name = testnet.name.clone();
        check_chain(testnet)?;
        let there = interrupt.unless_signalled(self.get(&name)).await??;
        if there.as_ref().is_some_and(Found::is_alive) {
            bail!(runs_already(&self.command(), &name));
        }
        interrupt.unless_signalled(operator::ensure(&self.0)).await??;
        if there.is_some() {
            interrupt.unless_signalled(ensure_replaceable(&self.0, &name)).await??;
            interrupt.unless_signalled(self.take_down(&name, false)).await??;
        }
        let object = crd::Testnet::of(testnet).map_err(|error| {
            Usage(format!("testnet `{name}` cannot be converted to a Kubernetes object: {error}"))
        })?;
        for declaration in testnet.chain_copies() {
            self.0.provide(declaration, &name).await?;
        }
        let object = self.0.create(&self.0.testnets(), &object).await?;
        let handle = Box::new(Applied {
            spec: object.read_with(&testnet.declarations()),
            recorder: Mutex::new(Some(Recorder::start(&self.0, testnet))),
            ..Applied::of(&self.0, &object)?
        });
        Ok(Launched {
            name: name.clone(),
            resumes: false,
            handle,
            states: states(self.0.clone(), testnet.clone()),
            since,
        })
    }

    async fn up(
        &self,
        testnet: &Testnet,
        own: bool,
        _fresh: bool,
        _: Observe,
        interrupt: &Interrupt,
    ) -> Result<Launched> {
        // Kubernetes keeps no data from an earlier testnet, so there is nothing to resume.
        self.launch(testnet, own, interrupt).await
    }

    fn check_observe(&self, observe: Observe) -> Result<()> {
        let why = format!(
            "{} are for one machine: on Kubernetes, set the chart's values `podMonitor`, `dashboards` and \
             `metrics`",
            Observe::OPTIONS
        );
        if observe.is_given() { Err(Usage(why).into()) } else { Ok(()) }
    }

    async fn resume(&self, name: &str, _: &Interrupt) -> Result<Launched> {
        Err(self.cannot_stop(name))
    }

    async fn give_up(&self, launched: &Launched, is_interrupted: bool) -> Result<String> {
        let name = &launched.name;
        if is_interrupted {
            launched.handle.end().await?;
            return Ok(format!("testnet `{name}` is deleted"));
        }
        Ok(format!(
            "the testnet is kept for inspection: `kubectl -n {} describe testnet/{name}`, then `{} down -t {name}` deletes it with \
             its data and volumes",
            self.0.namespace,
            self.command()
        ))
    }

    async fn take_down(&self, name: &str, keep_data: bool) -> Result<()> {
        if keep_data {
            return Err(self.cannot_stop(name));
        }
        self.0.take_down(name).await
    }

    async fn logged(&self, testnet: &str) -> Result<Logged> {
        logs::logged(&self.0, testnet).await
    }

    fn log(&self, testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry> {
        logs::read(&self.0, testnet, node, lines)
    }

    async fn end_of_log(&self, testnet: &str, node: &str, most: u64) -> Result<Vec<u8>> {
        self.0.end_of_log(testnet, node, most).await
    }
}

/// Rejects a chain that has errors or cannot run in pods, and files that are too large.
fn check_chain(testnet: &Testnet) -> Result<()> {
    let name = &testnet.name;
    netsplit_spec::fits(netsplit_spec::Place::Pods, testnet, None)
        .map_err(|problems| Usage(problems.to_string()))?;
    crate::chains::programs(testnet).map_err(|mistake| Usage(mistake.to_string()))?;
    crate::chains::validate(testnet).map_err(|mistake| Usage(mistake.to_string()))?;
    if testnet.declaration.is_some() {
        let pods = crate::chains::of(&netsplit_plan::plan_testnet(testnet))?.pods();
        pods.map_err(|why| Usage(format!("testnet `{name}` cannot start: {why}")))?;
    }
    object_size::check(testnet).map_err(|why| Usage(format!("testnet `{name}` cannot start: {why}")).into())
}

/// Returns a stream that polls the testnet's state. Dropping the stream does not stop the testnet, because no
/// command owns a testnet on Kubernetes.
fn states(cluster: Cluster, testnet: Testnet) -> Updates<State> {
    let first_reconcile = FirstReconcile::begin();
    stream::unfold(
        (cluster, testnet, None::<bool>, first_reconcile, EarlyExits::default()),
        |(cluster, testnet, ran, mut first_reconcile, mut exits)| async move {
            match ran {
                None => {}
                Some(false) => tokio::time::sleep(LOOK_EVERY.0).await,
                Some(true) => tokio::time::sleep(LOOK_EVERY.1).await,
            }
            let state = state_of(&cluster, &testnet, &mut first_reconcile, &mut exits).await;
            let runs = state.as_ref().is_ok_and(|state| state.state == "running");
            Some((state, (cluster, testnet, Some(runs), first_reconcile, exits)))
        },
    )
    .boxed()
}

/// Reads the testnet's state. Retries while the API server does not respond, because the testnet keeps
/// running in the meantime.
async fn state_of(
    cluster: &Cluster,
    testnet: &Testnet,
    first_reconcile: &mut FirstReconcile,
    exits: &mut EarlyExits,
) -> Result<State> {
    let name = &testnet.name;
    let deadline = Instant::now() + RETRY_FOR;
    loop {
        let failed = match cluster.testnets().get_opt(name).await {
            Ok(None) => bail!("testnet `{name}` was deleted"),
            Ok(Some(object)) => {
                if object.running().is_ok_and(|running| has_another_chain(&running, testnet)) {
                    bail!(
                        "the Chain `{}` was replaced while testnet `{name}` started",
                        testnet.chain.as_str()
                    );
                }
                let is_seen = object.status.as_ref().is_some_and(|status| status.phase.is_some());
                if !is_seen {
                    first_reconcile.wait(cluster).await?;
                }
                match state::look(cluster, &object).await {
                    Ok(state) if is_seen => match exits.report(cluster, state).await {
                        Ok(state) => return Ok(state),
                        Err(error) => error,
                    },
                    Ok(state) => return Ok(State { problem: first_reconcile.problem.clone(), ..state }),
                    Err(error) => error,
                }
            }
            Err(error) => cluster.explain(error, "cannot read the testnet"),
        };
        if Instant::now() >= deadline {
            return Err(failed);
        }
        tokio::time::sleep(LOOK_EVERY.0).await;
    }
}

/// Fails if the testnet only lacks the result of its `setup`. Its nodes still have their data, and the result
/// can be restored.
async fn ensure_replaceable(cluster: &Cluster, name: &str) -> Result<()> {
    let object = cluster.testnets().get_opt(name).await;
    let object = object.map_err(|error| cluster.explain(error, "cannot read the testnet"))?;
    let conditions = object.and_then(|object| object.status).unwrap_or_default().conditions;
    match conditions.iter().find(|condition| condition.reason == "SetupLost") {
        Some(lost) => bail!("testnet `{name}` exists, but {}", lost.message),
        None => Ok(()),
    }
}

fn has_another_chain(running: &Testnet, wanted: &Testnet) -> bool {
    let wanted = wanted.clone().inheriting(running);
    running
        .chain_copies()
        .any(|old| wanted.chain_copies().any(|new| old.name == new.name && old.digest() != new.digest()))
}

/// A testnet whose object exists.
struct Applied {
    cluster: Cluster,
    name: String,
    /// The spec that was running when the object was found, or the reason why it cannot be read.
    spec: Result<Testnet, Problems>,
    /// The `rules` field as the object itself sets it. If the object sets none, `spec` still has the value
    /// that the operator recorded.
    named_rules: Option<u32>,
    /// The UID of the Experiment that this command runs.
    running: OnceLock<String>,
    /// The recorder of the nodes' logs, once this command has started the testnet or an experiment.
    recorder: Mutex<Option<Recorder>>,
}

impl Applied {
    fn of(cluster: &Cluster, object: &crd::Testnet) -> Result<Self> {
        let name = object.metadata.name.clone().context("an object of the API server has a name")?;
        let named_rules = object.read().ok().and_then(|spec| spec.rules);
        Ok(Self {
            cluster: cluster.clone(),
            name,
            spec: object.running(),
            named_rules,
            running: OnceLock::new(),
            recorder: Mutex::default(),
        })
    }

    /// Reads the object, and fails if the operator refuses its newest spec.
    async fn unless_refused(&self) -> Result<crd::Testnet> {
        let found = self.cluster.testnets().get(&self.name).await;
        let object = found.map_err(|error| self.cluster.explain(error, "cannot read the testnet"))?;
        if let Some(why) = object.refusal() {
            let why =
                format!("the operator refuses the change, and the testnet keeps running unchanged: {why}");
            return Err(Usage(why).into());
        }
        Ok(object)
    }

    fn spec(&self) -> Result<&Testnet> {
        self.spec.as_ref().map_err(|problems| {
            anyhow!(
                "the object of testnet `{}` is not valid, or was written by another version of \
                 netsplit:\n{problems}",
                self.name
            )
        })
    }
}

#[async_trait(?Send)]
impl Handle for Applied {
    async fn diagnosis(&self) -> String {
        self.cluster.diagnosis(&self.name).await
    }

    async fn end(&self) -> Result<()> {
        // Otherwise it would copy the log of every pod that is deleted.
        *self.recorder.lock() = None;
        self.cluster.take_down(&self.name).await
    }

    async fn current_spec(&self) -> Result<Testnet> {
        self.spec().cloned()
    }

    async fn page(&self) -> Result<Page> {
        page::find(&self.cluster, &self.name).await
    }

    fn connector(&self, node: &Node, port: u16) -> Connector {
        api::forwarded(self.cluster.pods(), api::pod_name(&self.name, &node.name), port)
    }

    async fn change(&self, _file: &str, wanted: &Testnet, _differences: &[Difference]) -> Result<()> {
        if has_another_chain(self.spec()?, wanted) {
            let name = &self.name;
            let why = format!(
                "testnet `{name}` runs with another Chain: `up --fresh` replaces it, and deletes its data"
            );
            return Err(Usage(why).into());
        }
        object_size::check(wanted)
            .map_err(|why| Usage(format!("testnet `{}` cannot be changed: {why}", self.name)))?;
        let in_use = self.spec()?.chain_names();
        for added in wanted.group_declarations.iter().filter(|chain| !in_use.contains(&chain.name.as_str())) {
            self.cluster.provide(added, &self.name).await?;
        }
        // The API server rejects changes to immutable fields, with the messages from the schema.
        self.cluster.change(wanted).await?;
        if wanted.declaration.is_none() {
            return Ok(());
        }
        // Only the operator can tell whether a change fits a Chain's parameters and the result of its `setup`.
        let deadline = Instant::now() + ACCEPTED_WITHIN;
        loop {
            let object = self.unless_refused().await?;
            if object.status.and_then(|status| status.observed_generation) == object.metadata.generation {
                return Ok(());
            }
            if Instant::now() >= deadline {
                bail!("no operator has accepted the change: {}", operator::state(&self.cluster).await);
            }
            tokio::time::sleep(LOOK_EVERY.0).await;
        }
    }

    async fn scale(&self, wanted: &Testnet) -> Result<()> {
        self.cluster.change(&Testnet { rules: self.named_rules, ..wanted.clone() }).await?;
        loop {
            let object = self.unless_refused().await?;
            let is_ready = |condition: &crd::Condition| {
                condition.type_ == "Ready"
                    && condition.status == crd::ConditionStatus::True
                    && condition.observed_generation == object.metadata.generation
            };
            let is_rolling = |condition: &crd::Condition| {
                condition.type_ == "Reconciling" && condition.status == crd::ConditionStatus::True
            };
            let conditions = || object.status.iter().flat_map(|status| &status.conditions);
            if conditions().any(is_ready) && !conditions().any(is_rolling) {
                return Ok(());
            }
            tokio::time::sleep(LOOK_EVERY.0).await;
        }
    }

    async fn run(
        &self,
        requested: &RequestedExperiment,
        begins_with_testnet: bool,
    ) -> Result<Updates<ExperimentEvent>> {
        let spec = self.spec()?;
        self.recorder.lock().get_or_insert_with(|| Recorder::start(&self.cluster, spec));
        let (uid, events) = run::begin(&self.cluster, spec, requested, begins_with_testnet).await?;
        self.running.set(uid).ok().context("a command runs one experiment")?;
        Ok(events)
    }

    async fn abort(&self, requested: &RequestedExperiment) -> Result<()> {
        match self.running.get() {
            Some(uid) => {
                self.cluster.delete(&self.cluster.experiments(), &requested.experiment.name, uid).await
            }
            None => Ok(()),
        }
    }

    async fn add_fault(&self, request: AddFaultRequest) -> Result<Fault> {
        faults::add(&self.cluster, self.spec()?, request).await
    }

    async fn links(&self) -> Result<Links> {
        let found = self.cluster.testnets().get(&self.name).await;
        let object = found.map_err(|error| self.cluster.explain(error, "cannot read the testnet"))?;
        Ok(object.status.and_then(|status| status.links).map_or_else(Links::default, links::read))
    }

    async fn heal(&self, request: HealRequest) -> Result<Vec<Fault>> {
        faults::heal(&self.cluster, self.spec()?, request).await
    }

    async fn load(&self, request: RunLoadRequest) -> Result<Updates<LoadProgress>> {
        load::begin(&self.cluster, self.spec()?, request).await
    }

    async fn restart(&self, request: RestartRequest) -> Result<()> {
        self.cluster.restart(&self.name, self.spec()?, &request).await
    }

    async fn exec(&self, node: &str, command: &[String]) -> Result<ExitCode> {
        exec::run(&self.cluster, &self.name, node, command).await
    }
}

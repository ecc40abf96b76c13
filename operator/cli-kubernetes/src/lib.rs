//! The parts of the command line that are specific to Kubernetes.
//!
//! * [`Kubernetes`] is the [`Target`] of `--on kubernetes`. It communicates only with the API server: testnets and
//!   experiments are objects in one namespace, and an operator reconciles them. `api.rs` makes the requests,
//!   `handle.rs` has the operations on one testnet, and `doctor.rs` checks a cluster.
//! * [`AppliedChains`] reads the Chains that users have applied to a namespace.
//! * [`pod_agent`] and [`pod_setup`] are the entry points of the helper containers in a testnet's pods.
//!
//! This crate knows no particular chain. The program passes in its [`Catalog`].
//!
//! This crate uses `anyhow` although it is a library, because it is only a part of the program `netsplit`. That
//! program prints an error, and downcasts it to choose the exit code.

// The standard library's print macros panic on write errors, and do not escape control characters.
#![deny(clippy::print_stdout, clippy::print_stderr)]

// This replaces the standard library's print macros in every module.
#[macro_use]
extern crate netsplit_cli_base;

mod api;
mod applied_chains;
mod chain;
mod crash;
mod doctor;
mod early_exits;
mod exec;
mod faults;
mod follow;
mod handle;
mod links;
mod load;
mod log_history;
mod logs;
#[cfg(test)]
mod mock;
mod node_faults;
mod operator;
mod page;
pub mod pod_agent;
pub mod pod_setup;
mod run;
mod secrets;
mod state;
mod strict;

use std::time::{Duration, Instant};

use anyhow::{Result, bail};
use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use netsplit_backend_kubernetes::{Sources, TESTNET_LABEL};
use netsplit_chain_api::{ArtifactsError, Catalog};
use netsplit_cli_base::{
    shutdown::Interrupt,
    targets::{DoctorEntry, Found, Launched, LogEntry, Logged, Target, TargetKind, Updates, runs_already},
};
use netsplit_control::options::Observe;
use netsplit_controller::object_size;
use netsplit_host::Usage;
use netsplit_plan::plan_testnet;
use netsplit_proto::control::{Testnet as State, TestnetState};
use netsplit_spec::{
    Testnet,
    crd::{self, SecretFields},
};

pub use self::applied_chains::{AppliedChains, ChainLookup};
use self::{api::Cluster, early_exits::EarlyExits, handle::Applied, operator::FirstReconcile};

/// The polling intervals for a testnet that is starting and for one that is running.
const LOOK_EVERY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// How long to retry while the API server does not respond.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// The testnets of one namespace of a cluster.
#[allow(missing_debug_implementations, reason = "the client of kube has none")]
pub struct Kubernetes(Cluster);

impl Kubernetes {
    /// Connects to the cluster of the kubeconfig's current context. Uses the context's namespace if
    /// `namespace` is `None`.
    pub async fn connect(namespace: Option<String>, catalog: Catalog) -> Result<Self> {
        Cluster::connect(namespace, catalog).await.map(Self)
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
    fn kind(&self) -> TargetKind {
        TargetKind::Kubernetes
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

    async fn doctor(&self) -> Result<Vec<DoctorEntry>> {
        Ok(doctor::examine(&self.0).await.into_iter().map(DoctorEntry::from).collect())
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
        check_chain(testnet, self.0.catalog)?;
        if let Some(why) = kubernetes_error(testnet, self.0.catalog) {
            return Err(Usage(format!("testnet `{}` cannot start: {why}", testnet.name)).into());
        }
        operator::ensure(&self.0).await
    }

    async fn launch(&self, testnet: &Testnet, _own: bool, interrupt: &Interrupt) -> Result<Launched> {
        let since = Instant::now();
        let name = testnet.name.clone();
        check_chain(testnet, self.0.catalog)?;
        let there = interrupt.unless_signalled(self.get(&name)).await??;
        if there.as_ref().is_some_and(Found::is_alive) {
            bail!(runs_already(&self.command(), &name));
        }
        interrupt.unless_signalled(operator::ensure(&self.0)).await??;
        if there.is_some() {
            interrupt.unless_signalled(ensure_replaceable(&self.0, &name)).await??;
            interrupt.unless_signalled(self.take_down(&name, false)).await??;
        }
        let (stored, values) = secrets::of_testnet(testnet, &crd::SecretValues::new())?;
        let object = crd::Testnet::of(&stored).map_err(|error| {
            Usage(format!("testnet `{name}` cannot be converted to a Kubernetes object: {error}"))
        })?;
        for declaration in testnet.chain_copies() {
            self.0.provide(declaration, &name, &SecretFields::of(testnet)).await?;
        }
        let object = self.0.create_with(&self.0.testnets(), &object, &values).await?;
        let handle = Box::new(Applied::created(&self.0, &object, testnet)?);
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

    async fn give_up(&self, launched: &Launched, is_interrupted: bool) -> Result<Option<String>> {
        let name = &launched.name;
        if is_interrupted {
            launched.handle.end().await?;
            return Ok(Some(format!("testnet `{name}` is deleted")));
        }
        Ok(Some(format!(
            "the testnet is kept for inspection: `kubectl -n {} describe testnet/{name}`, then `{} down -t {name}` deletes it with \
             its data and volumes",
            self.0.namespace,
            self.command()
        )))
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

/// Returns why a testnet that is valid on one machine cannot run on any Kubernetes cluster, or `None` if it
/// can.
pub fn kubernetes_error(testnet: &Testnet, catalog: Catalog) -> Option<String> {
    if testnet.name.starts_with(|first: char| first.is_ascii_digit()) {
        return Some(
            "metadata.name: on Kubernetes it names a Service, and must begin with a letter".to_owned(),
        );
    }
    if let Err(why) = object_size::check(testnet) {
        return Some(why);
    }
    catalog(&plan_testnet(testnet)).ok()?.pods().err()
}

/// Rejects a chain that has errors or cannot run in pods, and files that are too large.
fn check_chain(testnet: &Testnet, catalog: Catalog) -> Result<()> {
    let name = &testnet.name;
    netsplit_spec::fits(netsplit_spec::Runtime::Pods, testnet, None)
        .map_err(|problems| Usage(problems.to_string()))?;
    let usage = |mistake: ArtifactsError| Usage(mistake.to_string());
    let plan = plan_testnet(testnet);
    let chain = catalog(&plan).map_err(usage)?;
    chain.programs(&plan).map_err(usage)?;
    chain.validate().map_err(usage)?;
    if testnet.declaration.is_some() {
        chain.pods().map_err(|why| Usage(format!("testnet `{name}` cannot start: {why}")))?;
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
            let runs = state.as_ref().is_ok_and(|state| state.state() == TestnetState::Running);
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
                if let Ok(running) = object.running()
                    && has_another_chain(&running, testnet)
                    && has_another_chain(&cluster.revealed(&running, Sources::Generated).await?, testnet)
                {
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

/// Fails if the nodes of a refused testnet still have data, which would be deleted with it. That includes a testnet
/// that only lacks the result of its `setup`, or its genesis time, since both can be restored.
async fn ensure_replaceable(cluster: &Cluster, name: &str) -> Result<()> {
    let object = cluster.testnets().get_opt(name).await;
    let object = object.map_err(|error| cluster.explain(error, "cannot read the testnet"))?;
    let object = object.filter(|object| object.metadata.deletion_timestamp.is_none());
    let status = object.and_then(|object| object.status).unwrap_or_default();
    let with_reason = |reasons: &[&str]| status.conditions.iter().find(|it| reasons.contains(&&*it.reason));
    if let Some(lost) = with_reason(&["SetupLost", "GenesisLost"]) {
        bail!("testnet `{name}` exists, but {}", lost.message);
    }
    if status.final_height > 0 && with_reason(&[crd::TestnetStatus::LATE_FOR_GENESIS]).is_none() {
        bail!(
            "testnet `{name}` has blocks, but the operator refuses it: {}\ncorrect it with `kubectl -n {} edit \
             testnets.netsplit.dev/{name}`, or delete it with its data: `down -t {name}`",
            status.problem.unwrap_or_default(),
            cluster.namespace
        );
    }
    Ok(())
}

fn has_another_chain(running: &Testnet, wanted: &Testnet) -> bool {
    let wanted = wanted.clone().inheriting(running);
    running
        .chain_copies()
        .any(|old| wanted.chain_copies().any(|new| old.name == new.name && old.digest() != new.digest()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn a_failed_testnet_is_replaced_unless_it_can_be_restored() {
        let refusal = async |reason: &str, height: u64| {
            let condition = json!({
                "type": "Ready", "status": "False", "reason": reason, "message": "restore it",
                "lastTransitionTime": "2026-01-01T00:00:00Z",
            });
            let object = json!({
                "apiVersion": netsplit_spec::API_VERSION, "kind": "Testnet", "metadata": { "name": "net" },
                "spec": {}, "status": { "conditions": [condition], "finalHeight": height },
            });
            let cluster = mock::cluster(move |_, _, _| mock::ok(&object));
            ensure_replaceable(&cluster, "net").await.err().map(|error| error.to_string())
        };
        assert_eq!(refusal("SetupLost", 0).await.unwrap(), "testnet `net` exists, but restore it");
        assert!(refusal("GenesisLost", 0).await.is_some());
        assert_eq!(refusal("SetupFailed", 0).await, None);
        assert!(refusal("Invalid", 7).await.unwrap().contains("has blocks"));
    }
}

//! The parts of the command line that are specific to Kubernetes.
//!
//! * [`Kubernetes`] is the [`Target`] of `--on kubernetes`. It communicates only with the API server: testnets and
//!   experiments are objects in one namespace, and an operator reconciles them. `api.rs` makes the requests,
//!   `handle.rs` has the operations on one testnet, and `doctor.rs` checks a cluster.
//! * [`ClusterRules`] says what any cluster accepts, and reads the Chains that users have applied to a namespace.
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
mod operator;
mod page;
pub mod pod_agent;
pub mod pod_setup;
mod rules;
mod run;
mod secrets;
mod state;
mod strict;

use std::{
    rc::Rc,
    time::{Duration, Instant},
};

use anyhow::{Result, bail};
use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use netsplit_backend_kubernetes::{Sources, TESTNET_LABEL};
use netsplit_chain_api::{ArtifactsError, Catalog};
use netsplit_cli_base::{
    admission::{Launcher, Purpose, Resolved},
    rules::Rules,
    shutdown::Interrupt,
    targets::{DoctorEntry, Found, Launched, LogEntry, Logged, Target, Updates, runs_already},
};
use netsplit_control::options::Observe;
use netsplit_host::Usage;
use netsplit_plan::plan_testnet;
use netsplit_proto::control::{Testnet as State, TestnetState};
use netsplit_spec::{
    Testnet,
    crd::{self, SecretFields},
};

pub use self::rules::ClusterRules;
use self::{api::Cluster, early_exits::EarlyExits, handle::Applied, operator::FirstReconcile};

/// The polling intervals for a testnet that is starting and for one that is running.
const LOOK_EVERY: (Duration, Duration) = (Duration::from_millis(250), Duration::from_secs(2));

/// How long to retry while the API server does not respond.
const RETRY_FOR: Duration = Duration::from_secs(30);

/// The testnets of one namespace of a cluster.
#[derive(Clone)]
#[allow(missing_debug_implementations, reason = "the client of kube has none")]
pub struct Kubernetes {
    cluster: Cluster,
    rules: Rc<ClusterRules>,
}

impl Kubernetes {
    /// Connects to the cluster of the kubeconfig's current context.
    pub async fn connect(rules: Rc<ClusterRules>) -> Result<Self> {
        Ok(Self { cluster: Cluster::connect(rules.namespace.clone(), rules.catalog()).await?, rules })
    }

    /// Returns the error for `stop` and `start`, which are not supported on Kubernetes. It names the
    /// `kubectl` commands that have the same effect if the nodes' data is on volumes.
    fn cannot_stop(&self, name: &str) -> anyhow::Error {
        let namespace = &self.cluster.namespace;
        Usage(format!(
            "on Kubernetes a node's data is deleted with its testnet, so netsplit cannot stop one there. A testnet with `storage` keeps its \
             data without pods: `kubectl -n {namespace} annotate testnet/{name} netsplit.dev/paused=true`, then `kubectl -n {namespace} scale \
             statefulset -l {TESTNET_LABEL}={name} --replicas=0`; removing the annotation (`netsplit.dev/paused-`) resumes it"
        ))
        .into()
    }

    async fn found(&self, object: crd::Testnet) -> Result<Found> {
        let state = state::look(&self.cluster, &object).await?;
        Ok(Found { state, belongs_to_run: false, handle: Box::new(Applied::of(&self.cluster, &object)?) })
    }
}

#[async_trait(?Send)]
impl Target for Kubernetes {
    fn rules(&self) -> Rc<dyn Rules> {
        self.rules.clone()
    }

    fn place(&self) -> String {
        format!("in namespace {}", self.cluster.namespace)
    }

    fn command(&self) -> String {
        format!("netsplit --on kubernetes --namespace {}", self.cluster.namespace)
    }

    fn default_timeout(&self) -> Duration {
        Duration::from_mins(5)
    }

    async fn doctor(&self) -> Result<Vec<DoctorEntry>> {
        Ok(doctor::examine(&self.cluster).await.into_iter().map(DoctorEntry::from).collect())
    }

    async fn get(&self, name: &str) -> Result<Option<Found>> {
        let found = self.cluster.testnets().get_opt(name).await;
        match found.map_err(|error| self.cluster.explain(error, "cannot read the testnet"))? {
            Some(object) => self.found(object).await.map(Some),
            None => Ok(None),
        }
    }

    async fn all(&self) -> Result<Vec<Found>> {
        let mut all = Vec::new();
        for object in self.cluster.list(&self.cluster.testnets()).await? {
            all.push(self.found(object).await?);
        }
        Ok(all)
    }

    async fn names(&self) -> Result<Vec<String>> {
        let all = self.cluster.list(&self.cluster.testnets()).await?;
        Ok(all.into_iter().filter_map(|object| object.metadata.name).collect())
    }

    async fn stopped(&self) -> Result<Vec<String>> {
        Ok(Vec::new())
    }

    async fn prepare(&self, resolved: Resolved, purpose: Purpose<'_>) -> Result<Box<dyn Launcher>> {
        let testnet = resolved.testnet;
        check_chain(&testnet, self.cluster.catalog)?;
        if let Some(why) = self.rules.refusal(&testnet) {
            return Err(Usage(format!("testnet `{}` cannot start: {why}", testnet.name)).into());
        }
        operator::ensure(&self.cluster).await?;
        let replaces_failed = matches!(purpose, Purpose::Up(_));
        Ok(Box::new(Prepared { target: self.clone(), testnet, replaces_failed }))
    }

    fn frees_names_at_once(&self) -> bool {
        // The cluster may still be deleting the testnet's objects.
        false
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
            self.cluster.namespace,
            self.command()
        )))
    }

    async fn take_down(&self, name: &str, keep_data: bool) -> Result<()> {
        if keep_data {
            return Err(self.cannot_stop(name));
        }
        self.cluster.take_down(name).await
    }

    async fn logged(&self, testnet: &str) -> Result<Logged> {
        logs::logged(&self.cluster, testnet).await
    }

    fn log(&self, testnet: &str, node: &str, lines: Option<usize>) -> Updates<LogEntry> {
        logs::read(&self.cluster, testnet, node, lines)
    }

    async fn end_of_log(&self, testnet: &str, node: &str, most: u64) -> Result<Vec<u8>> {
        self.cluster.end_of_log(testnet, node, most).await
    }
}

/// A testnet that the cluster has admitted.
struct Prepared {
    target: Kubernetes,
    testnet: Testnet,
    /// Whether it may replace a failed testnet of its name, which may be another user's.
    replaces_failed: bool,
}

#[async_trait(?Send)]
impl Launcher for Prepared {
    async fn launch(self: Box<Self>, _own: bool, interrupt: &Interrupt) -> Result<Launched> {
        let since = Instant::now();
        interrupt.unless_signalled(self.free_name()).await??;
        let Self { target: Kubernetes { cluster, .. }, testnet, .. } = *self;
        let name = testnet.name.clone();
        let (stored, values) = secrets::of_testnet(&testnet, &crd::SecretValues::new())?;
        let object = crd::Testnet::of(&stored).map_err(|error| {
            Usage(format!("testnet `{name}` cannot be converted to a Kubernetes object: {error}"))
        })?;
        for declaration in testnet.chain_copies() {
            cluster.provide(declaration, &name, &SecretFields::of(&testnet)).await?;
        }
        let object = cluster.create_with(&cluster.testnets(), &object, &values).await?;
        let handle = Box::new(Applied::created(&cluster, &object, &testnet)?);
        Ok(Launched { name, resumes: false, handle, states: states(cluster, testnet), since })
    }
}

impl Prepared {
    /// Removes a testnet of the same name, or fails if that must stay.
    async fn free_name(&self) -> Result<()> {
        let (target, name) = (&self.target, &self.testnet.name);
        match target.get(name).await? {
            None => Ok(()),
            Some(found) if found.is_alive() => bail!(runs_already(&target.command(), name)),
            Some(_) if self.replaces_failed => {
                ensure_replaceable(&target.cluster, name).await?;
                target.take_down(name, false).await
            }
            Some(_) => bail!(Usage(format!(
                "testnet `{name}` exists {}, and has failed: `{} down -t {name}` deletes it with its data. To leave it \
                 alone, give your testnet another name",
                target.place(),
                target.command()
            ))),
        }
    }
}

/// Rejects a chain that has errors or cannot run in pods.
fn check_chain(testnet: &Testnet, catalog: Catalog) -> Result<()> {
    netsplit_spec::fits(netsplit_spec::Runtime::Pods, testnet, None)
        .map_err(|problems| Usage(problems.to_string()))?;
    let usage = |mistake: ArtifactsError| Usage(mistake.to_string());
    let plan = plan_testnet(testnet);
    let chain = catalog(&plan).map_err(usage)?;
    chain.programs(&plan).map_err(usage)?;
    chain.validate().map_err(usage)?;
    Ok(())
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

//! Finds the operator that manages a namespace. Without an operator, an object would wait forever and never
//! get a status.

use std::{collections::BTreeSet, fmt, time::Duration};

use anyhow::{Result, bail};
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::Deployment,
        coordination::v1::{Lease, LeaseSpec},
        core::v1::{Pod, PodSpec},
    },
    jiff::Timestamp,
};
use kube::{Api, Resource, ResourceExt as _, api::ListParams};
use netsplit_backend_kubernetes::Trouble;
use netsplit_host::Usage;
use serde::de::DeserializeOwned;
use tokio::time::{Instant, sleep};

use super::api::Cluster;

/// The name of the Lease for leader election.
const LEADER_LEASE: &str = "netsplit-operator";
/// The label on the Helm chart's objects, regardless of the release name.
const OURS: &str = "app.kubernetes.io/part-of=netsplit";
/// A Lease has an active leader if it was renewed within this time, according to this machine's clock.
const FRESH: Duration = Duration::from_secs(15);
/// How long to wait before reading a Lease again. A leader renews its Lease every two seconds, so a Lease
/// that only looks stale because of clock skew will have changed by then.
const RENEWED_WITHIN: Duration = Duration::from_millis(2_500);
/// How long to wait before looking for the operator, which normally reconciles a new object immediately.
/// Together with `RENEWED_WITHIN`, this is less than five seconds.
const SEEN_WITHIN: Duration = Duration::from_secs(2);
/// The time after which a leader that has not reconciled an object is assumed never to do so.
const GIVE_UP: Duration = Duration::from_mins(1);

/// The state of a namespace's operator.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum State {
    Leading {
        holder: String,
        namespace: String,
    },
    /// An operator is installed and has no known problem, but is not the leader yet.
    Starting {
        namespace: String,
    },
    /// There is no operator, or it cannot run.
    Missing(Problem),
    /// No operator was found, but the caller could not search the whole cluster.
    Unseen(Problem),
}

/// A problem with the operator, and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub what: String,
    /// The fix, which is empty if `what` already includes it.
    pub fix: String,
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let gap = if self.fix.is_empty() { "" } else { ": " };
        write!(f, "{}{gap}{}", self.what, self.fix)
    }
}

impl fmt::Display for State {
    /// Explains why an object has not been reconciled.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Leading { holder, namespace } => write!(
                f,
                "the operator {holder} is the leader but has not reconciled it \
                 yet: `kubectl -n {namespace} logs --selector={OURS}` may show why"
            ),
            Self::Starting { namespace } => {
                write!(f, "the operator in namespace {namespace} is not the leader yet")
            }
            Self::Missing(problem) | Self::Unseen(problem) => write!(f, "{problem}"),
        }
    }
}

/// An operator that the chart has installed.
struct Operator {
    namespace: String,
    /// The only namespace that the operator manages, or `None` if it manages all namespaces.
    only: Option<String>,
    deployment: Deployment,
}

impl Operator {
    fn of(deployment: Deployment) -> Option<Self> {
        let containers = &deployment.spec.template.spec.as_ref()?.containers;
        let mut args = containers.iter().filter_map(|container| container.args.as_ref());
        let args = args.find(|args| args.iter().any(|arg| arg == "operator"))?;
        let only = args.iter().find_map(|arg| arg.strip_prefix("--namespace=")).map(str::to_owned);
        Some(Self { namespace: deployment.namespace()?, only, deployment })
    }

    fn manages(&self, namespace: &str) -> bool {
        self.only.as_deref().is_none_or(|only| only == namespace)
    }

    /// Returns the problem that prevents the operator's pods from running, unless it is temporary.
    async fn trouble(&self, cluster: &Cluster) -> kube::Result<Option<Problem>> {
        let (namespace, name) = (&self.namespace, self.deployment.name_any());
        let problem = |what, fix| Some(Problem { what, fix });
        if self.deployment.spec.replicas == Some(0) {
            let fix = format!("`kubectl -n {namespace} scale deployment/{name} --replicas=1`");
            return Ok(problem(format!("the operator in namespace {namespace} has no pod"), fix));
        }
        let conditions = self.deployment.status.iter().flat_map(|status| status.conditions.iter().flatten());
        let is_failure = |type_: Option<&str>| type_ == Some("ReplicaFailure");
        let mut failures = conditions.filter(|condition| is_failure(condition.type_.as_deref()));
        if let Some(failure) = failures.find(|condition| condition.status.as_deref() == Some("True")) {
            let why = failure.message.as_deref().unwrap_or("the cluster does not say why");
            let what = format!("the operator in namespace {namespace} cannot create its pod ({why})");
            return Ok(problem(what, "change the policy or quota that rejects the pod".to_owned()));
        }
        let labels = self.deployment.spec.selector.match_labels.iter().flatten();
        let labels: Vec<String> = labels.map(|(name, value)| format!("{name}={value}")).collect();
        let pods: Api<Pod> = Api::namespaced(cluster.client.clone(), namespace);
        let pods = pods.list(&ListParams::default().labels(&labels.join(","))).await?.items;
        let Some(trouble) = pods.iter().find_map(Trouble::of_containers) else { return Ok(None) };
        let what = format!("the operator in namespace {namespace} does not run: {}", trouble.message);
        Ok(problem(what, String::new()))
    }
}

/// Lists the objects in the whole cluster, or only in this namespace if the caller may not see more. Also
/// returns whether the list covers the whole cluster.
async fn list<K>(cluster: &Cluster, which: &ListParams) -> kube::Result<(Vec<K>, bool)>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + DeserializeOwned + fmt::Debug,
{
    let is_forbidden = |error: &kube::Error| matches!(error, kube::Error::Api(status) if status.code == 403);
    match Api::<K>::all(cluster.client.clone()).list(which).await {
        Err(error) if is_forbidden(&error) => {}
        found => return Ok((found?.items, true)),
    }
    match Api::<K>::namespaced(cluster.client.clone(), &cluster.namespace).list(which).await {
        Err(error) if is_forbidden(&error) => Ok((Vec::new(), false)),
        found => Ok((found?.items, false)),
    }
}

async fn leases(cluster: &Cluster) -> kube::Result<Vec<Lease>> {
    let by_name = ListParams::default().fields(&format!("metadata.name={LEADER_LEASE}"));
    let found = list::<Lease>(cluster, &by_name).await?.0;
    // A released Lease has no holder.
    Ok(found.into_iter().filter(|lease| holder(lease).is_some()).collect())
}

fn holder(lease: &Lease) -> Option<&str> {
    lease.spec.as_ref()?.holder_identity.as_deref().filter(|holder| !holder.is_empty())
}

fn is_fresh(lease: &Lease) -> bool {
    let Some(LeaseSpec { renew_time: Some(renewed), .. }) = &lease.spec else { return false };
    Timestamp::now().duration_since(renewed.0).unsigned_abs() < FRESH
}

/// Returns the state of the operator that manages the caller's namespace.
pub async fn state(cluster: &Cluster) -> State {
    look(cluster).await.unwrap_or_else(|error| {
        let what = format!("cannot find out whether an operator manages namespace {}", cluster.namespace);
        State::Unseen(Problem { what, fix: error.to_string() })
    })
}

async fn look(cluster: &Cluster) -> kube::Result<State> {
    let ours = ListParams::default().labels(OURS);
    let (mut held, (deployments, is_all)) =
        tokio::try_join!(leases(cluster), list::<Deployment>(cluster, &ours))?;
    let operators: Vec<Operator> = deployments.into_iter().filter_map(Operator::of).collect();
    held.retain(|lease| is_for(lease, &operators, &cluster.namespace));
    let leads = |lease: &Lease| State::Leading {
        holder: holder(lease).unwrap_or_default().to_owned(),
        namespace: lease.namespace().unwrap_or_default(),
    };
    if let Some(lease) = held.iter().find(|lease| is_fresh(lease)) {
        return Ok(leads(lease));
    }
    if !held.is_empty() {
        sleep(RENEWED_WITHIN).await;
        let version = |lease: &Lease| (lease.uid(), lease.resource_version());
        let is_known = |lease: &Lease| held.iter().any(|old| version(old) == version(lease));
        let now = leases(cluster).await?;
        let mut renewed = now.iter().filter(|lease| !is_known(lease));
        if let Some(lease) = renewed.find(|lease| is_for(lease, &operators, &cluster.namespace)) {
            return Ok(leads(lease));
        }
    }
    let mut problem = None;
    for operator in operators.iter().filter(|operator| operator.manages(&cluster.namespace)) {
        match operator.trouble(cluster).await {
            Ok(Some(trouble)) => problem = Some(trouble),
            Ok(None) => return Ok(State::Starting { namespace: operator.namespace.clone() }),
            Err(error) => {
                tracing::debug!(%error, "cannot ask why an operator does not lead");
                return Ok(State::Starting { namespace: operator.namespace.clone() });
            }
        }
    }
    Ok(problem.map_or_else(|| no_operator(&cluster.namespace, &operators, is_all), State::Missing))
}

/// Returns whether a Lease belongs to an operator that manages this namespace. An operator that was not
/// installed by the chart creates its own Lease, and is assumed to manage every namespace.
fn is_for(lease: &Lease, operators: &[Operator], namespace: &str) -> bool {
    let place = lease.namespace().unwrap_or_default();
    let mut there = operators.iter().filter(|operator| operator.namespace == place).peekable();
    let is_installed_manually = there.peek().is_none() && lease.owner_references().is_empty();
    place == namespace || is_installed_manually || there.any(|operator| operator.manages(namespace))
}

/// Returns the state for a namespace in which no operator was found, with advice.
fn no_operator(namespace: &str, operators: &[Operator], is_all: bool) -> State {
    let install = format!("`helm install netsplit charts/netsplit --namespace {namespace}`");
    let elsewhere: BTreeSet<&str> =
        operators.iter().filter_map(|operator| operator.only.as_deref()).collect();
    let Some(first) = elsewhere.first() else {
        if is_all {
            let what = format!("no operator manages namespace {namespace}, and none is in this cluster");
            return State::Missing(Problem { what, fix: install });
        }
        let what = format!(
            "no operator is in namespace {namespace}, and you do not have permission to search other \
             namespaces"
        );
        let fix =
            "`--namespace NAME` chooses the namespace that has one; ask the cluster's administrator for it"
                .to_owned();
        return State::Unseen(Problem { what, fix });
    };
    let places = elsewhere.iter().copied().collect::<Vec<_>>().join(", ");
    let what = format!("no operator manages namespace {namespace}, but one manages {places}");
    State::Missing(Problem { what, fix: format!("use `--namespace {first}`, or {install}") })
}

/// Returns the pod spec of this namespace's operator, if the chart installed it and the caller may see it.
pub async fn pod_spec(cluster: &Cluster) -> kube::Result<Option<PodSpec>> {
    let (deployments, _) = list::<Deployment>(cluster, &ListParams::default().labels(OURS)).await?;
    let mut operators = deployments.into_iter().filter_map(Operator::of);
    let operator = operators.find(|operator| operator.manages(&cluster.namespace));
    Ok(operator.and_then(|operator| operator.deployment.spec.template.spec))
}

/// Fails if no operator would ever reconcile a new object. Call this before creating one.
pub async fn ensure(cluster: &Cluster) -> Result<()> {
    match state(cluster).await {
        State::Missing(problem) => Err(Usage(problem.to_string()).into()),
        State::Leading { .. } | State::Starting { .. } | State::Unseen(_) => Ok(()),
    }
}

/// The state of a wait for an operator to reconcile an object for the first time.
#[derive(Debug)]
pub struct FirstReconcile {
    since: Instant,
    checked: Instant,
    /// The reason why the object has not been reconciled yet. It is empty at first.
    pub problem: String,
}

impl FirstReconcile {
    pub fn begin() -> Self {
        Self { since: Instant::now(), checked: Instant::now(), problem: String::new() }
    }

    /// Checks the operator, and fails if no operator will reconcile the object. Call this repeatedly until
    /// the object is reconciled.
    pub async fn wait(&mut self, cluster: &Cluster) -> Result<()> {
        if self.checked.elapsed() < SEEN_WITHIN {
            return Ok(());
        }
        let state = state(cluster).await;
        let is_over = match &state {
            State::Missing(_) => true,
            State::Leading { .. } | State::Unseen(_) => self.since.elapsed() >= GIVE_UP,
            State::Starting { .. } => false,
        };
        if is_over {
            bail!("{state}");
        }
        self.problem = state.to_string();
        self.checked = Instant::now();
        Ok(())
    }
}

#[cfg(test)]
mod tests;

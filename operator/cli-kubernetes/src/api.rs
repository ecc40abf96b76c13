//! Makes requests to the Kubernetes API server, and turns its errors into messages for users.

use std::{fmt::Debug, sync::Arc, time::Duration};

use anyhow::{Context as _, Result, bail};
use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{Pod, Service},
    },
    apimachinery::pkg::version::Info,
};
use kube::{
    Api, Client, Config, Resource,
    api::{DeleteParams, ListParams, PostParams, Preconditions},
};
use netsplit_backend::NodeState;
use netsplit_backend_kubernetes::{Sources, TESTNET_LABEL, pod_state};
use netsplit_chain_api::{Catalog, Connector, Io, Network};
use netsplit_controller::{PODS_UP_TO_DATE, definitions::UPDATE_COMMAND, plain::MADE_BY};
use netsplit_host::Usage;
use netsplit_proto::control::RestartRequest;
use netsplit_spec::{Testnet, crd};
use serde::{Serialize, de::DeserializeOwned};
use tokio::time::{Instant, sleep};

use super::{log_history::RecordedLogs, operator, secrets, state::suspended_nodes, strict};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// How long to wait for a deleted object to disappear, which includes the grace period of pods.
const GONE_DEADLINE: Duration = Duration::from_mins(2);
/// How long to wait for a restarted pod to run again.
const BACK_DEADLINE: Duration = Duration::from_mins(2);
/// The grace period that a deleted testnet's pods get if their own is longer than the usual one.
const LAST_GRACE_SECONDS: u32 = 5;
const USUAL_GRACE_SECONDS: i64 = 10;
const POLL: Duration = Duration::from_millis(200);

/// A client for one namespace. It is cheap to clone.
#[derive(Clone)]
pub struct Cluster {
    pub client: Client,
    pub namespace: String,
    pub catalog: Catalog,
    pub recorded_logs: RecordedLogs,
}

/// Returns the minor version of Kubernetes, such as 29 for 1.29.
pub fn minor(version: &Info) -> Option<u32> {
    // Some cloud providers append a `+` to the number.
    let digits: String = version.minor.chars().take_while(char::is_ascii_digit).collect();
    digits.parse().ok()
}

/// Returns the name of a node's pod.
pub fn pod_name(testnet: &str, node: &str) -> String {
    format!("{testnet}-{node}")
}

/// Returns a connector that reaches a pod's port through the API server's port forwarding.
pub fn forwarded(pods: Api<Pod>, pod: String, port: u16) -> Connector {
    Arc::new(move || {
        let (pods, pod) = (pods.clone(), pod.clone());
        Box::pin(async move {
            let mut forwarder = pods.portforward(&pod, &[port]).await.map_err(std::io::Error::other)?;
            let stream = forwarder.take_stream(port).ok_or(std::io::ErrorKind::NotConnected)?;
            // The forwarder keeps running without its handle until either end closes. An error closes the
            // stream.
            Ok(Box::new(stream) as Box<dyn Io>)
        })
    })
}

impl Cluster {
    pub fn new(client: Client, namespace: String, catalog: Catalog) -> Self {
        Self { client, namespace, catalog, recorded_logs: RecordedLogs::default() }
    }

    pub async fn connect(namespace: Option<String>, catalog: Catalog) -> Result<Self> {
        let mut config = Config::infer()
            .await
            .map_err(|error| Usage(format!("no cluster is configured: {error} (set KUBECONFIG)")))?;
        config.connect_timeout = Some(CONNECT_TIMEOUT);
        let namespace = namespace.unwrap_or_else(|| config.default_namespace.clone());
        let client = strict::client(config).context("cannot create a client for the cluster")?;
        Ok(Self::new(client, namespace, catalog))
    }

    /// Returns a network that reaches a testnet's nodes through the API server.
    pub fn network(&self, testnet: &str) -> Network {
        let pods = self.pods();
        let testnet = testnet.to_owned();
        Arc::new(move |node, port| forwarded(pods.clone(), pod_name(&testnet, node), port))
    }

    pub fn testnets(&self) -> Api<crd::Testnet> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub fn experiments(&self) -> Api<crd::Experiment> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    pub fn pods(&self) -> Api<Pod> {
        Api::namespaced(self.client.clone(), &self.namespace)
    }

    /// Converts an error from the API server into a message that says what to do.
    pub fn explain(&self, error: kube::Error, what: &str) -> anyhow::Error {
        match &error {
            // This 404 means that the custom resource is not installed. Objects that may be missing are read
            // with `get_opt`.
            kube::Error::Api(status)
                if status.code == 404
                    && status.details.as_ref().is_none_or(|details| details.name.is_empty()) =>
            {
                anyhow::anyhow!(
                    "netsplit is not installed in this cluster: `helm install netsplit charts/netsplit --namespace {}`",
                    self.namespace
                )
            }
            kube::Error::Api(status) if strict::is_refusal(status) => Usage(format!(
                "{what}, because the cluster's custom resource definitions are older than this netsplit: {}\nupdate \
                 them with the files of this release: `{UPDATE_COMMAND}`",
                status.message
            ))
            .into(),
            // The object itself is invalid.
            kube::Error::Api(status) if matches!(status.code, 400 | 422) => {
                Usage(status.message.clone()).into()
            }
            kube::Error::Api(status) => anyhow::anyhow!("{what}: {}", status.message),
            _ => anyhow::Error::new(error).context(what.to_owned()),
        }
    }

    pub async fn list<K>(&self, api: &Api<K>) -> Result<Vec<K>>
    where
        K: Resource + Clone + DeserializeOwned + Debug,
    {
        let found = api.list(&ListParams::default()).await;
        Ok(found.map_err(|error| self.explain(error, "cannot list the objects"))?.items)
    }

    pub async fn create<K>(&self, api: &Api<K>, object: &K) -> Result<K>
    where
        K: Resource<DynamicType = ()> + Clone + Serialize + DeserializeOwned + Debug,
    {
        self.create_with(api, object, &crd::SecretValues::new()).await
    }

    /// Creates an object together with the Secrets that it refers to.
    pub async fn create_with<K>(&self, api: &Api<K>, object: &K, values: &crd::SecretValues) -> Result<K>
    where
        K: Resource<DynamicType = ()> + Clone + Serialize + DeserializeOwned + Debug,
    {
        let made = self.write_with(values, api.create(&PostParams::default(), object)).await?;
        made.map_err(|error| self.explain(error, "cannot create the object"))
    }

    /// Replaces the spec of a testnet's object. The operator reconciles it, and experiments wait for that.
    pub async fn change(&self, wanted: &Testnet) -> Result<()> {
        let api = self.testnets();
        let explain = |error| self.explain(error, "cannot change the testnet");
        let mut there = api.get(&wanted.name).await.map_err(explain)?;
        // The operator's copy has references even if the object has the values themselves.
        let accepted = there.status.as_ref().and_then(|status| status.accepted.as_ref());
        let accepted =
            accepted.and_then(|accepted| serde_json::from_str::<serde_json::Value>(&accepted.spec).ok());
        let known = self.values_of(&(&there.spec, accepted), Sources::Generated).await?;
        let (stored, values) = secrets::of_testnet(wanted, &known)?;
        there.set_spec(&stored).map_err(|error| {
            Usage(format!("testnet `{}` cannot be converted to a Kubernetes object: {error}", wanted.name))
        })?;
        let written =
            self.write_with(&values, api.replace(&wanted.name, &PostParams::default(), &there)).await?;
        written.map(drop).map_err(explain)
    }

    /// Deletes the object with this name and UID, and waits until it is gone.
    pub async fn delete<K>(&self, api: &Api<K>, name: &str, uid: &str) -> Result<()>
    where
        K: Resource + Clone + DeserializeOwned + Debug,
    {
        let preconditions = Preconditions { uid: Some(uid.to_owned()), ..Preconditions::default() };
        let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
        match api.delete(name, &params).await {
            Ok(_) => {}
            // The object is already gone, or has been replaced by another one with the same name.
            Err(kube::Error::Api(status)) if matches!(status.code, 404 | 409) => return Ok(()),
            Err(error) => return Err(self.explain(error, "cannot delete the object")),
        }
        let deadline = Instant::now() + GONE_DEADLINE;
        while api.get_opt(name).await?.is_some_and(|found| found.meta().uid.as_deref() == Some(uid)) {
            if Instant::now() >= deadline {
                bail!("{name} was deleted, but a finalizer keeps it");
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Deletes a testnet with its child objects, and the experiments that the command line created for it.
    pub async fn take_down(&self, name: &str) -> Result<()> {
        let grace = |pod: &Pod| pod.spec.as_ref()?.termination_grace_period_seconds;
        let has_long_shutdowns =
            self.pods_of(name).await?.iter().any(|pod| grace(pod) > Some(USUAL_GRACE_SECONDS));
        for experiment in self.list(&self.experiments()).await? {
            let labels = experiment.metadata.labels.as_ref();
            let is_ours = labels.is_some_and(|labels| labels.contains_key(MADE_BY));
            if let (true, Some(experiment), Some(uid)) = (
                is_ours && experiment.spec.testnet() == name,
                experiment.metadata.name.as_deref(),
                experiment.metadata.uid.as_deref(),
            ) {
                self.delete(&self.experiments(), experiment, uid).await?;
            }
        }
        if let Some(found) = self.testnets().get_opt(name).await?
            && let Some(uid) = &found.metadata.uid
        {
            self.delete(&self.testnets(), name, uid).await?;
            if let Ok(testnet) = found.read() {
                for chain in testnet.chain_names() {
                    self.withdraw(chain, name).await?;
                }
            }
        }
        // Wait for the child objects, so that a new testnet with the same name does not find them.
        let deadline = Instant::now() + GONE_DEADLINE;
        while self.has_parts(name).await? {
            if Instant::now() >= deadline {
                bail!(
                    "testnet `{name}` was deleted, but not all of it is gone: `kubectl -n {} get pods`",
                    self.namespace
                );
            }
            if has_long_shutdowns {
                self.shorten_shutdowns(name).await?;
            }
            sleep(POLL).await;
        }
        Ok(())
    }

    /// Shortens the grace period of the testnet's pods that are already being deleted. A Chain's
    /// `gracePeriod` protects the nodes' data, but that data is deleted with the testnet, and an interrupted
    /// run has to exit within seconds.
    async fn shorten_shutdowns(&self, testnet: &str) -> Result<()> {
        for Pod { metadata, .. } in self.pods_of(testnet).await? {
            let is_slow = metadata.deletion_grace_period_seconds > Some(USUAL_GRACE_SECONDS);
            let Some(name) = metadata.name.filter(|_| is_slow) else { continue };
            let params = DeleteParams {
                grace_period_seconds: Some(LAST_GRACE_SECONDS),
                preconditions: Some(Preconditions { uid: metadata.uid, ..Preconditions::default() }),
                ..DeleteParams::default()
            };
            match self.pods().delete(&name, &params).await {
                Ok(_) => {}
                // The pod is gone or has been replaced, or this user may not delete pods and has to wait.
                Err(kube::Error::Api(status)) if matches!(status.code, 403 | 404 | 409) => {}
                Err(error) => return Err(self.explain(error, "cannot delete a pod")),
            }
        }
        Ok(())
    }

    /// Returns whether any StatefulSet, Service or pod of the testnet still exists.
    async fn has_parts(&self, testnet: &str) -> Result<bool> {
        let ours = ListParams::default().labels(&format!("{TESTNET_LABEL}={testnet}"));
        let sets: Api<StatefulSet> = Api::namespaced(self.client.clone(), &self.namespace);
        let services: Api<Service> = Api::namespaced(self.client.clone(), &self.namespace);
        Ok(!sets.list_metadata(&ours).await?.items.is_empty()
            || !services.list_metadata(&ours).await?.items.is_empty()
            || !self.pods().list_metadata(&ours).await?.items.is_empty())
    }

    pub async fn pods_of(&self, testnet: &str) -> Result<Vec<Pod>> {
        let ours = ListParams::default().labels(&format!("{TESTNET_LABEL}={testnet}"));
        let found = self.pods().list(&ours).await;
        Ok(found.map_err(|error| self.explain(error, "cannot list the pods"))?.items)
    }

    /// Explains why a testnet does not start, based on its status.
    pub async fn diagnosis(&self, testnet: &str) -> String {
        let object = match self.testnets().get_opt(testnet).await {
            Ok(Some(object)) => object,
            Ok(None) => return format!("testnet `{testnet}` is not there any more"),
            Err(error) => return format!("the cluster does not answer: {error}"),
        };
        match object.status.filter(|status| status.phase.is_some()) {
            Some(status) => obstacles(&status.conditions),
            // No operator has reconciled it yet.
            None => operator::state(self).await.to_string(),
        }
    }

    /// Restarts a node by deleting its pod, and waits until the new pod runs with the same data. If
    /// `request.kill` is set, kills the node's process instead, which is then restarted in the same pod.
    pub async fn restart(&self, testnet: &str, spec: &Testnet, request: &RestartRequest) -> Result<()> {
        let names = netsplit_spec::node_names(spec);
        if !names.contains(&request.node) {
            let hint = netsplit_spec::typo_hint(&request.node, &names);
            return Err(Usage(format!("no node is called `{}`{hint}", request.node)).into());
        }
        if suspended_nodes(&self.list(&self.experiments()).await?, testnet).contains_key(&request.node) {
            bail!("{} is suspended by a fault: heal it first", request.node);
        }
        if request.kill {
            return super::crash::crash(self, spec, &request.node).await;
        }
        if spec.storage.is_none() {
            let why = "the node's data would be lost with its pod: give the testnet `storage: 1Gi`";
            return Err(Usage(why.to_owned()).into());
        }
        let name = pod_name(testnet, &request.node);
        let before =
            self.pods().get(&name).await.map_err(|error| self.explain(error, "cannot read the pod"))?;
        let deleted = self.pods().delete(&name, &DeleteParams::default()).await;
        deleted.map_err(|error| self.explain(error, "cannot delete the pod"))?;
        let deadline = Instant::now() + BACK_DEADLINE + spec.extra_shutdown_time();
        loop {
            let now = self.pods().get_opt(&name).await?;
            let is_new = |pod: &Pod| pod.metadata.uid != before.metadata.uid;
            if now.is_some_and(|pod| is_new(&pod) && pod_state(&pod) == NodeState::Running) {
                return Ok(());
            }
            if Instant::now() >= deadline {
                bail!(
                    "{} does not come back: `kubectl -n {} describe pod {name}`",
                    request.node,
                    self.namespace
                );
            }
            sleep(POLL).await;
        }
    }
}

/// Returns the messages of the conditions that prevent a testnet from running. The other conditions may be
/// false in normal operation.
fn obstacles(conditions: &[crd::Condition]) -> String {
    let is_one = |condition: &&crd::Condition| {
        ["Accepted", "Ready", PODS_UP_TO_DATE].contains(&condition.type_.as_str())
            && condition.status != crd::ConditionStatus::True
    };
    let messages = conditions.iter().filter(is_one).map(|condition| condition.message.as_str());
    messages.collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conditions_that_are_normally_false_are_no_obstacles() {
        let condition = |(type_, status, message): (&str, bool, &str)| crd::Condition {
            type_: type_.to_owned(),
            status: status.into(),
            reason: "Because".to_owned(),
            message: message.to_owned(),
            last_transition_time: "2026-01-01T00:00:00Z".to_owned(),
            observed_generation: None,
        };
        let conditions = [
            ("Accepted", true, "the spec is valid"),
            ("Ready", false, "pod net-a-0 cannot get the image here/it:1"),
            ("LinksSupported", false, "the testnet has `faults: off`"),
            ("Paused", false, "manual changes to the testnet's objects are reverted"),
            ("LoadMadeWay", false, "transfers are sent as configured"),
        ];
        assert_eq!(obstacles(&conditions.map(condition)), "pod net-a-0 cannot get the image here/it:1");
    }
}

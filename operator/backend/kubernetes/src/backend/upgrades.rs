//! Upgrades nodes in pods. A new image is written into the running pod, whose kubelet then replaces only the
//! node's container. The address, the volume and the agent with its cuts stay, and no StatefulSet changes.
//!
//! A pod that is replaced later starts with its group's image again. Its node is kept down until the pod has
//! the right image.

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ListParams, Patch, PatchParams},
};
use netsplit_backend::{BackendError, NodeState, NodeStatus, Upgrade};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{
    sync::{OnceCell, watch},
    time::timeout,
};

use super::{
    pods::{Pods, container, restarts, state},
    pulls::{self, FailedPulls},
};
use crate::{
    apply::api_error,
    config::{KubernetesConfig, NODE_CONTAINER},
    tables::{NodeUpgrade, TestnetLinks},
};

/// The annotation on the testnet's ConfigMap that stores the [`Record`]s as JSON, for the next operator.
const RECORDS: &str = "netsplit.dev/upgrades";
/// The pod annotation that records the image that was written into the pod. A webhook may have rewritten the
/// image itself since.
const IMAGE: &str = "netsplit.dev/image";
/// The pod annotation that records the restart count of the node's container when the image was written.
const RESTARTS: &str = "netsplit.dev/restarts-before-image";
/// The interval at which a failed request is retried.
const AGAIN: Duration = Duration::from_secs(1);

/// One upgrade, and the nodes for which it is the latest.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    /// The image and the program of the nodes' group at the time of the upgrade. If they change, the upgrade
    /// is dropped.
    over: (String, Option<String>),
    nodes: Vec<String>,
    to: Upgrade,
}

#[derive(Debug, Clone, Default)]
struct UpgradeState {
    to: Upgrade,
    /// The previous upgrade, which is kept until the node has started with this one.
    before: Option<Upgrade>,
    /// The reason why the upgrade after this one was rolled back.
    refusal: Option<String>,
    pulls: FailedPulls,
}

pub(super) struct Upgrades {
    client: Client,
    config: KubernetesConfig,
    links: Arc<TestnetLinks>,
    pods: watch::Receiver<Pods>,
    nodes: Mutex<BTreeMap<String, UpgradeState>>,
    /// A cell that is set once the records have been read.
    loaded: OnceCell<()>,
    /// The lock that serializes changes.
    changing: tokio::sync::Mutex<()>,
}

impl Upgrades {
    pub(super) fn new(
        client: Client,
        config: KubernetesConfig,
        links: Arc<TestnetLinks>,
        pods: watch::Receiver<Pods>,
    ) -> Self {
        Self {
            client,
            config,
            links,
            pods,
            nodes: Mutex::default(),
            loaded: OnceCell::new(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    fn config_maps(&self) -> Api<ConfigMap> {
        Api::namespaced(self.client.clone(), &self.config.namespace)
    }

    fn over(&self, node: &str) -> Option<(String, Option<String>)> {
        let group = self.config.group_of(node)?;
        Some((self.config.image_of(group).to_owned(), group.program.clone()))
    }

    /// Reads what an earlier operator has recorded. This must be called after the pods are listed, and before
    /// any table is sent.
    pub(super) async fn load(&self) -> Result<(), BackendError> {
        self.loaded.get_or_try_init(|| self.read_records()).await.map(drop)
    }

    async fn read_records(&self) -> Result<(), BackendError> {
        let name = &self.config.testnet;
        let ours =
            ListParams::default().labels(&self.config.selector()).fields(&format!("metadata.name={name}"));
        let found = self.config_maps().list_metadata(&ours).await;
        let found = found.map_err(|error| api_error(format!("read ConfigMap {name}"), error))?;
        let text = found.items.iter().find_map(|object| object.annotations().get(RECORDS));
        let records: Vec<Record> =
            text.map_or(Ok(Vec::new()), |text| serde_json::from_str(text)).map_err(|error| {
                BackendError::Refused(format!(
                    "the annotation {RECORDS} of ConfigMap {name} is malformed ({error}): remove it"
                ))
            })?;
        let mut has_dropped = false;
        for Record { over, nodes, to } in records {
            for node in nodes {
                if self.over(&node).as_ref() == Some(&over) {
                    self.nodes
                        .lock()
                        .insert(node, UpgradeState { to: to.clone(), ..UpgradeState::default() });
                } else {
                    has_dropped = true;
                }
            }
        }
        if has_dropped {
            let kept = self.nodes.lock().clone();
            self.store(&kept).await?;
        }
        self.publish()
    }

    async fn store(&self, nodes: &BTreeMap<String, UpgradeState>) -> Result<(), BackendError> {
        let mut records: Vec<Record> = Vec::new();
        for (node, UpgradeState { to, .. }) in nodes {
            let Some(over) = self.over(node) else { continue };
            match records.iter_mut().find(|record| record.over == over && record.to == *to) {
                Some(record) => record.nodes.push(node.clone()),
                None => records.push(Record { over, nodes: vec![node.clone()], to: to.clone() }),
            }
        }
        let name = &self.config.testnet;
        let patch = json!({ "metadata": { "annotations": { RECORDS: json!(records).to_string() } } });
        let written =
            self.config_maps().patch_metadata(name, &PatchParams::default(), &Patch::Merge(patch)).await;
        written.map(drop).map_err(|error| api_error(format!("record an upgrade in ConfigMap {name}"), error))
    }

    /// See [`Backend::upgrade`](netsplit_backend::Backend::upgrade).
    pub(super) async fn set(&self, names: &[String], to: &Upgrade) -> Result<(), BackendError> {
        self.load().await?;
        let _changing = self.changing.lock().await;
        let to = Upgrade { program: to.program.clone().filter(|_| to.image.is_none()), ..to.clone() };
        let mut nodes = self.nodes.lock().clone();
        for name in names {
            self.config.known(name)?;
            let before = nodes.remove(name).map(|node| node.to).unwrap_or_default();
            nodes.insert(
                name.clone(),
                UpgradeState { to: to.clone(), before: Some(before), ..UpgradeState::default() },
            );
        }
        self.store(&nodes).await?;
        *self.nodes.lock() = nodes;
        self.publish()?;
        self.write_images().await
    }

    /// Returns the image that a node must have, and the one that was last written into its pod.
    fn images<'a>(&'a self, node: &str, to: &'a Upgrade, pod: Option<&'a Pod>) -> Option<Images<'a>> {
        let of_group = self.config.image_of(self.config.group_of(node)?);
        let given = pod.and_then(|pod| pod.annotations().get(IMAGE)).map_or(of_group, String::as_str);
        Some(Images { wanted: to.image.as_deref().unwrap_or(of_group), given })
    }

    /// Sends the upgrades to the agents.
    fn publish(&self) -> Result<(), BackendError> {
        let pods = self.pods.borrow().clone();
        let node_upgrade = |(name, node): (&String, &UpgradeState)| {
            let pod = pods.get(&self.config.pod_name(name));
            let images = self.images(name, &node.to, pod)?;
            let awaits_image = images.wanted != images.given || !pod.is_none_or(runs_assigned_image);
            Some((name.clone(), NodeUpgrade { to: node.to.clone(), awaits_image }))
        };
        let upgrades = self.nodes.lock().iter().filter_map(node_upgrade).collect();
        self.links.set_upgrades(upgrades)
    }

    async fn write_images(&self) -> Result<(), BackendError> {
        let pods = self.pods.borrow().clone();
        let nodes = self.nodes.lock().clone();
        let api = Api::<Pod>::namespaced(self.client.clone(), &self.config.namespace);
        for (name, node) in &nodes {
            let Some(pod) = pods.get(&self.config.pod_name(name)).filter(|pod| can_take_image(pod)) else {
                continue;
            };
            let Some(Images { wanted, .. }) =
                self.images(name, &node.to, Some(pod)).filter(|it| it.wanted != it.given)
            else {
                continue;
            };
            let annotations = json!({ IMAGE: wanted, RESTARTS: restarts(pod).to_string() });
            let patch = json!({
                "metadata": { "resourceVersion": pod.resource_version(), "annotations": annotations },
                "spec": { "containers": [{ "name": NODE_CONTAINER, "image": wanted }] },
            });
            match api.patch(&pod.name_any(), &PatchParams::default(), &Patch::Strategic(patch)).await {
                // The pod has changed or is gone, which the watch is about to report.
                Err(kube::Error::Api(status)) if [404, 409].contains(&status.code) => {}
                Err(error) => {
                    return Err(api_error(format!("set the image of pod {}", pod.name_any()), error));
                }
                Ok(_) => {}
            }
        }
        Ok(())
    }

    /// Rolls back each upgrade whose image cannot start, and which the node has therefore never run. Returns
    /// whether there was one.
    fn roll_back(&self) -> Result<bool, BackendError> {
        let pods = self.pods.borrow().clone();
        let observed = self.links.nodes()?;
        let mut is_changed = false;
        for (name, node) in self.nodes.lock().iter_mut() {
            if observed.get(name).is_some_and(|seen| seen.upgrade() == node.to.id) {
                node.before = None;
            }
            let Some(pod) = pods.get(&self.config.pod_name(name)) else { continue };
            let is_given = self.images(name, &node.to, Some(pod)).is_some_and(|it| it.wanted == it.given);
            let failure = match state(pod) {
                NodeState::Failed { reason } if is_given => Some(reason),
                _ => None,
            };
            if node.pulls.see(failure.as_deref())
                && let Some(before) = node.before.take()
            {
                *node = UpgradeState { to: before, refusal: failure, ..UpgradeState::default() };
                is_changed = true;
            }
        }
        Ok(is_changed)
    }

    async fn reconcile(&self, is_stored: &mut bool) -> Result<(), BackendError> {
        self.load().await?;
        let _changing = self.changing.lock().await;
        if self.nodes.lock().is_empty() {
            return Ok(());
        }
        *is_stored &= !self.roll_back()?;
        self.publish()?;
        if !*is_stored {
            let nodes = self.nodes.lock().clone();
            self.store(&nodes).await?;
            *is_stored = true;
        }
        self.write_images().await
    }

    /// Keeps the right image in each pod, until the backend is dropped.
    pub(super) async fn reconcile_continuously(self: Arc<Self>) {
        let mut pods = self.pods.clone();
        let mut is_stored = true;
        while !matches!(timeout(AGAIN, pods.changed()).await, Ok(Err(_))) {
            if !pods.borrow_and_update().listed {
                continue;
            }
            match self.reconcile(&mut is_stored).await {
                Ok(()) => {}
                // Another operator leads now.
                Err(BackendError::Gone(_)) => return,
                Err(error) => tracing::warn!(%error, "cannot reconcile the upgrades of nodes"),
            }
        }
    }

    /// Adds the effects of the node's upgrade to its status.
    pub(super) fn describe(&self, status: &mut NodeStatus) {
        let nodes = self.nodes.lock();
        let Some(node) = nodes.get(&status.name) else { return };
        // A failed pull counts only once `roll_back` has given up on it.
        if node.before.is_some()
            && matches!(&status.state, NodeState::Failed { reason } if pulls::is_retried(reason))
        {
            status.state = NodeState::Starting;
        }
        let runs = &mut status.runs;
        runs.refusal.clone_from(&node.refusal);
        if let Some(started) = node.before.iter().chain([&node.to]).find(|one| one.id == runs.upgrade) {
            runs.options = started.options();
            runs.program = started.program.clone().unwrap_or_else(|| runs.program.clone());
        }
    }
}

struct Images<'a> {
    wanted: &'a str,
    given: &'a str,
}

/// Checks whether the container's next start would use an image that is written now, so that the restart count
/// shows when that image runs. The kubelet may already be restarting an exited container with its old image.
/// The shim then keeps the node down, and the image is written once that container is running.
fn can_take_image(pod: &Pod) -> bool {
    let has_run = container(pod)
        .and_then(|status| status.last_state.as_ref())
        .is_some_and(|last| last.terminated.is_some());
    match state(pod) {
        NodeState::Running => true,
        NodeState::Failed { .. } => has_run,
        NodeState::Starting | NodeState::Exited { .. } => false,
    }
}

/// Checks whether the node's container runs the image that was last written into its pod. The kubelet may
/// report that image under another of its names.
fn runs_assigned_image(pod: &Pod) -> bool {
    let Some(image) = pod.annotations().get(IMAGE) else { return true };
    let before = pod.annotations().get(RESTARTS).and_then(|count| count.parse::<u32>().ok());
    let is_named =
        container(pod).is_some_and(|status| status.image == *image) && state(pod) == NodeState::Running;
    is_named || before.is_some_and(|before| restarts(pod) > before)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_image_is_written_while_the_kubelet_may_be_restarting_the_old_one() {
        let exited = json!({ "terminated": { "exitCode": 1 } });
        let waiting = |reason: &str| json!({ "waiting": { "reason": reason } });
        for (state, expected) in [
            (json!({ "running": {} }), true),
            (waiting("ErrImagePull"), true),
            (waiting("CrashLoopBackOff"), false),
            (exited.clone(), false),
        ] {
            let node = json!({ "name": NODE_CONTAINER, "state": state, "lastState": exited });
            let pod = serde_json::from_value(json!({ "status": { "containerStatuses": [node] } })).unwrap();
            assert_eq!(can_take_image(&pod), expected, "{state}");
        }
    }
}

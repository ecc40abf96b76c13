//! Upgrades nodes in pods. A new image is written into the running pod, whose kubelet then replaces only the
//! container of the node or the sidecar. The address, the volume and the agent with its cuts stay, and no
//! StatefulSet changes.
//!
//! A pod that is replaced later starts with its group's image again. Its node is kept down until the pod has
//! the right image.

mod container;

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Duration,
};

use k8s_openapi::api::core::v1::{ConfigMap, Pod};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ListParams, Patch, PatchParams},
};
use netsplit_backend::{BackendError, NodeState, NodeStatus, Upgrade};
use netsplit_shim_protocol::launch::MAIN_PROCESS;
use netsplit_spec::crd::{SecretRef, SecretValues};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::{
    sync::{OnceCell, watch},
    time::timeout,
};

use self::container::Container;
use super::{
    pods::{Pods, named_container, runs_in},
    pulls::{self, FailedPulls},
};
use crate::{
    apply::api_error,
    config::{KubernetesConfig, NODE_CONTAINER, sidecar_container},
    secret_store::SecretStore,
    tables::{NodeUpgrade, TestnetLinks},
};

/// The annotation on the testnet's ConfigMap that stores the [`Record`]s as JSON, for the next operator.
const RECORDS: &str = "netsplit.dev/upgrades";
/// The interval at which a failed request is retried.
const AGAIN: Duration = Duration::from_secs(1);

/// A node, and its process if only that is upgraded.
type Target = (String, Option<String>);

/// One upgrade, and the nodes for which it is the latest.
#[derive(Debug, Serialize, Deserialize)]
struct Record {
    /// The image and the program of the nodes' group, or of the sidecar, at the time of the upgrade. If they
    /// change, the upgrade is dropped.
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
    nodes: Mutex<BTreeMap<Target, UpgradeState>>,
    /// The values of the upgrades' secret variables. Everything but the agents' tables has only their references.
    secrets: Mutex<SecretValues>,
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
            secrets: Mutex::default(),
            loaded: OnceCell::new(),
            changing: tokio::sync::Mutex::default(),
        }
    }

    fn config_maps(&self) -> Api<ConfigMap> {
        Api::namespaced(self.client.clone(), &self.config.namespace)
    }

    fn over(&self, node: &str, to: &Upgrade) -> Option<(String, Option<String>)> {
        let group = self.config.group_of(node)?;
        let of_group = self.config.image_of(group).to_owned();
        let Some(sidecar) = to.process.as_deref().filter(|name| *name != MAIN_PROCESS) else {
            return Some((of_group, group.program.clone()));
        };
        let (program, image) = group.sidecars.get(sidecar)?.clone();
        Some((image.unwrap_or(of_group), Some(program)))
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
                if self.over(&node, &to).as_ref() == Some(&over) {
                    self.read_secrets(&to).await?;
                    self.nodes.lock().insert(
                        (node, to.process.clone()),
                        UpgradeState { to: to.clone(), ..UpgradeState::default() },
                    );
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

    async fn read_secrets(&self, to: &Upgrade) -> Result<(), BackendError> {
        let references = to.environment.iter().filter_map(|(_, value)| SecretRef::parse(value));
        let unknown = references.filter(|reference| !self.secrets.lock().contains_key(reference)).collect();
        let store = SecretStore::new(&self.client, &self.config.namespace);
        let values = store.read_for(&self.config.owner, &unknown, &SecretValues::new()).await?;
        self.secrets.lock().extend(values);
        Ok(())
    }

    fn with_secrets(&self, mut to: Upgrade) -> Upgrade {
        let secrets = self.secrets.lock();
        for (_, value) in &mut to.environment {
            if let Some(secret) = SecretRef::parse(value).and_then(|reference| secrets.get(&reference)) {
                value.clone_from(secret);
            }
        }
        to
    }

    async fn store(&self, nodes: &BTreeMap<Target, UpgradeState>) -> Result<(), BackendError> {
        let mut records: Vec<Record> = Vec::new();
        for ((node, _), UpgradeState { to, .. }) in nodes {
            let Some(over) = self.over(node, to) else { continue };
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
        self.read_secrets(to).await?;
        let to = Upgrade { program: to.program.clone().filter(|_| to.image.is_none()), ..to.clone() };
        let mut nodes = self.nodes.lock().clone();
        for name in names {
            self.config.known(name)?;
            match &to.process {
                Some(process) if to.image.is_some() && self.container(name, &to).is_none() => {
                    return Err(BackendError::Refused(format!(
                        "`{process}` of {name} runs in the node's container: remove `process`, or give it an `image`"
                    )));
                }
                Some(_) => {}
                None => drop(nodes.remove(&(name.clone(), Some(MAIN_PROCESS.to_owned())))),
            }
            let target = (name.clone(), to.process.clone());
            let none = Upgrade { process: to.process.clone(), ..Upgrade::default() };
            let before = nodes.remove(&target).map_or(none, |node| node.to);
            nodes.insert(
                target,
                UpgradeState { to: to.clone(), before: Some(before), ..UpgradeState::default() },
            );
        }
        self.store(&nodes).await?;
        *self.nodes.lock() = nodes;
        self.publish()?;
        self.write_images().await
    }

    pub(super) fn upgraded_nodes(&self) -> BTreeSet<String> {
        let nodes = self.nodes.lock();
        nodes
            .iter()
            .filter(|(_, node)| node.to.overrides_group())
            .map(|((name, _), _)| name.clone())
            .collect()
    }

    /// Returns the container whose image an upgrade sets, or `None` for a process in the node's container.
    fn container<'a>(&'a self, node: &str, to: &'a Upgrade) -> Option<Container<'a>> {
        let group = self.config.group_of(node)?;
        let (name, usual) = match &to.process {
            None => (NODE_CONTAINER.to_owned(), self.config.image_of(group)),
            Some(process) => (sidecar_container(process), group.sidecars.get(process)?.1.as_deref()?),
        };
        Some(Container { name, usual, wanted: to.image.as_deref().unwrap_or(usual) })
    }

    /// Sends the upgrades to the agents.
    fn publish(&self) -> Result<(), BackendError> {
        let pods = self.pods.borrow().clone();
        let node_upgrade = |((name, _), node): (&Target, &UpgradeState)| {
            let pod = pods.get(&self.config.pod_name(name));
            let awaits_image = self.container(name, &node.to).is_some_and(|container| {
                !container.is_assigned(pod) || pod.is_some_and(|pod| !container.runs_assigned_image(pod))
            });
            (name.clone(), NodeUpgrade { to: self.with_secrets(node.to.clone()), awaits_image })
        };
        let upgrades = self.nodes.lock().iter().map(node_upgrade).collect();
        self.links.set_upgrades(upgrades)
    }

    async fn write_images(&self) -> Result<(), BackendError> {
        let pods = self.pods.borrow().clone();
        let nodes = self.nodes.lock().clone();
        let api = Api::<Pod>::namespaced(self.client.clone(), &self.config.namespace);
        for ((name, _), node) in &nodes {
            let Some(pod) = pods.get(&self.config.pod_name(name)) else { continue };
            let Some(container) = self.container(name, &node.to) else { continue };
            if container.is_assigned(Some(pod)) || !container.can_take_image(pod) {
                continue;
            }
            let patch = container.patch(pod);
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
        for ((name, process), node) in self.nodes.lock().iter_mut() {
            let started = observed.get(name).and_then(|seen| match process {
                Some(process) => seen.upgrade_of(process),
                None => Some(seen.upgrade()),
            });
            if started == Some(node.to.id) {
                node.before = None;
            }
            let Some(pod) = pods.get(&self.config.pod_name(name)) else { continue };
            let Some(container) = self.container(name, &node.to) else { continue };
            let failure = match container.state(pod) {
                NodeState::Failed { reason } if container.is_assigned(Some(pod)) => Some(reason),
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

    /// Adds the effects of upgrades, and the image of each process, to a node's status.
    pub(super) fn describe(&self, status: &mut NodeStatus) {
        self.describe_node(status);
        let pods = self.pods.borrow();
        let Some(pod) = pods.get(&self.config.pod_name(&status.name)) else { return };
        let nodes = self.nodes.lock();
        for process in &mut status.runs.processes {
            let own = named_container(pod, &sidecar_container(&process.name));
            let runs = runs_in(pod, own.map_or(NODE_CONTAINER, |own| &own.name));
            let upgrade = nodes.get(&(status.name.clone(), Some(process.name.clone())));
            process.software.image = runs.image;
            process.software.digest = runs.digest;
            process.software.refusal = upgrade.and_then(|upgrade| upgrade.refusal.clone());
        }
        status.runs.show_main_upgrade();
    }

    fn describe_node(&self, status: &mut NodeStatus) {
        let nodes = self.nodes.lock();
        let Some(node) = nodes.get(&(status.name.clone(), None)) else { return };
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

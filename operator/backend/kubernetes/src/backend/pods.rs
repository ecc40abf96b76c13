//! Watches the testnet's pods.

use std::{
    collections::BTreeMap,
    net::{IpAddr, Ipv4Addr},
    pin::pin,
    sync::Arc,
    time::Duration,
};

use futures::StreamExt as _;
use k8s_openapi::{
    api::core::v1::{ContainerState, ContainerStateTerminated, ContainerStatus, Pod},
    jiff::Timestamp,
};
use kube::{
    Api, Client, ResourceExt as _,
    runtime::{
        WatchStreamExt as _,
        watcher::{self, Event, watcher},
    },
};
use netsplit_backend::{NodeState, NodeStatus, Runs};
use netsplit_links::Family;
use tokio::sync::watch;

use super::trouble::Trouble;
use crate::{
    config::{KubernetesConfig, NODE_CONTAINER, SIDECAR_PREFIX},
    tables::{Member, TestnetLinks},
};

/// The waiting reasons of containers that do not resolve by themselves.
const FAILURES: [&str; 7] = [
    "CreateContainerConfigError",
    "CreateContainerError",
    "ErrImageNeverPull",
    "ErrImagePull",
    "ImagePullBackOff",
    "InvalidImageName",
    "RunContainerError",
];

/// The time after its grace period at which a deleted pod that still exists is assumed to have no kubelet to
/// remove it.
const STUCK_AFTER: Duration = Duration::from_secs(30);

/// The location of a node's pod.
#[derive(Debug, Clone)]
pub(super) struct Placed {
    pub(super) node: String,
    pub(super) machine: String,
    /// The pod's address in the testnet's IP family, on which the node listens.
    pub(super) address: IpAddr,
    /// The pod's address in the cluster's primary IP family, which is the family that the operator listens
    /// on.
    pub(super) first_address: IpAddr,
    /// Whether the node's container is running, according to the kubelet's last report.
    pub(super) is_running: bool,
}

/// One start of a node's container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Incarnation {
    pod_uid: Option<String>,
    restarts: i32,
    image: String,
}

impl Incarnation {
    /// Checks whether this start deliberately follows `before`: it is the first start in a new pod, or the
    /// next start with another image.
    pub(super) fn replaces(&self, before: &Self) -> bool {
        if self.pod_uid == before.pod_uid {
            self.restarts == before.restarts + 1 && self.image != before.image
        } else {
            self.restarts == 0
        }
    }
}

/// All pods, by name.
#[derive(Debug, Clone, Default)]
pub struct Pods {
    /// Whether the first listing is complete.
    pub listed: bool,
    by_name: BTreeMap<String, Arc<Pod>>,
    /// The number of times that each pod was replaced while it was watched.
    replaced: BTreeMap<String, u32>,
}

impl Pods {
    fn put(&mut self, pod: Pod) {
        let name = pod.name_any();
        let new = pod.uid();
        if let Some(old) = self.by_name.insert(name.clone(), Arc::new(pod))
            && old.uid() != new
        {
            *self.replaced.entry(name).or_default() += 1;
        }
    }

    /// Counts a deleted pod as replaced, unless another pod has its name already.
    fn remove(&mut self, pod: &Pod) {
        let name = pod.name_any();
        if self.by_name.get(&name).is_some_and(|known| known.uid() == pod.uid()) {
            self.by_name.remove(&name);
            *self.replaced.entry(name).or_default() += 1;
        }
    }

    /// Replaces all pods by a complete listing.
    fn put_all(&mut self, listing: BTreeMap<String, Pod>) {
        let known = self.by_name.iter().filter(|(name, _)| !listing.contains_key(*name));
        let gone: Vec<Arc<Pod>> = known.map(|(_, pod)| Arc::clone(pod)).collect();
        for pod in gone {
            self.remove(&pod);
        }
        for pod in listing.into_values() {
            self.put(pod);
        }
        self.listed = true;
    }

    pub fn get(&self, pod: &str) -> Option<&Pod> {
        self.by_name.get(pod).map(Arc::as_ref)
    }

    /// Returns the current start of the node's container in this pod, if that container is running.
    pub(super) fn incarnation(&self, pod: &str) -> Option<Incarnation> {
        let pod = self.by_name.get(pod).filter(|pod| state(pod) == NodeState::Running)?;
        let status = container(pod)?;
        Some(Incarnation { pod_uid: pod.uid(), restarts: status.restart_count, image: status.image.clone() })
    }

    /// Returns whether the node has had a container in this pod that does not run any more.
    pub(super) fn has_earlier_container(&self, pod: &str) -> bool {
        self.get(pod)
            .and_then(container)
            .is_some_and(|status| status.restart_count > 0 || last_exit(status).is_some())
    }

    /// Returns the kubelet's report of how the node's container in this pod last ended.
    pub fn last_termination(&self, pod: &str) -> Option<&ContainerStateTerminated> {
        last_exit(container(self.get(pod)?)?)
    }

    /// Works like [`Self::last_termination`] for a sidecar that has its own container.
    pub fn last_termination_of(&self, pod: &str, sidecar: &str) -> Option<&ContainerStateTerminated> {
        last_exit(named_container(self.get(pod)?, &crate::config::sidecar_container(sidecar))?)
    }

    /// Returns the address of a pod's ports, which is also the source address of its node's packets.
    pub fn address(&self, pod: &str, family: Family) -> Option<IpAddr> {
        address(self.by_name.get(pod)?, Some(family))
    }

    /// Returns the status of every node, as derived from its pod.
    pub fn statuses(&self, config: &KubernetesConfig) -> Vec<NodeStatus> {
        let family = config.addresses.family();
        config
            .node_names()
            .map(|node| {
                let name = config.pod_name(&node);
                let pod = self.by_name.get(&name);
                let crashed = pod.map_or(0, |pod| restarts(pod));
                NodeStatus {
                    state: pod.map_or(NodeState::Starting, |pod| state(pod)),
                    pid: None,
                    address: self.address(&name, family).unwrap_or(IpAddr::V4(Ipv4Addr::UNSPECIFIED)),
                    restarts: crashed + self.replaced.get(&name).copied().unwrap_or(0),
                    paused: false,
                    suspension: None,
                    runs: pod.map_or_default(|pod| runs(pod)),
                    name: node,
                }
            })
            .collect()
    }

    /// Returns the problem that keeps the first affected pod from running its node.
    pub(super) fn trouble(&self, config: &KubernetesConfig) -> Option<Trouble> {
        config.node_names().find_map(|node| Trouble::of(self.by_name.get(&config.pod_name(&node))?))
    }

    /// Returns the UID of each node's pod, by node name. A pod that is being deleted is left out, so a
    /// deletion is known before the node exits.
    pub(super) fn live_uids(&self, config: &KubernetesConfig) -> BTreeMap<String, String> {
        let uid = |node: String| {
            let pod = self.by_name.get(&config.pod_name(&node))?;
            Some((node, pod.uid().filter(|_| pod.metadata.deletion_timestamp.is_none())?))
        };
        config.node_names().filter_map(uid).collect()
    }

    /// Returns the pods that have an address, except for those that are shutting down gracefully.
    pub(super) fn placed(&self, config: &KubernetesConfig) -> Vec<Placed> {
        let now = Timestamp::now();
        let place = |node: String| {
            let pod = self.by_name.get(&config.pod_name(&node))?;
            let end = pod.metadata.deletion_timestamp.as_ref();
            if end.is_some_and(|end| now.duration_since(end.0).as_secs_f64() < STUCK_AFTER.as_secs_f64()) {
                return None;
            }
            Some(Placed {
                node,
                machine: pod.spec.as_ref()?.node_name.clone()?,
                address: address(pod, Some(config.addresses.family()))?,
                first_address: address(pod, None)?,
                is_running: state(pod) == NodeState::Running,
            })
        };
        config.node_names().filter_map(place).collect()
    }

    /// Returns the first node that has no pod.
    pub(super) fn missing(&self, config: &KubernetesConfig) -> Option<String> {
        let has_none = |node: &String| !self.by_name.contains_key(&config.pod_name(node));
        config.node_names().filter(|_| self.listed).find(has_none)
    }

    /// Returns the testnet's pods that have no data yet, and are not being deleted.
    pub(super) fn unstarted(&self) -> Vec<Arc<Pod>> {
        let is_one = |pod: &&Arc<Pod>| is_unstarted(pod) && pod.metadata.deletion_timestamp.is_none();
        self.by_name.values().filter(is_one).cloned().collect()
    }

    /// Returns the pod with this name if its node has run, and it is not being deleted.
    pub(super) fn started(&self, pod: &str) -> Option<&Pod> {
        self.get(pod).filter(|pod| !is_unstarted(pod) && pod.metadata.deletion_timestamp.is_none())
    }

    pub(super) fn members(&self, config: &KubernetesConfig) -> Vec<Member> {
        config
            .node_names()
            .map(|node| {
                let name = config.pod_name(&node);
                let pod = self.by_name.get(&name);
                Member {
                    node,
                    uid: pod.and_then(|pod| pod.uid()),
                    address: self.address(&name, config.addresses.family()),
                    running: pod.is_some_and(|pod| state(pod) == NodeState::Running),
                    pod: name,
                }
            })
            .collect()
    }
}

/// Checks whether a pod's node has never run. The phase alone does not show that, because a pod is pending again
/// after its machine has restarted.
fn is_unstarted(pod: &Pod) -> bool {
    let Some(status) = pod.status.as_ref().filter(|status| status.phase.as_deref() == Some("Pending")) else {
        return false;
    };
    // The launcher starts no process until every container has started.
    let is_new = |status: &ContainerStatus| {
        let waits = status.state.as_ref().is_none_or(|state| state.waiting.is_some());
        waits && status.restart_count == 0 && last_exit(status).is_none()
    };
    let containers = status.container_statuses.as_deref().unwrap_or_default();
    containers.is_empty() || containers.iter().any(is_new)
}

/// Returns the image of the node's container, and its digest as the kubelet reports it.
fn runs(pod: &Pod) -> Runs {
    Runs { awaits_kubelet: matches!(state(pod), NodeState::Exited { .. }), ..runs_in(pod, NODE_CONTAINER) }
}

pub(super) fn runs_in(pod: &Pod, container: &str) -> Runs {
    let containers = pod.spec.iter().flat_map(|spec| &spec.containers);
    let image = containers.filter(|one| one.name == container).find_map(|one| one.image.clone());
    let id = named_container(pod, container).map_or("", |status| &status.image_id);
    let digest = id.rsplit(['@', '/']).next().unwrap_or_default().to_owned();
    Runs { image: image.unwrap_or_default(), digest, ..Runs::default() }
}

/// Returns the most recent exit of a container, even if it has been restarted since.
pub fn last_exit(status: &ContainerStatus) -> Option<&ContainerStateTerminated> {
    status.state.iter().chain(&status.last_state).find_map(|state| state.terminated.as_ref())
}

/// Returns the status of the node's container.
pub fn container(pod: &Pod) -> Option<&ContainerStatus> {
    named_container(pod, NODE_CONTAINER)
}

pub(super) fn named_container<'a>(pod: &'a Pod, name: &str) -> Option<&'a ContainerStatus> {
    let statuses = pod.status.as_ref()?.container_statuses.as_ref()?;
    statuses.iter().find(|status| status.name == name)
}

/// Returns the statuses of the sidecars' own containers.
fn sidecars(pod: &Pod) -> impl Iterator<Item = &ContainerStatus> {
    let statuses = pod.status.iter().flat_map(|status| status.container_statuses.iter().flatten());
    statuses.filter(|status| status.name.starts_with(SIDECAR_PREFIX))
}

/// Returns a pod's address in this IP family, or its first address if `family` is `None`.
pub fn address(pod: &Pod, family: Option<Family>) -> Option<IpAddr> {
    let status = pod.status.as_ref()?;
    let all = status.pod_ips.iter().flatten().map(|address| &address.ip).chain(&status.pod_ip);
    let mut all = all.filter_map(|address| address.parse().ok());
    all.find(|address| family.is_none_or(|family| Family::of(*address) == family))
}

/// Returns how often the node's container was restarted in its pod.
pub fn restarts(pod: &Pod) -> u32 {
    container(pod).map_or(0, |status| status.restart_count.unsigned_abs())
}

/// Returns the state of the node's container.
pub fn state(pod: &Pod) -> NodeState {
    let status = pod.status.as_ref();
    let all = |statuses: Option<&Vec<ContainerStatus>>| statuses.cloned().unwrap_or_default();
    let agents = all(status.and_then(|status| status.init_container_statuses.as_ref()));
    let node = container(pod).and_then(|status| status.state.clone()).unwrap_or_default();
    if node.running.is_some() {
        // The launcher waits for a sidecar's first container. It reports the end of any later one itself.
        let mut first_starts = sidecars(pod).filter(|status| last_exit(status).is_none());
        let failed = first_starts.find_map(|status| failure(status.state.as_ref()?));
        return failed.map_or(NodeState::Running, |reason| NodeState::Failed { reason });
    }
    if let Some(ended) = &node.terminated {
        return NodeState::Exited {
            code: ended.signal.is_none_or(|signal| signal == 0).then_some(ended.exit_code),
            signal: ended.signal.filter(|signal| *signal != 0),
        };
    }
    if let Some(reason) =
        agents.iter().filter_map(|status| status.state.as_ref()).chain([&node]).find_map(failure)
    {
        return NodeState::Failed { reason };
    }
    if let Some(last) = container(pod).and_then(|status| status.last_state.as_ref()?.terminated.as_ref()) {
        return NodeState::Exited {
            code: last.signal.is_none_or(|signal| signal == 0).then_some(last.exit_code),
            signal: last.signal.filter(|signal| *signal != 0),
        };
    }
    let unscheduled = status.and_then(|status| {
        let conditions = status.conditions.as_ref()?;
        let found = conditions.iter().find(|c| c.type_ == "PodScheduled" && c.status == "False")?;
        Some(format!("{}: {}", found.reason.as_deref()?, found.message.as_deref().unwrap_or_default()))
    });
    unscheduled.map_or(NodeState::Starting, |reason| NodeState::Failed { reason })
}

pub(super) fn failure(state: &ContainerState) -> Option<String> {
    let waiting = state.waiting.as_ref()?;
    let reason = waiting.reason.as_deref().filter(|reason| FAILURES.contains(reason))?;
    Some(match &waiting.message {
        Some(message) => format!("{reason}: {message}"),
        None => reason.to_owned(),
    })
}

/// Watches the pods until the backend is dropped, and passes them to the hub.
pub(super) async fn follow(
    client: Client,
    mut configs: watch::Receiver<KubernetesConfig>,
    links: Option<Arc<TestnetLinks>>,
    seen: watch::Sender<Pods>,
) {
    let (namespace, selector) = {
        let config = configs.borrow();
        (config.namespace.clone(), config.selector())
    };
    let api: Api<Pod> = Api::namespaced(client, &namespace);
    let ours = watcher::Config::default().labels(&selector).timeout(super::WATCH_SECONDS);
    let events = watcher(api, ours).default_backoff();
    let mut events = pin!(events);
    let mut listing = BTreeMap::new();
    loop {
        tokio::select! {
            event = events.next() => match event {
                None => return,
                Some(Err(error)) => tracing::warn!(%error, "the pods cannot be watched"),
                Some(Ok(event)) => seen.send_modify(|pods| match event {
                    Event::Init => listing.clear(),
                    Event::InitApply(pod) => drop(listing.insert(pod.name_any(), pod)),
                    Event::InitDone => pods.put_all(std::mem::take(&mut listing)),
                    Event::Apply(pod) => pods.put(pod),
                    Event::Delete(pod) => pods.remove(&pod),
                }),
            },
            changed = configs.changed() => if changed.is_err() { return },
        }
        if let Some(links) = &links
            && seen.borrow().listed
        {
            let members = seen.borrow().members(&configs.borrow_and_update());
            if links.set_members(members).is_err() {
                // Another operator leads now.
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::{PodIP, PodStatus};

    use super::*;

    #[test]
    fn a_pod_that_is_pending_after_a_restart_of_its_machine_has_data() {
        use serde_json::json;
        let is_one = |phase: &str, last: serde_json::Value| {
            let node = json!({ "name": "node", "state": { "waiting": {} }, "lastState": last });
            let pod = json!({ "status": { "phase": phase, "containerStatuses": [node] } });
            is_unstarted(&serde_json::from_value(pod).unwrap())
        };
        assert!(is_one("Pending", json!({})));
        assert!(!is_one("Pending", json!({ "terminated": { "exitCode": 255 } })));
        assert!(!is_one("Running", json!({})));
    }

    #[test]
    fn a_pod_of_two_families_has_an_address_of_each() {
        let pod = |ips: &[&str]| Pod {
            status: Some(PodStatus {
                pod_ip: ips.first().map(|ip| (*ip).to_owned()),
                pod_ips: Some(ips.iter().map(|ip| PodIP { ip: (*ip).to_owned() }).collect()),
                ..PodStatus::default()
            }),
            ..Pod::default()
        };
        let both = pod(&["10.0.0.1", "fd00::1"]);
        let of = |pod: &Pod, family| address(pod, family).map(|address| address.to_string());
        assert_eq!(of(&both, None).as_deref(), Some("10.0.0.1"));
        assert_eq!(of(&both, Some(Family::V4)).as_deref(), Some("10.0.0.1"));
        assert_eq!(of(&both, Some(Family::V6)).as_deref(), Some("fd00::1"));
        assert_eq!(of(&pod(&["10.0.0.1"]), Some(Family::V6)), None);
        assert_eq!(of(&pod(&[]), None), None);
    }
}

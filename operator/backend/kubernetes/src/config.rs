//! The configuration from which a testnet's objects are rendered.

use std::{
    collections::BTreeMap,
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use k8s_openapi::{
    api::core::v1::{PodTemplateSpec, ResourceRequirements},
    apimachinery::pkg::apis::meta::v1::OwnerReference,
};
use netsplit_backend::BackendError;
use netsplit_links::Family;

/// The name of the node's container.
pub const NODE_CONTAINER: &str = "node";
/// The beginning of the name of a sidecar's container.
pub(super) const SIDECAR_PREFIX: &str = "sidecar-";
/// The name of the link agent's container.
pub const AGENT_CONTAINER: &str = "agent";
/// The label that names the testnet to which an object belongs.
pub const TESTNET_LABEL: &str = "netsplit.dev/testnet";
pub const GROUP_LABEL: &str = "netsplit.dev/group";
/// The label with the revision of the chain's rules for an object's files or data. It is omitted for the
/// first revision.
pub(super) const RULES_LABEL: &str = "netsplit.dev/rules";
/// The label of a ceremony's pod and Secrets. Its value is the testnet's name.
pub(super) const SETUP_LABEL: &str = "netsplit.dev/setup-of";
/// The audience of the agents' tokens.
pub const TOKEN_AUDIENCE: &str = "netsplit.dev/tables";
/// The port on which an agent reports whether its pod's node may start, and receives the leader's
/// announcements.
pub const AGENT_PORT: u16 = 26605;
/// The file name of the node shim, both in the agent's image and in the folder that the agent and the node
/// share.
pub const SHIM_PROGRAM: &str = "netsplit-keeper";
/// The shim's socket, in the same folder.
pub const SHIM_SOCKET: &str = "socket";
/// The folder that the agent and the node share.
pub(super) const SHIM_FOLDER: &str = "/var/run/netsplit-keeper";
/// The node's admin socket, in the same folder.
const ADMIN_SOCKET: &str = "admin.sock";
/// The longest name of a StatefulSet with which its pods' names and labels are still valid.
pub const MAX_SET_NAME: usize = 52;

/// Returns the name of the container of a sidecar that has its own image.
pub fn sidecar_container(sidecar: &str) -> String {
    format!("{SIDECAR_PREFIX}{sidecar}")
}

/// Everything that rendering needs besides the nodes' files.
#[derive(Debug, Clone, PartialEq)]
pub struct KubernetesConfig {
    pub namespace: String,
    pub testnet: String,
    /// The Testnet object, which owns all rendered objects: they are deleted with it.
    pub owner: OwnerReference,
    pub images: Images,
    /// The resource requests of each agent, such as `10m` of `cpu`. Without any, a busy machine would delay
    /// the agent.
    pub agent_requests: BTreeMap<String, String>,
    /// The ports of the Service, and of each group that has none of its own.
    pub ports: NodePorts,
    /// The settings for nodes that are launched in a user's own image, which is then `images.node`.
    pub own_image: Option<OwnImage>,
    /// The address from which agents get their tables.
    pub tables: TablesAddress,
    /// Whether the Service asks Prometheus to scrape the nodes.
    pub scrape_annotations: bool,
    /// Whether links can be cut, nodes suspended and clocks shifted. If not, pods have no agent, and satisfy
    /// the restricted Pod Security Standard.
    pub faults: bool,
    /// Whether nodes discover their peers. If so, the files of a group's nodes change together or not at all.
    pub discovery: bool,
    /// The revision of the chain's rules, or `None` if it is the first or the chain has none. The shared
    /// files and the volumes carry it as a label, which a backup preserves.
    pub rules: Option<u32>,
    /// The size of each node's volume, such as `1Gi`. With `None`, a node's data is deleted with its pod.
    pub storage: Option<String>,
    /// The lease of faults. After this time without a table, all faults have expired, and a node may start.
    pub fault_lease: Duration,
    /// The pod settings of the whole testnet, for pods that belong to no group.
    pub pod: Box<PodTemplateSpec>,
    pub groups: Vec<GroupSpec>,
    pub addresses: Addresses,
}

/// The IP families that determine which of a pod's addresses a testnet uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// The family that the testnet requests.
    pub asked: Option<Family>,
    /// The family of a pod's first address.
    pub cluster: Family,
}

impl NodePorts {
    /// Returns the name, protocol and number of each port. No port is listed twice, since Kubernetes refuses
    /// that.
    pub(super) fn listed(&self) -> Vec<(String, &'static str, u16)> {
        let mut all = vec![
            ("peer-tcp", "TCP", self.peer),
            ("peer-udp", "UDP", self.peer),
            ("api", "TCP", self.api),
            ("http", "TCP", self.http),
        ];
        all.retain(|(name, ..)| *name != "api" || self.api != self.http);
        // The chart's NetworkPolicy and PodMonitor cannot know a Chain's names, so the ports are numbered.
        let named = self.named.iter().enumerate().map(|(n, port)| (format!("named-{n}"), "TCP", port.number));
        all.into_iter().map(|(name, protocol, port)| (name.to_owned(), protocol, port)).chain(named).collect()
    }

    /// Returns the pod annotations from which the chart's PodMonitor learns how to scrape the named ports.
    pub(super) fn annotations(&self) -> BTreeMap<String, String> {
        let mut annotations = BTreeMap::new();
        for (n, port) in self.named.iter().enumerate() {
            let Some(path) = &port.metrics_path else { continue };
            annotations.insert(format!("netsplit.dev/named-{n}-metrics-path"), path.clone());
            annotations.insert(format!("netsplit.dev/named-{n}-process"), port.process.clone());
        }
        annotations
    }
}

impl Addresses {
    pub fn family(self) -> Family {
        self.asked.unwrap_or(self.cluster)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Images {
    /// The image that contains the node's program. With `faults: off`, that program must be its entry point.
    pub node: String,
    /// The agent's image. Its entry point is `netsplit`, and it also contains the node shim.
    pub agent: String,
    /// The pull policy: `Always`, `IfNotPresent` or `Never`.
    pub pull_policy: String,
    /// The Secrets in the testnet's namespace with which both images are pulled.
    pub pull_secrets: Vec<String>,
}

/// The settings for a user's own image, which was not built for netsplit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnImage {
    /// The user ID of the Testnet's Chain, under which its ceremony runs. Each group has its own.
    pub user: Option<u32>,
    pub metrics_path: Option<String>,
}

/// A node's folder in its container.
pub const NODE_FOLDER: &str = "/netsplit";
/// The subcommand that copies the shim into the folder that its argument names. Pods without an agent use it.
pub const INSTALL_COMMAND: &str = "__install-shim";

/// The ports that the nodes listen on.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePorts {
    /// The TCP and UDP port for peers. During a cut, no unknown address reaches it, not even the operator's.
    pub peer: u16,
    pub api: u16,
    /// The port that serves the metrics. The built-in node also answers `/ready` there.
    pub http: u16,
    pub named: Vec<NamedPort>,
}

/// A further HTTP port of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedPort {
    pub number: u16,
    /// The path of the metrics, if the port serves any.
    pub metrics_path: Option<String>,
    /// The name of the process that listens on the port.
    pub process: String,
}

/// The details that agents need to find and authenticate the table server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablesAddress {
    /// A DNS name with an address for each operator. It is also the name in the server's certificate.
    pub service_dns: String,
    pub port: u16,
    /// The certificate authority, as PEM.
    pub ca_pem: String,
}

/// A group of nodes that differ only in their ordinal.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupSpec {
    pub name: String,
    pub count: u32,
    /// Whether the nodes vote. A drain must leave a quorum of the voting nodes.
    pub validates: bool,
    /// The weight of each node's vote, or `None` for one vote.
    pub stake: Option<u32>,
    /// The resource requests and limits of each node.
    pub resources: ResourceRequirements,
    /// The configured pod template. The settings that a node needs override it.
    pub pod: PodTemplateSpec,
    /// The storage class of the volumes, or `None` for the cluster's default.
    pub storage_class: Option<String>,
    /// The group's own image, which overrides the testnet's.
    pub image: Option<String>,
    /// The ports of the group's nodes, which override the testnet's.
    pub ports: Option<NodePorts>,
    /// The user of a declared chain's nodes, or `None` for the image's default.
    pub user: Option<u32>,
    /// The program of each sidecar, and its image if it has its own, by name.
    pub sidecars: BTreeMap<String, (String, Option<String>)>,
    /// The program that the group specifies, which overrides the image's entry point.
    pub program: Option<String>,
    /// A text that changes whenever the testnet's spec makes the nodes behave differently.
    pub behaviour: String,
}

impl KubernetesConfig {
    /// Returns the name of a group's StatefulSet and Secret.
    pub fn set_name(&self, group: &str) -> String {
        format!("{}-{group}", self.testnet)
    }

    /// Returns the image with which a group's pods are created.
    pub(super) fn image_of<'a>(&'a self, group: &'a GroupSpec) -> &'a str {
        group.image.as_ref().unwrap_or(&self.images.node)
    }

    pub(super) fn ports_of<'a>(&'a self, group: &'a GroupSpec) -> &'a NodePorts {
        group.ports.as_ref().unwrap_or(&self.ports)
    }

    /// Fills in [`GroupSpec::sidecars`] from the first node of each group, once its templates are rendered.
    pub fn note_sidecars(&mut self, nodes: &[netsplit_backend::NodeArtifacts]) {
        for group in &mut self.groups {
            let first = format!("{}-0", group.name);
            let launches = nodes
                .iter()
                .filter(|node| node.node == first)
                .filter_map(netsplit_backend::NodeArtifacts::launch);
            for sidecar in launches.flat_map(|launch| launch.sidecars) {
                let program = sidecar.command.into_iter().next().unwrap_or_default();
                group.sidecars.insert(sidecar.name, (program, sidecar.image));
            }
        }
    }

    /// Returns the group of a node, even if the node has been scaled away.
    pub(super) fn group_of(&self, node: &str) -> Option<&GroupSpec> {
        let (name, _) = node.rsplit_once('-')?;
        self.groups.iter().find(|group| group.name == name)
    }

    /// Returns the name of a node's pod.
    pub fn pod_name(&self, node: &str) -> String {
        format!("{}-{node}", self.testnet)
    }

    /// Returns the host name by which other nodes connect to a node. It stays the same when the pod's address
    /// changes.
    pub fn host(&self, node: &str) -> String {
        format!("{}.{}", self.pod_name(node), self.service_host())
    }

    /// Returns the host name of the headless Service, which resolves to the addresses of all nodes.
    pub fn service_host(&self) -> String {
        format!("{}.{}.svc", self.testnet, self.namespace)
    }

    /// Returns the wildcard address on which nodes listen, since their own is unknown until they run. It also
    /// covers a pod's first address, which the kubelet probes and which may not be in the testnet's IP
    /// family.
    pub fn bind(&self) -> IpAddr {
        let Addresses { asked, cluster } = self.addresses;
        Family::anywhere(asked.into_iter().chain([cluster]))
    }

    /// Returns the socket on which nodes serve `netsplit.admin.v1` to their pods' agents, or `None` without
    /// agents.
    pub fn admin_socket(&self) -> Option<PathBuf> {
        self.faults.then(|| Path::new(SHIM_FOLDER).join(ADMIN_SOCKET))
    }

    /// Returns the names of all nodes, group by group.
    pub fn node_names(&self) -> impl Iterator<Item = String> {
        self.groups
            .iter()
            .flat_map(|group| (0..group.count).map(move |ordinal| format!("{}-{ordinal}", group.name)))
    }

    /// Returns the label selector that matches only the testnet's objects:
    /// `app.kubernetes.io/name=netsplit-node,netsplit.dev/testnet=...`.
    pub fn selector(&self) -> String {
        format!("{APP_LABEL}={APP},{TESTNET_LABEL}={}", self.testnet)
    }

    pub(super) fn known(&self, node: &str) -> Result<(), BackendError> {
        let known = self.node_names().any(|name| name == node);
        known.then_some(()).ok_or_else(|| BackendError::UnknownNode(node.to_owned()))
    }
}

pub(super) const APP_LABEL: &str = "app.kubernetes.io/name";
pub(super) const APP: &str = "netsplit-node";
pub(super) const MANAGER: &str = "netsplit";

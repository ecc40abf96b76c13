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

/// The node's container.
pub const NODE_CONTAINER: &str = "node";
/// The link agent's container.
pub const AGENT_CONTAINER: &str = "agent";
/// The testnet that an object belongs to.
pub const TESTNET_LABEL: &str = "netsplit.dev/testnet";
pub const GROUP_LABEL: &str = "netsplit.dev/group";
/// The revision of the chain's rules that an object's files or data have, unless it is the first.
pub(super) const RULES_LABEL: &str = "netsplit.dev/rules";
/// The audience of the agents' tokens.
pub const TOKEN_AUDIENCE: &str = "netsplit.dev/tables";
/// Where an agent answers whether its pod's node may start, and is told where the leader is.
pub const AGENT_PORT: u16 = 26605;
/// File name of a node shim, in the agent's image and in the folder that agent and node share.
pub const SHIM_PROGRAM: &str = "netsplit-keeper";
/// The shim's socket, in the same folder.
pub const SHIM_SOCKET: &str = "socket";
/// The folder that agent and node share.
pub(super) const SHIM_FOLDER: &str = "/var/run/netsplit-keeper";
/// The node's admin socket, in the same folder.
const ADMIN_SOCKET: &str = "admin.sock";
/// The longest name of a StatefulSet with which its pods' names and labels are still valid.
pub const MAX_SET_NAME: usize = 52;

/// Everything that rendering needs besides the nodes' files.
#[derive(Debug, Clone, PartialEq)]
pub struct KubernetesConfig {
    pub namespace: String,
    pub testnet: String,
    /// The Testnet object, which owns all rendered objects: they are deleted with it.
    pub owner: OwnerReference,
    pub images: Images,
    /// Resource requests of each agent, such as `10m` of `cpu`. Without any, a busy machine would delay the
    /// agent.
    pub agent_requests: BTreeMap<String, String>,
    pub ports: NodePorts,
    /// For nodes that are launched in an image of their user's; `images.node` is that image.
    pub own_image: Option<OwnImage>,
    /// Where agents get their tables.
    pub tables: TablesAddress,
    /// Whether the Service asks Prometheus to scrape the nodes.
    pub scrape_annotations: bool,
    /// Whether links can be cut, nodes held and clocks set off. Without it pods have no agent, and satisfy
    /// the restricted Pod Security Standard.
    pub faults: bool,
    /// Nodes find their peers, so the files of a group's nodes change together or not at all.
    pub discovery: bool,
    /// The revision of the chain's rules, unless it is the first or the chain has none. The shared files and the
    /// volumes carry it as a label, which a backup keeps.
    pub rules: Option<u32>,
    /// Size of each node's volume, such as `1Gi`; `None`: a node's data is deleted with its pod.
    pub storage: Option<String>,
    /// After this time without a table all faults have expired, and a node may start.
    pub fault_lease: Duration,
    pub groups: Vec<GroupSpec>,
    pub addresses: Addresses,
}

/// Which family of a pod's addresses a testnet uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Addresses {
    /// The family that the testnet requests.
    pub asked: Option<Family>,
    /// The family of a pod's first address.
    pub cluster: Family,
}

impl NodePorts {
    /// Name, protocol and number of each. Kubernetes refuses a port that is listed twice.
    pub(super) fn listed(self) -> Vec<(&'static str, &'static str, u16)> {
        let mut all = vec![
            ("peer-tcp", "TCP", self.peer),
            ("peer-udp", "UDP", self.peer),
            ("api", "TCP", self.api),
            ("http", "TCP", self.http),
        ];
        all.retain(|(name, ..)| *name != "api" || self.api != self.http);
        all
    }
}

impl Addresses {
    pub fn family(self) -> Family {
        self.asked.unwrap_or(self.cluster)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Images {
    /// Contains the node's program, which is its entry point with `faults: off`.
    pub node: String,
    /// Its entry point is `netsplit`; it also contains the node shim.
    pub agent: String,
    /// `Always`, `IfNotPresent` or `Never`.
    pub pull_policy: String,
    /// Secrets of the testnet's namespace with which both are pulled.
    pub pull_secrets: Vec<String>,
}

/// What differs for an image that knows nothing of netsplit.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnImage {
    /// Without one, the image's own.
    pub user: Option<u32>,
    pub metrics_path: Option<String>,
}

/// A node's folder in its container.
pub const NODE_FOLDER: &str = "/netsplit";
/// The subcommand that copies the shim into the folder that follows it, for a pod without an agent.
pub const INSTALL_COMMAND: &str = "__install-shim";

/// The ports that the nodes listen on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NodePorts {
    /// TCP and UDP. During a cut no unknown address reaches it, the operator's included.
    pub peer: u16,
    pub api: u16,
    /// Has the metrics; the built-in node also answers `/ready` there.
    pub http: u16,
}

/// How agents find and authenticate the table server.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TablesAddress {
    /// A DNS name with an address for each operator, and the name in the server's certificate.
    pub service_dns: String,
    pub port: u16,
    /// The certificate authority, as PEM.
    pub ca_pem: String,
}

/// Nodes that differ only in their ordinal.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GroupSpec {
    pub name: String,
    pub count: u32,
    /// Whether the nodes vote: a drain must leave a quorum of these.
    pub validates: bool,
    /// Resource requests and limits of each node.
    pub resources: ResourceRequirements,
    /// The configured pod template; what a node needs overrides it.
    pub pod: PodTemplateSpec,
    /// The storage class of the volumes; `None`: the cluster's default.
    pub storage_class: Option<String>,
    /// In place of the testnet's.
    pub image: Option<String>,
    /// The program that it names itself, in place of the image's entry point.
    pub program: Option<String>,
}

impl KubernetesConfig {
    /// The name of a group's StatefulSet and Secret.
    pub fn set_name(&self, group: &str) -> String {
        format!("{}-{group}", self.testnet)
    }

    /// The image that a group's pods are made with.
    pub(super) fn image_of<'a>(&'a self, group: &'a GroupSpec) -> &'a str {
        group.image.as_ref().unwrap_or(&self.images.node)
    }

    /// The group of a node, also of one that is scaled away.
    pub(super) fn group_of(&self, node: &str) -> Option<&GroupSpec> {
        let (name, _) = node.rsplit_once('-')?;
        self.groups.iter().find(|group| group.name == name)
    }

    /// The name of a node's pod.
    pub fn pod_name(&self, node: &str) -> String {
        format!("{}-{node}", self.testnet)
    }

    /// The host name by which other nodes connect to a node; it stays the same when the pod's address
    /// changes.
    pub fn host(&self, node: &str) -> String {
        format!("{}.{}", self.pod_name(node), self.service_host())
    }

    /// The name of the headless Service, which has the addresses of all nodes.
    pub fn service_host(&self) -> String {
        format!("{}.{}.svc", self.testnet, self.namespace)
    }

    /// The address at which nodes listen: their own is not known before they run. The kubelet probes a pod's
    /// first address, which may be of another family than the testnet's.
    pub fn bind(&self) -> IpAddr {
        let Addresses { asked, cluster } = self.addresses;
        Family::anywhere(asked.into_iter().chain([cluster]))
    }

    /// Where nodes serve `netsplit.admin.v1` for their pods' agents; `None` without agents.
    pub fn admin_socket(&self) -> Option<PathBuf> {
        self.faults.then(|| Path::new(SHIM_FOLDER).join(ADMIN_SOCKET))
    }

    /// The names of all nodes, group after group.
    pub fn node_names(&self) -> impl Iterator<Item = String> {
        self.groups
            .iter()
            .flat_map(|group| (0..group.count).map(move |ordinal| format!("{}-{ordinal}", group.name)))
    }

    /// Selects only the testnet's objects: `app.kubernetes.io/name=netsplit-node,netsplit.dev/testnet=...`.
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

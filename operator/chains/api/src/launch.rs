//! Describes what a node needs before it starts. This module only computes values, and does not use the disk,
//! the clock or the network.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::declaration::ChainFile;

use crate::Ceremony;

/// The address on which a node listens, and the one at which other nodes reach it. The two differ if the
/// address is not known before the node starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeHost {
    /// The address to which the node binds its ports.
    pub bind: IpAddr,
    /// The address or DNS name to which the node's peers connect, without a port.
    pub host: String,
    /// A DNS name that resolves to all nodes of the testnet, if the backend provides one.
    pub all_nodes: Option<String>,
    pub admin: AdminPlace,
    /// The working directory of the node's command.
    pub folder: PathBuf,
}

/// The location of a node's admin socket, if the chain's nodes have one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdminPlace {
    /// The node has no socket, because no client could open it.
    Nowhere,
    /// The socket is in the node's own folder, and only the node's user can open it.
    OwnFolder,
    /// The socket is at this path, and members of the node's Unix group can open it too.
    Shared(PathBuf),
}

impl NodeHost {
    /// Describes a node on this machine, which listens on the same address that its peers connect to.
    pub fn local(address: IpAddr, folder: PathBuf) -> Self {
        Self {
            bind: address,
            host: address.to_string(),
            all_nodes: None,
            admin: AdminPlace::OwnFolder,
            folder,
        }
    }
}

/// Turns a plan into what each node needs to start. Implementations are pure: the same plan and hosts give
/// the same bytes.
pub trait Launch: Send + Sync {
    /// Returns the programs that the chain's commands need when the testnet runs on one machine.
    fn programs(&self, plan: &TestnetPlan) -> Result<Vec<Program>, ArtifactsError>;

    /// Returns the image that the nodes run as pods, or in images on one machine. The error explains to the user
    /// why they cannot run as pods.
    fn pods(&self) -> Result<Pods, String>;

    /// Returns every image that the nodes, their sidecars and the ceremony name, even if some nodes have none.
    fn images(&self, plan: &TestnetPlan) -> Result<BTreeSet<String>, ArtifactsError> {
        let groups = plan.nodes.iter().map(|node| &node.software);
        let of_sidecars = groups.clone().flat_map(|own| &own.sidecars).map(|sidecar| &sidecar.image);
        let all = groups.map(|own| &own.image).chain(of_sidecars).flatten();
        Ok(all.filter(|image| !image.is_empty()).cloned().collect())
    }

    /// Returns the ports on which the node with this index listens.
    fn ports(&self, node: usize) -> Ports;

    /// Returns the files and the command of each node, in the order of the plan. `hosts` has one entry per
    /// node, in the same order.
    fn build(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError>;

    /// Returns whether the templates of all nodes produce more than this many bytes. It needs no more memory
    /// than that, and leaves any other error to [`build`](Self::build).
    fn renders_more_than(&self, _bytes: usize) -> bool {
        false
    }

    /// Returns the chain's setup ceremony, if it has one. These commands generate the files of all nodes
    /// together.
    fn ceremony(&self, _plan: &TestnetPlan, _hosts: &[NodeHost]) -> Result<Option<Ceremony>, ArtifactsError> {
        Ok(None)
    }

    /// Returns the name by which a node's peers know it, or `None` if that is not known before the node runs.
    ///
    /// The identity is derived from the node's key because keys, unlike names and addresses, cannot be
    /// swapped.
    fn identity(&self, plan: &TestnetPlan, node: &PlannedNode) -> Option<String>;

    /// Returns a validator's address as it appears in [`ConsensusState`](crate::ConsensusState), if the chain
    /// reports such addresses.
    fn voter(&self, _plan: &TestnetPlan, _node: &PlannedNode) -> Option<String> {
        None
    }
}

/// Everything that one node is started with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeArtifacts {
    /// The name of the node in the plan.
    pub node: String,
    /// Files to write under the node's own folder before the command starts.
    pub files: Vec<ArtifactFile>,
    /// The program and its arguments. The working directory is the node's folder.
    pub command: Vec<String>,
    /// Environment variables, which override the inherited ones.
    pub environment: Vec<(String, String)>,
    /// The Unix socket of `netsplit.admin.v1`, relative to the node's folder, or `None` if the node does not
    /// serve that API.
    pub admin_socket: Option<PathBuf>,
    pub start: Start,
    /// The sidecars, which start in this order before the node's command.
    pub sidecars: Vec<Sidecar>,
}

/// An additional process that runs with a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sidecar {
    pub name: String,
    pub command: Vec<String>,
    /// The TCP port on which the sidecar listens once it is ready.
    pub port: Option<u16>,
    /// The image of the sidecar's own container. A node that runs the host's programs ignores it.
    pub image: Option<String>,
    /// The commands that initialize a new folder, after the patches.
    pub init: Vec<Vec<String>>,
}

/// The settings that a node group adds to the chain's artifacts for one of its nodes.
#[derive(Debug, Clone)]
pub struct Additions {
    pub program: Option<String>,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub files: Vec<ArtifactFile>,
    pub sidecars: Vec<Sidecar>,
}

impl NodeArtifacts {
    /// Returns the `init` commands, then those of the sidecars, and finally the node's own command.
    pub fn commands(&mut self) -> impl Iterator<Item = &mut Vec<String>> {
        self.commands_with(|_| true)
    }

    fn commands_with(&mut self, is_included: fn(&Sidecar) -> bool) -> impl Iterator<Item = &mut Vec<String>> {
        let (init, own_init): (&mut [_], &mut [_]) = match &mut self.start {
            Start::Direct => (&mut [], &mut []),
            Start::Launched { init, own_init, .. } => (init, own_init),
        };
        let sidecars = self.sidecars.iter_mut().filter(move |sidecar| is_included(sidecar));
        let sidecars = sidecars.flat_map(|sidecar| sidecar.init.iter_mut().chain([&mut sidecar.command]));
        init.iter_mut().chain(sidecars).chain(own_init).chain([&mut self.command])
    }

    /// Applies a group's additions.
    ///
    /// If the group names a different program, it also replaces the chain's program in `init` and in the
    /// sidecars without an image, so that the same version creates and reads the data.
    #[must_use]
    pub fn with(mut self, additions: Additions) -> Self {
        let Additions { program, args, environment, files, sidecars } = additions;
        self.sidecars.extend(sidecars);
        if let Some((usual, program)) = self.command.first().cloned().zip(program) {
            let firsts = self
                .commands_with(|sidecar| sidecar.image.is_none())
                .filter_map(|command| command.first_mut());
            firsts.filter(|first| **first == usual).for_each(|first| first.clone_from(&program));
        }
        self.command.extend(args);
        self.environment.retain(|(name, _)| environment.iter().all(|(other, _)| other != name));
        self.environment.extend(environment);
        self.files.retain(|file| files.iter().all(|other| other.path != file.path));
        self.files.extend(files);
        self
    }
}

/// The way in which a node gets its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The backend writes the files, and may make them read-only. The node writes only below `data`.
    Direct,
    /// A launcher writes the files into a folder that belongs entirely to the node. If the folder is new, the
    /// launcher then runs the `init` commands.
    Launched {
        init: Vec<Vec<String>>,
        /// The patches that the launcher applies after `init`.
        patches: Vec<crate::FilePatch>,
        /// The `init` of an entry of `sidecars` that is the node's own process. It follows that of the sidecars.
        own_init: Vec<Vec<String>>,
        /// The TCP port on which that process listens once it is ready.
        own_port: Option<u16>,
        /// The time that the Chain allows for its start, if a process has a port to wait for.
        start_within: Option<Duration>,
        /// The time that each process gets between SIGTERM and SIGKILL, or `None` for the default.
        grace: Option<Duration>,
        /// Whether a ceremony's result replaces the files. Those that the node deletes then stay deleted.
        has_ceremony: bool,
        /// Whether the node gets [`JoinAdditions`](crate::JoinAdditions) after a `join`.
        accepts_join: bool,
    },
}

/// The image that a chain's pods run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pods {
    /// The node image of the operator's release.
    BuiltIn,
    /// The chains' own images.
    OwnImage {
        /// The image and the user of the Testnet's Chain.
        default: PodImage,
        /// The image and the user of each group that has nodes, by its name.
        groups: std::collections::BTreeMap<String, PodImage>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodImage {
    pub image: String,
    /// A numeric user id, or `None` for the image's user.
    pub user: Option<u32>,
}

/// One file of a node.
#[derive(Clone, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct ArtifactFile {
    /// The file's path, relative to the node's folder.
    pub path: PathBuf,
    /// The file's content. Nodes that have the same file share one buffer.
    pub bytes: Bytes,
    /// The permission bits, such as 0600 for a key and 0644 for an ordinary file.
    pub mode: u32,
}

impl ArtifactFile {
    /// Creates a file that a Chain or a group declares. `text` is its content for one node.
    pub fn given(path: &str, file: &ChainFile, text: String) -> Self {
        let mode = if file.executable { 0o755 } else { 0o644 };
        Self {
            path: path.into(),
            bytes: Bytes::from(text),
            mode: if file.secret { mode & 0o700 } else { mode },
        }
    }
}

// Key files must not end up in a log through a derived Debug.
impl fmt::Debug for ArtifactFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ArtifactFile")
            .field("path", &self.path)
            .field("bytes", &self.bytes.len())
            .field("mode", &format_args!("{:04o}", self.mode))
            .finish()
    }
}

/// The ports of a node, grouped by what faults may do to their traffic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Ports {
    /// The ports for traffic between nodes, which faults act on.
    pub peer: Vec<Port>,
    /// The port to which a [`ChainClient`](crate::ChainClient) connects.
    pub api: u16,
    /// The HTTP port for metrics and health checks.
    pub http: u16,
    /// The path of the metrics on the `http` port, if the node has metrics.
    pub metrics_path: Option<String>,
    /// Whether the nodes are known not to exchange blocks over `api` and `http`, so that faults may spare
    /// those ports.
    pub are_known: bool,
    pub named: Vec<NamedPort>,
    /// The names of the ports that use HTTPS, which may include `api`.
    pub https: Vec<String>,
}

impl Ports {
    /// Returns whether netsplit connects to this port.
    pub fn is_called(&self, port: u16) -> bool {
        [self.api, self.http].contains(&port) || self.named.iter().any(|named| named.number == port)
    }
}

/// A further HTTP port of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NamedPort {
    pub name: String,
    pub number: u16,
    /// The path of the metrics, if the port serves any.
    pub metrics_path: Option<String>,
    /// The name of the process that listens on the port.
    pub process: String,
}

/// A transport port.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Port {
    pub protocol: Protocol,
    pub number: u16,
}

/// A transport protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Protocol {
    Tcp,
    Udp,
}

/// A program that a testnet's commands run, with advice on how to get it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// The first word of the commands that run the program.
    pub name: String,
    /// The program's path, if it is known without a search.
    pub path: Option<PathBuf>,
    /// An environment variable that can give the program's path and so replace the search.
    pub variable: Option<String>,
    /// The advice to show if the program is missing.
    pub remedy: String,
    /// Whether it is safe to run the program with `--version` to check that it starts.
    pub knows_version: bool,
}

impl Program {
    /// Describes a program that the user has named in a document of this `kind`. A relative path starts at
    /// `folder`, which contains the document's file.
    pub fn named(name: &str, folder: Option<&Path>, kind: &str) -> Self {
        let is_path = name.contains('/');
        let word = |one: char| if one.is_ascii_alphanumeric() { one.to_ascii_uppercase() } else { '_' };
        let variable = format!("NETSPLIT_{}", name.chars().map(word).collect::<String>());
        let remedy = if is_path {
            format!("a relative path starts at the folder of the {kind}'s file")
        } else {
            format!("install it, or set {variable} to its path")
        };
        Self {
            name: name.to_owned(),
            path: is_path.then(|| folder.unwrap_or(Path::new("")).join(name)),
            // `NETSPLIT_NODE` is already set for nodes and for `exec`, with a different meaning.
            variable: Some(variable).filter(|variable| !is_path && variable != "NETSPLIT_NODE"),
            remedy,
            knows_version: false,
        }
    }
}

/// Returns whether a program is one of the node's own files, which will exist by the time the node starts.
pub fn is_own_file(plan: &TestnetPlan, node: &PlannedNode, program: &str) -> bool {
    let mut files =
        plan.declaration_of(node).into_iter().map(|chain| &chain.files).chain([&node.software.files]);
    program.contains('/') && files.any(|files| files.contains_key(program.trim_start_matches("./")))
}

/// Checks that there is exactly one host for each node of the plan.
pub fn hosts_fit(plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<(), ArtifactsError> {
    if hosts.len() == plan.nodes.len() {
        return Ok(());
    }
    Err(ArtifactsError::Hosts { testnet: plan.name.clone(), nodes: plan.nodes.len(), hosts: hosts.len() })
}

/// Returns the neighbours of a node, each with its host.
pub fn neighbours<'a>(
    plan: &'a TestnetPlan,
    hosts: &'a [NodeHost],
    node: &PlannedNode,
) -> Result<Vec<(&'a PlannedNode, &'a NodeHost)>, ArtifactsError> {
    let neighbour = |&index: &usize| {
        let unknown =
            || ArtifactsError::UnknownPeer { node: node.name.clone(), peer: index, nodes: plan.nodes.len() };
        plan.nodes.get(index).zip(hosts.get(index)).ok_or_else(unknown)
    };
    node.peers.iter().map(neighbour).collect()
}

/// Formats `host:port`, with brackets around an IPv6 address.
pub fn at_port(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    }
}

/// The reason why the artifacts of a plan could not be built.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArtifactsError {
    #[error("testnet `{testnet}` has {nodes} nodes, but {hosts} hosts were given for them")]
    Hosts { testnet: String, nodes: usize, hosts: usize },
    #[error("unknown chain `{0}`")]
    UnknownChain(String),
    /// An error in a template, an expression or a command.
    #[error("{place}: {problem}")]
    Declared { place: String, problem: String },
    #[error("testnet `{testnet}` has no validator: no node could make a block")]
    NoValidator { testnet: String },
    #[error("node `{node}` lists neighbour number {peer}, but there are only {nodes} nodes")]
    UnknownPeer { node: String, peer: usize, nodes: usize },
    #[error("testnet `{testnet}` would give its nodes an invalid {file}: {problems}")]
    Invalid { testnet: String, file: &'static str, problems: String },
}

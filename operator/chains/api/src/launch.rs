//! What a node needs before it starts, as values: this module touches no disk, clock or network.

use std::fmt;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use bytes::Bytes;
use netsplit_plan::{PlannedNode, TestnetPlan};
use netsplit_spec::declaration::ChainFile;

/// Where a node listens and how others call it. The two differ where an address is not known before its node
/// starts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeHost {
    /// The address its ports are opened at.
    pub bind: IpAddr,
    /// What its peers connect to: an address or a DNS name, without a port.
    pub host: String,
    /// A DNS name of all nodes of the testnet, where the backend has one.
    pub all_nodes: Option<String>,
    pub admin: AdminPlace,
    /// Where its command runs.
    pub folder: PathBuf,
}

/// Where a node's admin socket is, if its chain's nodes have one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AdminPlace {
    /// No socket: no client could open it.
    Nowhere,
    /// In the node's own folder, for its user only.
    OwnFolder,
    /// At this path, for the node's group, too.
    Shared(PathBuf),
}

impl NodeHost {
    /// A node of this machine, that listens at the address by which it is known.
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

/// Turns a plan into what each node needs. Pure: the same plan and hosts give the same bytes.
pub trait Launch: Send + Sync {
    /// What its commands run on one machine.
    fn programs(&self, plan: &TestnetPlan) -> Result<Vec<Program>, ArtifactsError>;

    /// What its nodes run as pods, or why they cannot, as a sentence.
    fn pods(&self) -> Result<Pods, String>;

    /// The ports that its nodes listen on.
    fn ports(&self) -> Ports;

    /// Files and command of each node, in the plan's order. `hosts` holds one entry a node, in the same
    /// order.
    fn build(&self, plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<Vec<NodeArtifacts>, ArtifactsError>;

    /// Commands that make the nodes' files together, if it has any.
    fn ceremony(&self, _plan: &TestnetPlan, _hosts: &[NodeHost]) -> Result<Option<Ceremony>, ArtifactsError> {
        Ok(None)
    }

    /// The name by which a node's peers know it, derived from its key: unlike names and addresses, keys
    /// cannot be swapped. `None` if it is not known before the node runs.
    fn identity(&self, plan: &TestnetPlan, node: &PlannedNode) -> Option<String>;

    /// A validator's address in [`ConsensusState`](crate::ConsensusState), if its chain reports that.
    fn voter(&self, _plan: &TestnetPlan, _node: &PlannedNode) -> Option<String> {
        None
    }
}

/// Everything that one node is started with.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeArtifacts {
    /// Name of the node in the plan.
    pub node: String,
    /// Files to write under the node's own folder before the command starts.
    pub files: Vec<ArtifactFile>,
    /// Program and arguments, to be run with the node's folder as working directory.
    pub command: Vec<String>,
    /// Variables that override the inherited ones.
    pub environment: Vec<(String, String)>,
    /// The Unix socket of `netsplit.admin.v1`, relative to the node's folder; none if it does not serve that.
    pub admin_socket: Option<PathBuf>,
    pub start: Start,
    /// They start in this order, before the command.
    pub sidecars: Vec<Sidecar>,
}

/// A further process of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Sidecar {
    pub name: String,
    pub command: Vec<String>,
    /// The TCP port on which it listens once it is ready.
    pub port: Option<u16>,
}

/// What a group adds to one of its nodes.
#[derive(Debug, Clone)]
pub struct Additions {
    pub program: Option<String>,
    pub args: Vec<String>,
    pub environment: Vec<(String, String)>,
    pub files: Vec<ArtifactFile>,
    pub sidecars: Vec<Sidecar>,
}

impl NodeArtifacts {
    /// All commands, the node's own as the last.
    pub fn commands(&mut self) -> impl Iterator<Item = &mut Vec<String>> {
        let init = match &mut self.start {
            Start::Direct => &mut [],
            Start::Launched { init, .. } => init.as_mut_slice(),
        };
        let sidecars = self.sidecars.iter_mut().map(|sidecar| &mut sidecar.command);
        init.iter_mut().chain(sidecars).chain([&mut self.command])
    }

    /// Another program also replaces the chain's in `init` and in sidecars: one version makes and reads the data.
    #[must_use]
    pub fn with(mut self, additions: Additions) -> Self {
        let Additions { program, args, environment, files, sidecars } = additions;
        self.sidecars.extend(sidecars);
        if let Some((usual, program)) = self.command.first().cloned().zip(program) {
            let firsts = self.commands().filter_map(|command| command.first_mut());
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

/// How a node comes to its files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Start {
    /// The backend lays them out, and may make them read-only. The node writes below `data`.
    Direct,
    /// A launcher writes them into a folder that is all the node's own, and runs these commands if that is new.
    Launched {
        init: Vec<Vec<String>>,
        /// The time that each process has from SIGTERM to SIGKILL, unless that is the default.
        grace: Option<Duration>,
    },
}

/// What a chain's pods run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pods {
    /// The node image of the operator's release.
    BuiltIn,
    /// `user` is a number; without it, the image's own.
    OwnImage { image: String, user: Option<u32> },
}

/// Commands over all nodes' folders, once for a testnet. What they leave in a folder replaces the node's files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ceremony {
    /// By node, relative to the ceremony's folder.
    pub folders: Vec<PathBuf>,
    pub steps: Vec<CeremonyStep>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CeremonyStep {
    /// Where it runs, relative to the ceremony's folder.
    pub folder: PathBuf,
    pub command: Vec<String>,
    pub environment: Vec<(String, String)>,
}

/// One file of a node.
#[derive(Clone, PartialEq, Eq)]
pub struct ArtifactFile {
    /// Relative to the node's folder.
    pub path: PathBuf,
    /// Shared between nodes where it is the same file.
    pub bytes: Bytes,
    /// Permission bits: 0600 for keys, 0644 for the rest.
    pub mode: u32,
}

impl ArtifactFile {
    /// A file of a chain or a group, with the text that it has for one node.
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

/// The ports of a node, by what may be done to their traffic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ports {
    /// Traffic between nodes: what faults act on.
    pub peer: Vec<Port>,
    /// The port that [`ChainClient`](crate::ChainClient) speaks to.
    pub api: u16,
    /// HTTP with metrics and health.
    pub http: u16,
    /// The path of its metrics there, if it has any.
    pub metrics_path: Option<String>,
    /// The nodes are known to exchange no blocks over `api` and `http`, so faults may spare those.
    pub are_known: bool,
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

/// A program that commands run, and how a user gets it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Program {
    /// The first word of those commands.
    pub name: String,
    /// Where it is, instead of a search.
    pub path: Option<PathBuf>,
    /// The variable with its path, instead of a search.
    pub variable: Option<String>,
    /// What to do when it is missing.
    pub remedy: String,
    /// It may be tried with `--version`.
    pub knows_version: bool,
}

impl Program {
    /// One that a user names. A relative path begins at `folder`, which is that of the file of this `kind`.
    pub fn named(name: &str, folder: Option<&Path>, kind: &str) -> Self {
        let is_path = name.contains('/');
        let word = |one: char| if one.is_ascii_alphanumeric() { one.to_ascii_uppercase() } else { '_' };
        let variable = format!("NETSPLIT_{}", name.chars().map(word).collect::<String>());
        let remedy = if is_path {
            format!("a relative path begins at the folder of the {kind}'s file")
        } else {
            format!("install it, or set {variable} to its path")
        };
        Self {
            name: name.to_owned(),
            path: is_path.then(|| folder.unwrap_or(Path::new("")).join(name)),
            // Nodes and `exec` have NETSPLIT_NODE, for another purpose.
            variable: Some(variable).filter(|variable| !is_path && variable != "NETSPLIT_NODE"),
            remedy,
            knows_version: false,
        }
    }
}

/// Whether a program is one of the node's own files, which is there when the node starts.
pub fn is_own_file(plan: &TestnetPlan, node: &PlannedNode, program: &str) -> bool {
    let mut files = plan.declaration.iter().map(|chain| &chain.files).chain([&node.software.files]);
    program.contains('/') && files.any(|files| files.contains_key(program.trim_start_matches("./")))
}

/// Whether there is one host for each node of the plan.
pub fn hosts_fit(plan: &TestnetPlan, hosts: &[NodeHost]) -> Result<(), ArtifactsError> {
    if hosts.len() == plan.nodes.len() {
        return Ok(());
    }
    Err(ArtifactsError::Hosts { testnet: plan.name.clone(), nodes: plan.nodes.len(), hosts: hosts.len() })
}

/// The neighbours of a node, and where they are.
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

/// `host:port`, with the brackets that an IPv6 address needs.
pub fn at_port(host: &str, port: u16) -> String {
    match host.parse::<IpAddr>() {
        Ok(address) => SocketAddr::new(address, port).to_string(),
        Err(_) => format!("{host}:{port}"),
    }
}

/// Why a plan has no artifacts.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ArtifactsError {
    #[error("testnet `{testnet}` has {nodes} nodes, but {hosts} hosts were given for them")]
    Hosts { testnet: String, nodes: usize, hosts: usize },
    #[error("the chain `{0}` is not known here")]
    UnknownChain(String),
    /// A mistake in a template, an expression or a command.
    #[error("{place}: {problem}")]
    Declared { place: String, problem: String },
    #[error("testnet `{testnet}` has no validator: no node could make a block")]
    NoValidator { testnet: String },
    #[error("node `{node}` lists neighbour number {peer}, but there are only {nodes} nodes")]
    UnknownPeer { node: String, peer: usize, nodes: usize },
    #[error("testnet `{testnet}` would give its nodes an invalid {file}: {problems}")]
    Invalid { testnet: String, file: &'static str, problems: String },
}

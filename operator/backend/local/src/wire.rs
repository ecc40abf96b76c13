//! The messages between supervisor and sandbox. Both are the same program, so the protocol has no versions.

use std::{net::IpAddr, path::PathBuf, time::Duration};

use netsplit_backend::{
    Check, ExecExit, Interposition, NodeSignal, NodeStatus, NodeSuspension, Refusal, Upgrade,
};
use netsplit_links::{Cut, CutEvidence, Family, PeerPorts, emulator::LinksEvidence, shape::LinkUpdate};
use serde::{Deserialize, Serialize};

use super::{
    containers::{
        Container, Containers,
        setup::{Ended, SetupCommand},
        trial::Trial,
    },
    network::Network,
    preflight::Demand,
};

/// The sandbox's first message.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Hello {
    Ready {
        rootless: bool,
    },
    /// The machine cannot run a testnet; nothing was started.
    Refused(Refusal),
}

/// The supervisor's first message, once the sandbox is ready.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Opening {
    Testnet {
        family: Family,
        ports: PeerPorts,
    },
    /// A request only to check whether such a testnet can run. The sandbox answers with a
    /// `Result<(), Refusal>` and exits.
    Trial(Demand),
    /// A request only to check a container. The sandbox answers with the result of [`Trial::run`] and exits.
    ContainerTrial(Box<Trial>),
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct NodeSpec {
    pub(super) name: String,
    /// The number that determines the node's address and its veth.
    pub(super) place: usize,
    pub(super) address: IpAddr,
    /// Whether the node's files differ from those that it was last started with.
    pub(super) is_changed: bool,
    pub(super) directory: PathBuf,
    pub(super) log: PathBuf,
    /// The folder for the writable layers of the node's containers.
    pub(super) layers: PathBuf,
    pub(super) is_launched: bool,
    pub(super) startup: Startup,
}

/// The command and environment with which a node's process is started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Startup {
    /// The command that the launcher runs, or `None` if the node has a launch file.
    pub(super) command: Option<Vec<String>>,
    pub(super) environment: Vec<(String, String)>,
    /// The node's own program, without the upgrade.
    pub(super) program: String,
    pub(super) upgrade: Upgrade,
    /// The containers of the node's processes, after all upgrades.
    pub(super) containers: Containers,
    /// How long the launcher may take to shut the node down.
    pub(super) shutdown_limit: Duration,
    pub(super) interposed: Option<Interposition>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum ToSandbox {
    Call {
        id: u64,
        request: Request,
    },
    /// The caller has cancelled the call.
    Cancel {
        id: u64,
    },
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Starts the nodes. It may be sent again with other nodes: see
    /// [`Backend::start`](netsplit_backend::Backend::start).
    Start {
        network: Network,
        /// Whether the supervisor has connected the hub to the host's network.
        uplink: bool,
        nodes: Vec<NodeSpec>,
    },
    Nodes,
    /// Connects to a node's port. The connected socket is attached to the answer.
    Connect {
        address: IpAddr,
        port: u16,
    },
    SetCuts {
        cuts: Vec<Cut>,
    },
    SetLinks {
        update: LinkUpdate,
    },
    SetNodes {
        suspensions: Vec<NodeSuspension>,
        lease: Duration,
    },
    Renew,
    Evidence,
    Links,
    /// Runs a command in a node's network. Standard input, output and error are attached to the request.
    Exec {
        node: String,
        argv: Vec<String>,
        tty: bool,
    },
    /// Starts the parent of a script inside a node. The socket that it serves is attached to the request.
    Subreaper {
        node: String,
    },
    Signal {
        node: String,
        signal: NodeSignal,
    },
    Restart {
        node: String,
    },
    /// Sets what whole nodes run from their next start on. A node in an image has its container with it.
    Upgrade {
        nodes: Vec<(String, Option<Container>)>,
        to: Upgrade,
    },
    /// Fails if a process would lose data by moving to this container.
    CheckReplacement {
        node: String,
        process: String,
        container: Box<Container>,
    },
    /// Replaces the container of a sidecar at once, because the launcher restarts that process by itself.
    ReplaceContainer {
        node: String,
        sidecar: String,
        container: Box<Container>,
    },
    /// Runs a command of the ceremony. Its container gets a layer below `layers`, and lasts until the nodes start.
    Setup {
        command: Box<SetupCommand>,
        layers: PathBuf,
    },
    Stop {
        /// The time limit for the whole shutdown, even if the grace periods of the processes add up to more.
        limit: Option<Duration>,
    },
    Doctor {
        /// A folder for the files of trials.
        scratch: PathBuf,
    },
    /// Asks for the link agent's process id, for tests and benchmarks.
    AgentPid,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct FromSandbox {
    pub(super) id: u64,
    pub(super) result: Result<Response, Failure>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Response {
    Done,
    Connected,
    Nodes(Vec<NodeStatus>),
    Evidence(Vec<CutEvidence>),
    Links(LinksEvidence),
    Exited(ExecExit),
    SetupEnded(Ended),
    Checks(Vec<Check>),
    Pid(Option<u32>),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Failure {
    UnknownNode(String),
    Invalid(String),
    /// A connection failed with this operating system error number.
    Connect(i32),
    Failed(String),
}

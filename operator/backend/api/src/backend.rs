//! The [`Backend`] trait and its types.

mod artifacts;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt, io,
    net::IpAddr,
    os::fd::OwnedFd,
    path::PathBuf,
    sync::Arc,
    time::Duration,
};

use async_trait::async_trait;
use netsplit_interposer::points::Orders;
pub use netsplit_links::{
    CutState, ProbeTotals, Proof,
    shape::{Counters, FASTEST_MEASURED, LinkState, Share},
};
use netsplit_shim_protocol::{ProcessFault, cpu_wait::CpuWait};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};

pub use self::artifacts::{LAUNCH_FILE, NodeArtifacts, NodeFile};
use crate::{
    checks::{LogAsks, LogSink, ScriptExit, ScriptRequest, ScriptSink},
    desired::{Desired, Ends, Observed},
    refusal::Refusal,
    software::{Runs, Upgrade},
};

/// A bidirectional byte stream to a node's port.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + ?Sized> Connection for T {}

/// A TCP connection made inside the testnet's network.
pub type NodeStream = Box<dyn Connection>;

/// A node's address and directory. They are known before the node starts, because configuration files refer
/// to them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePlace {
    pub name: String,
    pub address: IpAddr,
    /// The node's working directory. Relative paths in its files and its command are resolved against it.
    pub directory: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeState {
    /// The node's process does not exist yet.
    Starting,
    Running,
    /// The process has exited, by itself or because of `stop`. Exactly one field is set.
    Exited {
        code: Option<i32>,
        signal: Option<i32>,
    },
    /// The program could not be started.
    Failed {
        reason: String,
    },
}

impl NodeState {
    /// Checks whether the process crashed, as shown by a signal such as SIGABRT or SIGSEGV.
    pub fn is_crash(&self) -> bool {
        matches!(*self, Self::Exited { code, signal } if netsplit_shim_protocol::is_crash(code, signal))
    }
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Starting => f.write_str("starting"),
            Self::Running => f.write_str("running"),
            Self::Exited { code: Some(code), .. } => write!(f, "exited ({code})"),
            Self::Exited { signal: Some(signal), .. } => write!(f, "killed ({signal})"),
            Self::Exited { .. } => f.write_str("exited"),
            Self::Failed { reason } => write!(f, "failed: {reason}"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    pub name: String,
    pub state: NodeState,
    /// The id of the node's latest process, even if that process has exited.
    pub pid: Option<u32>,
    pub address: IpAddr,
    /// The number of requested restarts. A node never restarts by itself.
    pub restarts: u32,
    /// Whether the kernel reports the node's process as stopped, by a fault or by another program.
    pub paused: bool,
    /// The fault with which [`Backend::apply`] has suspended the node, if any.
    pub suspension: Option<ProcessFault>,
    #[serde(default)]
    pub runs: Runs,
}

/// A request to suspend one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeSuspension {
    pub node: String,
    pub fault: ProcessFault,
}

impl NodeSuspension {
    /// Returns the strongest fault of each node, since several faults may suspend the same node.
    pub fn strongest(suspensions: Vec<Self>) -> BTreeMap<String, ProcessFault> {
        ProcessFault::strongest(suspensions.into_iter().map(|Self { node, fault }| (node, fault)))
    }
}

/// A node's answer on its admin socket.
pub use netsplit_proto::admin::Clock as NodeReport;
/// The settings that faults apply to a node, such as the offset of its clock. An admin socket receives them
/// unread, and `settings/listeners.rs` translates them for seccomp listeners. `lease_ms` is 0 until the request
/// is sent to the node.
pub use netsplit_proto::admin::NodeFaults as Setting;

/// The desired settings, by node name. Nodes with default settings are left out.
pub type Settings = BTreeMap<String, Setting>;

/// The reported settings, by node name.
pub type SettingsSeen = BTreeMap<String, SettingSeen>;

/// The settings that a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettingSeen {
    /// The node's answer, without the remaining time of its lease.
    pub node: NodeReport,
    /// Whether the node lost the setting that was sent to it, because the lease was not renewed or another
    /// program changed it. The setting is not sent again until the desired setting changes. The loss is
    /// reported until the node has returned to the default setting and then receives a new one.
    pub strayed: bool,
}

impl SettingSeen {
    pub fn new(node: NodeReport, strayed: bool) -> Self {
        let setting = Some(Setting { lease_ms: 0, ..node.setting.unwrap_or_default() });
        Self { node: NodeReport { lease_left_ms: 0, setting, ..node }, strayed }
    }

    pub fn setting(&self) -> Setting {
        self.node.setting.unwrap_or_default()
    }

    /// Checks whether the node has this setting now. An earlier loss is ignored, because it is reported
    /// separately and must not block a heal.
    pub fn shows(&self, setting: Setting) -> bool {
        self.setting() == setting
    }
}

/// Every directed link from a node in `from` to a node in `to`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSet {
    pub from: Vec<String>,
    pub to: Vec<String>,
}

/// A fault that cuts directed links. It ends when its lease is not renewed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct CutRequest {
    pub id: String,
    pub link_sets: Vec<LinkSet>,
    pub lease: Duration,
}

/// The evidence of one cut, by node name; see [`netsplit_links::CutEvidence`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct CutEvidence {
    pub id: String,
    pub state: CutState,
    pub drops: u64,
    pub lease_left_ms: u64,
    pub probes: ProbeTotals,
    pub proof: Proof,
    pub problems: Vec<String>,
}

/// One directed link and its desired quality.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkRequest {
    pub from: String,
    pub to: String,
    /// The link's number in its testnet. Together with the seed, it determines the link's random decisions.
    pub number: u32,
    pub state: LinkState,
}

/// The whole desired state of shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinksRequest {
    pub seed: u64,
    /// The quality of the links without faults. It is part of every request, and is shared to make that
    /// cheap.
    pub base: Arc<[LinkRequest]>,
    /// The links that faults change. They replace the same links in `base` until the lease expires.
    pub faulted: Vec<LinkRequest>,
    pub lease: Duration,
}

impl LinksRequest {
    pub fn is_empty(&self) -> bool {
        self.base.is_empty() && self.faulted.is_empty()
    }
}

/// Measurements of one shaped link by timed probes, since its state last changed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkEvidence {
    pub from: String,
    pub to: String,
    pub sent: u64,
    pub received: u64,
    /// The number of received probes that were duplicated.
    #[serde(default)]
    pub duplicated: u64,
    /// The number of received probes that overtook others, because they skipped the link's latency.
    #[serde(default)]
    pub reordered: u64,
    /// The one-way latency without jitter, in microseconds. It is `None` until a probe has arrived.
    pub latency_us: Option<i64>,
    /// The number of probes from which `latency_us` was computed.
    pub samples: usize,
    /// The median absolute deviation of those probes, in microseconds, which is half of the link's jitter. It
    /// is `None` if there are too few probes.
    #[serde(default)]
    pub spread_us: Option<i64>,
    /// The measured rate in bits per second. It is `None` if it cannot be measured or there are too few
    /// probes.
    #[serde(default)]
    pub rate: Option<u64>,
    /// The part of `latency_us` that is due to the agent releasing packets late because the machine was busy.
    #[serde(default)]
    pub late_us: i64,
    /// The counters of the nodes' own packets.
    pub counters: Counters,
}

/// The measurements of all shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinksEvidence {
    pub links: Vec<LinkEvidence>,
    /// Errors of the emulation itself, as sentences.
    pub faults: Vec<String>,
    /// Whether the faults' lease expired before it was renewed, so that the links are back at their base
    /// quality.
    pub lease_ended: bool,
}

/// A signal to a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeSignal {
    /// SIGTERM, which requests a graceful shutdown.
    Terminate,
    /// SIGKILL, which simulates a crash.
    Kill,
    /// SIGSTOP, which simulates a hang.
    Pause,
    /// SIGCONT, which resumes a paused process.
    Resume,
}

/// The three standard streams of a command that runs in a node's network.
#[derive(Debug)]
pub struct ExecStdio {
    pub stdin: OwnedFd,
    pub stdout: OwnedFd,
    pub stderr: OwnedFd,
    /// Whether the streams are a terminal, which then controls the command's session.
    pub tty: bool,
}

/// The exit status of a command. Exactly one field is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecExit {
    pub code: Option<i32>,
    pub signal: Option<i32>,
}

/// A place that runs a testnet and applies its faults.
///
/// All methods may be called concurrently from any task. `stop` shuts everything down. Dropping the backend
/// does the same, but without the grace period.
#[async_trait]
pub trait Backend: Send + Sync + fmt::Debug {
    /// Returns where nodes with these names will run. The same names always get the same places.
    fn places(&self, nodes: &[String]) -> Result<Vec<NodePlace>, BackendError>;

    /// Builds the network, writes the files and starts every node. Faults that were applied earlier affect
    /// the nodes from their first packet on.
    ///
    /// A later call shuts down the nodes that are left out, and restarts those whose files have changed.
    async fn start(&self, nodes: Vec<NodeArtifacts>) -> Result<(), BackendError>;

    async fn nodes(&self) -> Result<Vec<NodeStatus>, BackendError>;

    /// Returns the resident memory of each running node in bytes, by name. Returns `None` if this backend
    /// cannot see the nodes' processes.
    async fn memory(&self, _nodes: &[NodeStatus]) -> Option<BTreeMap<String, u64>> {
        None
    }

    /// Returns running totals of how long each node has waited for a processor, by name. Only the difference
    /// between two calls is meaningful. If a node cannot be measured, its totals are absent or do not grow.
    async fn cpu_waits(&self) -> Result<BTreeMap<String, CpuWait>, BackendError> {
        Ok(BTreeMap::new())
    }

    /// Opens a TCP connection to a node's port. Cuts do not affect it.
    async fn connect(&self, node: &str, port: u16) -> Result<NodeStream, BackendError>;

    /// Applies the whole desired state, and heals the faults that it leaves out.
    ///
    /// Returns once each new fault is in force, but does not wait for graceful shutdowns. A fault that does
    /// not take effect in time is undone. Each fault ends when its lease is not renewed.
    async fn apply(&self, desired: Desired) -> Result<(), BackendError>;

    /// Renews the leases of all faults in force. The error names those that had expired.
    async fn renew(&self) -> Result<(), BackendError>;

    /// Limits all leases to these end times, so that faults end on time even while this process is not
    /// running. If an end time moves later, that takes effect with the next change. A backend may ignore this
    /// call if its testnet ends with this process.
    fn end_at(&self, _ends: Ends) -> Result<(), BackendError> {
        Ok(())
    }

    /// Returns the observed state of all faults except shaped links.
    async fn observe(&self) -> Observed;

    /// Works like [`Self::observe`], but may leave the nodes and settings empty. It is meant for times when
    /// no fault targets a node.
    async fn observe_cuts(&self) -> Observed {
        self.observe().await
    }

    /// Measures the shaped links. This is separate from [`Self::observe`] because it is slow with very many
    /// links.
    async fn links(&self) -> Result<LinksEvidence, BackendError>;

    /// Runs a command in a node's network until it exits. Dropping the future kills the command.
    async fn exec(&self, node: &str, argv: Vec<String>, stdio: ExecStdio) -> Result<ExecExit, BackendError>;

    /// Passes everything that a node logs from now on to `sink`, across restarts, until `asks` is closed.
    async fn follow_log(&self, node: &str, asks: LogAsks, sink: &dyn LogSink) -> Result<(), BackendError>;

    /// Runs a user's script where no fault affects it. None of the script's processes outlives this call,
    /// even if the future is dropped. Fails if the script did not start, or if its exit status is unknown.
    async fn run_script(
        &self,
        script: &ScriptRequest,
        sink: &dyn ScriptSink,
    ) -> Result<ScriptExit, BackendError>;

    /// Works like [`Self::run_script`] inside a node, with the node's folder, network, user and environment.
    /// The script starts at most once, and is killed when it has run for `within`.
    async fn run_script_in(
        &self,
        _node: &str,
        _script: &crate::Script,
        _within: Duration,
        _output: &crate::ScriptTail,
    ) -> Result<ScriptExit, BackendError> {
        Err(BackendError::Refused("this backend cannot run a script inside a node".to_owned()))
    }

    async fn signal(&self, node: &str, signal: NodeSignal) -> Result<(), BackendError>;

    /// Shuts a node down if it is running (SIGTERM, then SIGKILL at the deadline), and starts it again with
    /// its data. Fails if the node is suspended.
    async fn restart(&self, node: &str) -> Result<(), BackendError>;

    /// Makes these nodes run other software from their next start on. The upgrade survives a stop of the
    /// testnet, and lasts until the nodes are configured with another program or image. The caller keeps the
    /// nodes down during the call. Their data is not touched.
    async fn upgrade(&self, _nodes: &[String], _to: &Upgrade) -> Result<(), BackendError> {
        Err(BackendError::Refused("these nodes cannot be upgraded".to_owned()))
    }

    /// Returns the nodes that an upgrade keeps from running what they are configured with.
    fn upgraded_nodes(&self) -> BTreeSet<String> {
        BTreeSet::new()
    }

    /// Offers a node [additions](netsplit_shim_protocol::join) for its next start without data. The caller keeps the node
    /// down during the call.
    async fn offer_join(&self, _node: &str, _additions: Vec<u8>) -> Result<(), BackendError> {
        Err(BackendError::Refused("these nodes get no additions for a `join`".to_owned()))
    }

    /// Replaces the [crash points](crate::interposer::points) of these nodes, with a lease that starts now. This does not
    /// wait, because the listeners' evidence shows which points they have.
    fn set_crash_points(
        &self,
        _orders: &BTreeMap<String, Orders>,
        _lease: Duration,
    ) -> Result<(), BackendError> {
        Err(BackendError::Refused("these nodes can have no crash points".to_owned()))
    }

    /// Shuts down all nodes (SIGTERM, then SIGKILL at the deadline), the network and the backend itself.
    async fn stop(&self) -> Result<(), BackendError>;
}

/// Why a request to the backend failed.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    #[error("no node is called {0:?}")]
    UnknownNode(String),
    /// The request is invalid, and the message says why.
    #[error("{0}")]
    Invalid(String),
    /// This machine is missing something that every testnet needs.
    #[error("{0}")]
    Machine(Refusal),
    /// The cluster refuses the request, and the message says what to enable.
    #[error("{0}")]
    Refused(String),
    #[error("cannot connect to port {port} of {node}")]
    Connect {
        node: String,
        port: u16,
        #[source]
        source: io::Error,
    },
    /// The process that handled the request reported this error.
    #[error("{0}")]
    Failed(String),
    /// The testnet is gone, or this process no longer controls it.
    #[error("the testnet is gone: {0}")]
    Gone(String),
    #[error("cannot {what}")]
    Io {
        what: String,
        #[source]
        source: io::Error,
    },
}

//! The [`Backend`] trait and its types.

mod artifacts;

use std::{
    collections::BTreeMap, fmt, io, net::IpAddr, os::fd::OwnedFd, path::PathBuf, sync::Arc, time::Duration,
};

use async_trait::async_trait;
pub use netsplit_links::{
    CutState, ProbeTotals, Proof,
    shape::{Counters, FASTEST_MEASURED, LinkState, Share},
};
use netsplit_node_shim::{ProcessFault, cpu_wait::CpuWait};
use serde::{Deserialize, Serialize};
use tokio::io::{AsyncRead, AsyncWrite};

pub use self::artifacts::{LAUNCH_FILE, NodeArtifacts, NodeFile};
use crate::{
    checks::{LogAsks, LogSink, ScriptExit, ScriptRequest, ScriptSink},
    desired::{Desired, Ends, Observed},
    refusal::Refusal,
    software::{Runs, Upgrade},
};

/// A byte stream in both directions to a node's port.
pub trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin + ?Sized> Connection for T {}

/// A TCP connection made inside the testnet's network.
pub type NodeStream = Box<dyn Connection>;

/// A node's address and directory: known before it starts, because configuration files name them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodePlace {
    pub name: String,
    pub address: IpAddr,
    /// The node's working directory. Relative paths of its files and command start here.
    pub directory: PathBuf,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeState {
    /// Its process does not exist yet.
    Starting,
    Running,
    /// Ended by itself or by `stop`; one field is set.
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
    /// Whether its process has aborted, or has done what the processor refuses.
    pub fn is_crash(&self) -> bool {
        matches!(*self, Self::Exited { code, signal } if netsplit_node_shim::is_crash(code, signal))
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
    /// The last process, also after it has ended.
    pub pid: Option<u32>,
    pub address: IpAddr,
    /// Requested restarts; no node restarts by itself.
    pub restarts: u32,
    /// Whether the kernel reports its process as stopped, by a fault or by another program.
    pub paused: bool,
    /// The state in which [`Backend::apply`] holds it.
    #[serde(rename = "held", default, with = "crate::serde_fault::option")]
    pub suspension: Option<ProcessFault>,
    #[serde(default)]
    pub runs: Runs,
}

/// A request to hold one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeSuspension {
    pub node: String,
    #[serde(rename = "hold", with = "crate::serde_fault::ProcessFaultDef")]
    pub fault: ProcessFault,
}

impl NodeSuspension {
    /// The strongest hold of each node, when several faults hold it.
    pub fn strongest(suspensions: Vec<Self>) -> BTreeMap<String, ProcessFault> {
        ProcessFault::strongest(suspensions.into_iter().map(|Self { node, fault }| (node, fault)))
    }
}

/// A node's answer on its admin socket.
pub use netsplit_proto::admin::Clock as NodeReport;
/// The settings that faults make in a node over its admin socket, such as the offset of its clock. Backends
/// do not read the fields, so a new field needs no change here. `lease_ms` is 0 until the node is called.
pub use netsplit_proto::admin::SetClockRequest as Setting;

/// By node name. Nodes with default settings are left out.
pub type Settings = BTreeMap<String, Setting>;

/// By node name.
pub type SettingsSeen = BTreeMap<String, SettingSeen>;

/// The settings that a node reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SettingSeen {
    /// The node's answer, without the time that its lease has left. The setting is filled in for nodes of older releases.
    pub node: NodeReport,
    /// The node lost the given setting: the lease was not renewed, or another program changed it. It is not
    /// set again until the desired setting changes, and stays reported until a new setting follows the default one.
    pub strayed: bool,
}

impl SettingSeen {
    pub fn new(node: NodeReport, strayed: bool) -> Self {
        let offset_ms = node.offset_ms;
        let setting = node.setting.unwrap_or(Setting { offset_ms, ..Setting::default() });
        let setting = Some(Setting { lease_ms: 0, ..setting });
        Self { node: NodeReport { lease_left_ms: 0, setting, ..node }, strayed }
    }

    pub fn setting(&self) -> Setting {
        self.node.setting.unwrap_or_default()
    }

    /// Whether the node has this setting now. An earlier loss is reported by itself, and must not block a heal.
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

/// One fault of directed cuts, which ends when its lease is not renewed.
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
    /// The link's number in its testnet. With the seed it determines the random decisions.
    pub number: u32,
    pub state: LinkState,
}

/// The whole desired state of shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinksRequest {
    pub seed: u64,
    /// The quality without faults. It is part of every request, and shared to make that cheap.
    pub base: Arc<[LinkRequest]>,
    /// Replaces the same links of `base` until the lease ends.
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
    /// Received probes that were duplicated.
    #[serde(default)]
    pub duplicated: u64,
    /// Received probes that overtook others, since they did not wait for the latency.
    #[serde(default)]
    pub reordered: u64,
    /// One way, without jitter, in microseconds; absent until a probe arrived.
    pub latency_us: Option<i64>,
    /// The number of probes in `latency_us`.
    pub samples: usize,
    /// The median deviation of these probes from their median, in microseconds: half of the link's jitter.
    /// Absent with too few probes.
    #[serde(default)]
    pub spread_us: Option<i64>,
    /// The measured rate in bits a second; absent if it cannot be measured, or with too few probes.
    #[serde(default)]
    pub rate: Option<u64>,
    /// The part of `latency_us` by which the agent released packets late, since the machine was busy.
    #[serde(default)]
    pub late_us: i64,
    /// Counts of the nodes' packets.
    pub counters: Counters,
}

/// The measurements of all shaped links.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinksEvidence {
    pub links: Vec<LinkEvidence>,
    /// Errors of the emulation itself, as sentences.
    pub faults: Vec<String>,
    /// Whether the faults' lease ended before it was renewed, so that the links are back at their base.
    pub lease_ended: bool,
}

/// A signal to a node's process.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeSignal {
    /// SIGTERM: an orderly end.
    Terminate,
    /// SIGKILL: a crash.
    Kill,
    /// SIGSTOP: a hang.
    Pause,
    /// SIGCONT.
    Resume,
}

/// The three streams of a command run beside a node.
#[derive(Debug)]
pub struct ExecStdio {
    pub stdin: OwnedFd,
    pub stdout: OwnedFd,
    pub stderr: OwnedFd,
    /// Whether the streams are a terminal, which then controls the command's session.
    pub tty: bool,
}

/// How a command ended; one field is set.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExecExit {
    pub code: Option<i32>,
    pub signal: Option<i32>,
}

/// A place that runs a testnet and applies its faults.
///
/// All methods may be called at the same time from any task. `stop` ends everything; dropping the value does
/// the same without the grace period.
#[async_trait]
pub trait Backend: Send + Sync + fmt::Debug {
    /// Where nodes with these names will run. The same names always get the same places.
    fn places(&self, nodes: &[String]) -> Result<Vec<NodePlace>, BackendError>;

    /// Builds the network, writes the files and starts every node. Once per backend. Faults that were applied
    /// before affect the nodes' first packet.
    /// Called again, it ends the nodes that are left out, and restarts those whose files have changed.
    async fn start(&self, nodes: Vec<NodeArtifacts>) -> Result<(), BackendError>;

    async fn nodes(&self) -> Result<Vec<NodeStatus>, BackendError>;

    /// The resident bytes of those nodes that run, by name; `None` if this backend does not see their processes.
    async fn memory(&self, _nodes: &[NodeStatus]) -> Option<BTreeMap<String, u64>> {
        None
    }

    /// Running totals of how long each node has waited for a processor, by name. Only the difference between two calls
    /// means something. The totals of a node that cannot be measured are absent, or do not grow.
    async fn cpu_waits(&self) -> Result<BTreeMap<String, CpuWait>, BackendError> {
        Ok(BTreeMap::new())
    }

    /// Opens a TCP connection to a node's port. Cuts do not affect it.
    async fn connect(&self, node: &str, port: u16) -> Result<NodeStream, BackendError>;

    /// Applies the whole desired state; faults that it leaves out are healed. Returns once each new fault is
    /// in force, except orderly ends of processes. A fault that is not in force in time is undone. Each fault
    /// ends when its lease is not renewed.
    async fn apply(&self, desired: Desired) -> Result<(), BackendError>;

    /// Renews the leases of all faults in force. The error names those that had expired.
    async fn renew(&self) -> Result<(), BackendError>;

    /// From now on no lease outlasts these ends, so that faults end in time while this process is away. Ends
    /// that move to later take effect with the next change. A backend whose testnet ends with this process may
    /// ignore them.
    fn end_at(&self, _ends: Ends) -> Result<(), BackendError> {
        Ok(())
    }

    /// The observed state of all faults except shaped links.
    async fn observe(&self) -> Observed;

    /// The same while no fault is about a node: nodes and settings may be left empty.
    async fn observe_cuts(&self) -> Observed {
        self.observe().await
    }

    /// Measures the shaped links. Separate from [`Self::observe`], since it is slow with very many links.
    async fn links(&self) -> Result<LinksEvidence, BackendError>;

    /// Runs a command in a node's network until it ends. Dropping the future kills it.
    async fn exec(&self, node: &str, argv: Vec<String>, stdio: ExecStdio) -> Result<ExecExit, BackendError>;

    /// Passes on what a node logs from now on, over all its restarts, until `asks` is closed.
    async fn follow_log(&self, node: &str, asks: LogAsks, sink: &dyn LogSink) -> Result<(), BackendError>;

    /// Runs a user's program, where no fault affects it. No process of it outlives this call, also if that is
    /// dropped. Fails if it did not start, or if its end is not known.
    async fn run_script(
        &self,
        script: &ScriptRequest,
        sink: &dyn ScriptSink,
    ) -> Result<ScriptExit, BackendError>;

    async fn signal(&self, node: &str, signal: NodeSignal) -> Result<(), BackendError>;

    /// Ends a node's process if it runs (SIGTERM, then SIGKILL at the deadline) and starts it again with its
    /// data. Refused for a node that is held.
    async fn restart(&self, node: &str) -> Result<(), BackendError>;

    /// These nodes run something else from their next start on, also after the testnet was stopped, until they
    /// are given another program or image. The caller holds them down meanwhile. No data is touched.
    async fn upgrade(&self, _nodes: &[String], _to: &Upgrade) -> Result<(), BackendError> {
        Err(BackendError::Refused("these nodes cannot be upgraded".to_owned()))
    }

    /// Ends all nodes (SIGTERM, then SIGKILL at the deadline), the network and the backend itself.
    async fn stop(&self) -> Result<(), BackendError>;
}

/// Why a request to the backend failed.
#[derive(Debug, thiserror::Error)]
pub enum BackendError {
    #[error("no node is called {0:?}")]
    UnknownNode(String),
    /// The request is wrong, for the reason in the sentence.
    #[error("{0}")]
    Invalid(String),
    /// This machine lacks what every testnet needs.
    #[error("{0}")]
    Machine(Refusal),
    /// The cluster refuses the request; the sentence names what to enable.
    #[error("{0}")]
    Refused(String),
    #[error("cannot connect to port {port} of {node}")]
    Connect {
        node: String,
        port: u16,
        #[source]
        source: io::Error,
    },
    /// The error of the process that handled the request.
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

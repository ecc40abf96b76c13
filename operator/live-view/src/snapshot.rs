//! The state of a testnet at one moment. Times are Unix milliseconds, and nodes are indices into
//! [`Snapshot::layout`].
//!
//! The data is divided into parts that change at different rates, so that a stream has to resend only a few
//! of them. The keys are public, because `netsplit top --json` prints them. You may add keys, but never
//! rename one. No type of the judge appears here, so that a change in its stored form cannot reach the page.

use netsplit_engine::links::OffLink;
use netsplit_plan::NodeIndex;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Snapshot {
    pub name: String,
    /// Whether the testnet is shutting down, so that no snapshot follows this one.
    #[serde(default)]
    pub has_ended: bool,
    /// Whether the chain's blocks and accounts can be looked up.
    #[serde(default)]
    pub has_explorer: bool,
    pub layout: Vec<NodeLayout>,
    pub chain: Chain,
    pub nodes: Vec<Node>,
    /// The resource usage of each node, or `None` until the node has answered twice in a row.
    pub usage: Vec<Option<Usage>>,
    /// The shared files of the nodes that answer.
    #[serde(default)]
    pub files: Vec<HeldFile>,
    /// The quality of the links without faults, from each [zone](NodeLayout::zone) to each zone.
    pub base: Vec<Vec<Quality>>,
    pub links: Links,
    /// The active faults.
    pub faults: Vec<Fault>,
    /// The evidence for each active fault, as one sentence.
    pub evidence: Vec<String>,
    pub experiment: Option<Experiment>,
    /// The recent events, oldest first.
    pub events: Vec<Event>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct HeldFile {
    pub node: NodeIndex,
    #[serde(flatten)]
    pub file: netsplit_chain_api::SharedFile,
}

/// What the spec says about a node.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct NodeLayout {
    pub name: String,
    pub group: String,
    pub role: String,
    pub region: Option<String>,
    /// The index of the node's region. All nodes without a region share one zone.
    pub zone: usize,
    /// The node's peers, or `None` if it is connected to all other nodes.
    pub neighbours: Option<Vec<NodeIndex>>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Chain {
    /// The time at which this was read. A viewer's own clock may differ.
    pub now_ms: u64,
    pub health: Health,
    /// The final height of each node.
    pub heights: Vec<u64>,
    /// The newest final blocks, newest first.
    pub blocks: Vec<Block>,
    /// The branches of a mined chain that is [`Health::Branched`] or forked, highest first.
    #[serde(default)]
    pub branches: Vec<Branch>,
}

/// Mined blocks that only some of the honest nodes build on.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Branch {
    /// The height of the branch's newest block.
    pub height: u64,
    /// The first digits of that block's id.
    pub id: String,
    /// The height of the last block that this branch shares with another one, or `None` if that is not known
    /// any more.
    pub after: Option<u64>,
    pub nodes: Vec<NodeIndex>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Health {
    /// No block is final yet.
    #[default]
    Starting,
    Live,
    /// Nodes of a mined chain build on different blocks, none of which is final yet.
    Branched,
    /// No node has finalized a block for several block times.
    Stalled,
    /// Nodes have finalized different blocks at one height.
    Forked,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Block {
    pub height: u64,
    /// The first digits of the block's id.
    pub id: String,
    pub transactions: u32,
    /// The time at which the first node finalized the block.
    pub final_at_ms: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Node {
    pub state: NodeState,
    pub peers: u32,
    pub peers_wanted: u32,
    pub restarts: u32,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeState {
    #[default]
    Starting,
    Running,
    /// The node's process is running, but its blocks cannot be followed.
    Silent,
    Paused,
    Down,
}

impl NodeState {
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Silent => "silent",
            Self::Paused => "paused",
            Self::Down => "down",
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Usage {
    /// The CPU usage, as a percentage of one core.
    pub cpu_percent: f64,
    pub memory_bytes: u64,
}

/// What a link is configured to do.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Quality {
    pub latency_ms: Option<f64>,
    pub loss_percent: Option<f64>,
    pub bits_per_second: Option<u64>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Links {
    pub measured: usize,
    pub as_configured: usize,
    /// The first few links that are not as configured.
    pub off: Vec<OffLink>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    pub id: String,
    pub kind: String,
    /// Whether the fault acts on disks or clocks, so that only its evidence shows its effect.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub affects_disk_or_clock: bool,
    /// A one-line description that stays short with any number of nodes.
    pub title: String,
    /// The fault's state: `applying`, `proven` or `violated`.
    pub state: String,
    pub link_sets: Vec<LinkSet>,
    pub quality: Option<Quality>,
}

/// The links from each node of one list to each node of another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkSet {
    pub from: Vec<NodeIndex>,
    pub to: Vec<NodeIndex>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Experiment {
    pub name: String,
    /// The phase, such as `Running` or `Passed`.
    pub phase: String,
    pub started_ms: u64,
    pub faults: Vec<Span>,
    pub verdict: Option<Verdict>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    pub phase: String,
    pub expectations: Vec<Expectation>,
    /// Why the run did not pass, as sentences.
    pub reasons: Vec<String>,
    /// The code of each reason.
    #[serde(default)]
    pub reason_codes: Vec<String>,
    pub lasted_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Expectation {
    pub text: String,
    pub outcome: Outcome,
    pub detail: String,
    pub measured_ms: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Passed,
    Failed,
    Invalid,
    NotJudged,
}

/// The planned time of a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Span {
    pub name: String,
    pub kind: String,
    pub from_ms: u64,
    pub to_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Event {
    pub at_ms: u64,
    pub tone: Tone,
    pub text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Tone {
    Plain,
    Good,
    Fault,
    Bad,
}

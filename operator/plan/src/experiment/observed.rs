//! What the state machine observes at each step.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::exits::ExitObserved;
use super::is_default;
use super::latency_histogram::LatencyHistogram;
use super::reason::Problem;

/// Everything observed since the last step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Observed {
    /// One for each node of the testnet, in any order; a node that is left out counts as not running.
    pub nodes: Vec<NodeObserved>,
    /// One for each requested fault, from `ApplyFault` until the run's end.
    pub faults: Vec<FaultObserved>,
    /// The faults of users and of other runs, also those that were healed lately.
    #[serde(default)]
    pub other_faults: Vec<OtherFault>,
    /// A link without a fault that differs from the testnet's `links`, as one sentence.
    #[serde(default)]
    pub link_problem: Option<String>,
    /// Present if all such links have the right settings, and are only slightly late.
    #[serde(default)]
    pub link_lateness: Option<Lateness>,
    /// Every error of the link emulation so far, one sentence each; `None` before the first measurement.
    #[serde(default)]
    pub emulation_faults: Option<Vec<String>>,
    /// The testnet's own load since it started, if there is one.
    #[serde(default)]
    pub load: Option<LoadObserved>,
    /// One for each of the latest blocks that this load has read, ascending. Unlike `load`, the run's state keeps no copy of it.
    #[serde(default)]
    pub committed_by_height: Vec<CommittedAt>,
    /// Present whenever the testnet's own load runs, also if no expectation needs `load`.
    #[serde(default)]
    pub accepted: Option<Accepted>,
    #[serde(default)]
    pub guesses: Guesses,
    #[serde(default)]
    pub branches: Branches,
    #[serde(default)]
    pub downloaded: Option<Downloaded>,
    /// Who validates now; empty if that is not known.
    #[serde(default)]
    pub validators: Vec<String>,
    /// The answers of an audit that has ended since the last step. To be made, again and again, while
    /// [`State::wants_audit`](super::State::wants_audit).
    #[serde(default)]
    pub audit: Option<Vec<Audited>>,
    /// By their places among the expectations, the checks for which the caller works, with their news.
    #[serde(default)]
    pub checks: BTreeMap<usize, Vec<super::Checked>>,
    /// The baseline has to wait, such as for logs to be opened. The caller limits that time.
    #[serde(default)]
    pub is_preparing: bool,
    pub host: HostPressure,
    /// Why the run must end: a user interrupted it, or the testnet is gone.
    pub abort: Option<String>,
    /// Why nothing counts that the chain does from now on, such as a full disk.
    #[serde(default)]
    pub spoiled: Option<Problem>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an answer by itself")]
pub struct NodeObserved {
    pub name: String,
    /// Its process runs, as the backend reports.
    pub up: bool,
    /// How often the backend or a user has restarted it.
    pub restarts: u32,
    /// How its process has ended, if the backend knows that it has: `exited (1)`.
    #[serde(default)]
    pub ending: Option<String>,
    /// How it has crashed when a fault of this run asked it to end: `killed (6)`. This follows from the node's own
    /// status, so it is also known without `exits`, as in a pod of an earlier release.
    #[serde(default)]
    pub crash_in_shutdown: Option<String>,
    /// The latest exits of its processes, oldest first. They are reported again at each step, and may be from before
    /// the run.
    #[serde(default)]
    pub exits: Vec<ExitObserved>,
    /// The backend has yet to learn of them.
    #[serde(default)]
    pub are_exits_unknown: bool,
    /// The backend keeps it down for a fault, which may be one by hand or of another experiment.
    #[serde(rename = "is_held_down", default)]
    pub is_kept_down: bool,
    /// It has exited, and only a user would start it again.
    #[serde(default)]
    pub stays_down: bool,
    /// How often a user has asked for its restart.
    #[serde(default)]
    pub restarts_by_hand: u32,
    /// Its block stream is connected: without new blocks, the node has finalized none.
    pub following: bool,
    /// It is not `following` only because it makes blocks faster than its stream delivers them.
    #[serde(default)]
    pub outruns_stream: bool,
    /// It is called, and has not answered for [`MUTE_MS`](super::limits::MUTE_MS).
    #[serde(default)]
    pub is_mute: bool,
    /// What was measured since the last step. Only needed while [`State::is_watching`](super::State::is_watching).
    #[serde(default)]
    pub cpu_wait: CpuWait,
    /// Highest final height it reported, ever.
    pub final_height: u64,
    /// Only for a node whose blocks are found by polls: every block that was final at this time has been reported. It is 0
    /// while a block is known that has not been read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub read_until_ms: Option<u64>,
    /// How far its head is above its final height, by its last status.
    #[serde(default)]
    pub unfinal_blocks: u64,
    /// Newly final blocks since the last step, ascending. A block may be reported again.
    pub new_blocks: Vec<FinalBlock>,
    /// Its best branch above its final block. Only `converge` needs it.
    #[serde(default)]
    pub branch: Vec<BranchBlock>,
    /// When the request was sent that `branch` answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub branch_asked_at_ms: Option<u64>,
    /// Blocks that were final but could not be reported here (a bounded buffer overflowed), since the last
    /// step.
    pub lost_blocks: u64,
    /// The last time that it has told a final height below a block of its open stream.
    #[serde(default)]
    pub fall: Option<Fall>,
    /// Connected neighbours.
    pub peers: u32,
    /// One of them is honest, and was chosen by this node or by its topology.
    pub has_honest_peer: bool,
    /// It has skipped the blocks before this height, so their absence is no loss.
    pub joined_height: u64,
    pub conduct: ConductObserved,
    /// Its votes, if it is among [`Observed::validators`].
    #[serde(default)]
    pub power: u64,
}

/// What is known about the cause of a late link, from the most to the least.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lateness {
    /// The link agent has measured that it releases the packets late.
    OfAgent,
    /// Packets arrive late. A busy host can delay them outside the agent, too.
    Unexplained,
}

/// How long a node's processes have waited for a processor. Both are 0 where that cannot be measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CpuWait {
    pub measured_ms: u64,
    /// The part of `measured_ms` in which they waited.
    pub waited_ms: u64,
}

impl CpuWait {
    /// Whether the processes spent most of the measured time waiting.
    pub(crate) fn is_starved(self) -> bool {
        2 * self.waited_ms > self.measured_ms
    }
}

/// A block that is not final yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchBlock {
    pub height: u64,
    pub id: [u8; 32],
}

/// A node's final height has fallen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fall {
    pub from: u64,
    pub to: u64,
    /// When it showed the block at `from`, and when it first told less.
    pub shown_at_ms: u64,
    pub at_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConductObserved {
    #[default]
    Honest,
    /// Honest, and computes no state.
    Light,
    /// With the acts of its attack during this run. An operator that takes the run over counts from zero again.
    Byzantine(u64),
}

/// The best branches of the honest nodes that answer. With validators each ends at its final block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Branches {
    /// The height of the highest block, and of the highest that all have.
    pub top: u64,
    pub agreed: u64,
    /// Blocks that were mined during the run, those of them that have lost, and the longest branch of those.
    pub mined: u64,
    pub stale: u64,
    pub deepest: u64,
    /// Blocks that were first seen when they were final: their rivals, if any, are not counted.
    #[serde(default)]
    pub unseen: u64,
}

/// How the run's download has ended, or that it is overdue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Downloaded {
    /// With leechers it is repeated: `alone` is the speed of the honest nodes without them.
    Whole {
        speeds: Speeds,
        alone: Option<u64>,
    },
    /// It goes on after its limit.
    Overdue {
        detail: String,
    },
    /// It has ended after its limit. The sentence says what a node had at the limit.
    Late(String),
    NotBegun(String),
}

/// Bytes a second, the mean of the nodes, until the last honest one has the file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speeds {
    pub honest: u64,
    pub leechers: u64,
    pub took_ms: u64,
}

/// Transfers whose origin the spies have guessed, since the testnet's start.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guesses {
    pub all: u64,
    pub right: u64,
}

/// What a node has answered when it was asked anew, by another path than its block stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Audited {
    pub name: String,
    pub final_height: u64,
    /// `None` before its first block.
    pub final_id: Option<String>,
    /// Another block that streams have shown at that height, also before the run.
    pub streamed_id: Option<String>,
    /// The lowest of its older final blocks that has changed.
    #[serde(default)]
    pub replaced: Option<Replaced>,
}

/// The two values that one node has reported for a field of its final block at one height.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Replaced {
    pub height: u64,
    pub field: BlockField,
    pub was: String,
    pub is: String,
}

/// The fields of `block` in a Chain.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BlockField {
    Id,
    Parent,
    Transactions,
    Count,
    State,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FinalBlock {
    pub height: u64,
    /// The chain's own text for the block's id.
    pub id: String,
    /// When this node finalized it, by the observer's clock.
    pub at_ms: u64,
    /// `at_ms` is when its report arrived, which after a break of the stream may be much later.
    #[serde(default)]
    pub is_timed_on_arrival: bool,
    /// The node reports no times, so `at_ms` is at best when a poll showed the block.
    #[serde(default)]
    pub is_polled: bool,
    /// It may have been final for so long before a poll showed it.
    #[serde(default)]
    pub poll_lag_ms: u64,
    /// The chain's own text for the state after it, as this node computed it; `None` if the node does not
    /// report it.
    #[serde(default)]
    pub state_root: Option<String>,
}

impl Observed {
    /// The node of this name. As a rule it has the same index as in the testnet.
    pub(crate) fn node(&self, index: usize, name: &str) -> Option<&NodeObserved> {
        self.nodes.get(index).into_iter().chain(&self.nodes).find(|seen| seen.name == name)
    }
}

/// How many transfers of a load were final with the block of this height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CommittedAt {
    pub height: u64,
    pub committed: u64,
}

/// How many transactions of a load the nodes have accepted since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Accepted {
    pub count: u64,
    pub most_frequent_error: Option<String>,
}

/// Counts of a load since its start.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadObserved {
    /// Finalized transfers.
    pub committed: u64,
    /// Those that have failed in their blocks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub failed: u64,
    /// From submit to finality.
    pub latencies: LatencyHistogram,
    /// The transfers that its rate has required.
    #[serde(default, skip_serializing_if = "is_default")]
    pub offered: u64,
    /// Of these, those that were never sent though the chain may have taken them: their node did not answer,
    /// or the sender was too slow.
    #[serde(default, skip_serializing_if = "is_default")]
    pub not_sent: u64,
    /// Those that were never sent because too many earlier ones were not final.
    #[serde(rename = "held_back", default, skip_serializing_if = "is_default")]
    pub throttled: u64,
    /// The ages of the transfers that were sent and are not final.
    #[serde(default, skip_serializing_if = "is_default")]
    pub waiting: LatencyHistogram,
    /// The ages of the calls that ask a node to make a transfer, and have no answer yet. The transfer may be final already.
    #[serde(default, skip_serializing_if = "is_default")]
    pub open_calls: LatencyHistogram,
    /// For how long a final block has been known whose transactions are not read yet. Transfers that seem to wait may be in it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub unread_ms: u64,
    /// Such calls that have failed, but not at once, by how long they took.
    #[serde(default, skip_serializing_if = "is_default")]
    pub slow_failures: LatencyHistogram,
    /// The part of `latencies` that was final before such a call was answered, and is known only since then.
    #[serde(default, skip_serializing_if = "is_default")]
    pub final_before_answer: LatencyHistogram,
    /// The transfers that fell due while their node hung, by how long it had hung. They were sent late or never.
    #[serde(default, skip_serializing_if = "is_default")]
    pub due_in_hangs: LatencyHistogram,
    /// The transfers that a node accepted and the chain has lost, by their age when they were given up.
    #[serde(default, skip_serializing_if = "is_default")]
    pub lost: LatencyHistogram,
    /// By the name of the node.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub send_errors: BTreeMap<String, SendErrors>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most_frequent_error: Option<String>,
}

/// The transfers that one node did not accept.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SendErrors {
    /// Without the refusals that the load has caused, such as duplicates.
    pub refused: u64,
    /// The call gave neither an id nor an error. The node or the expression `send` may be at fault.
    pub unusable: u64,
    /// The refusals whose error says that the load has caused them.
    #[serde(default, skip_serializing_if = "is_default")]
    pub blamed_on_load: u64,
}

/// The observed state of a fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultObserved {
    pub id: String,
    /// When its last rule was in place, or when the last node that it shuts down was down.
    pub applied_at_ms: Option<u64>,
    /// Drop counters, silence and control probes show that it does what is configured.
    pub proven: bool,
    /// What its evidence lacks, as a sentence, while it is not proven.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub doubt: Option<String>,
    /// Each time it did not, while it was in force: a probe crossed, a rule vanished. One sentence each.
    pub violations: Vec<String>,
    /// When its rules were gone.
    pub healed_at_ms: Option<u64>,
    /// Probes show that its links are open again, except those that another fault cuts.
    pub confirmed_open: bool,
    /// An upgrade whose nodes run again, and that the versions which they report can still prove. Or an active clock or
    /// disk fault whose proof waits for a node that another fault holds.
    #[serde(default, skip_serializing_if = "is_default")]
    pub is_proof_pending: bool,
}

/// A fault that is not the run's own.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OtherFault {
    pub description: String,
    pub applied_at_ms: u64,
    pub healed_at_ms: Option<u64>,
}

/// How busy the observer's host was since the last step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostPressure {
    /// How late a thread woke that slept for 10 ms: 99th percentile and worst.
    pub lag_p99_ms: f64,
    pub lag_max_ms: f64,
    /// Share of the time, 0 to 1, in which some task waited for a CPU; `None` if the kernel does not report
    /// it.
    pub cpu_pressure: Option<f64>,
    /// Share of the CPUs' time, 0 to 1, that the hypervisor gave to others.
    pub steal: Option<f64>,
}

//! What the state machine observes at each step.
//!
//! Recorded runs contain these types. A field that is added later has its default value there, so that value must
//! mean that nothing was observed.

pub(crate) mod checked;
pub(crate) mod load;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub use self::load::{Accepted, CommittedAt, LoadObserved, SendErrors, WrongSuccess};
use super::{ExitObserved, ExitStatus, LogRead, Problem};

/// Everything observed since the last step.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Observed {
    /// The nodes of the testnet, in any order. A node that is left out counts as not running.
    pub nodes: Vec<NodeObserved>,
    /// The requested faults. Each one is listed from its `ApplyFault` until the end of the run.
    pub faults: Vec<FaultObserved>,
    /// The manual faults and the faults of other runs, including those that were healed recently.
    pub other_faults: Vec<OtherFault>,
    /// One sentence for each heal since the last step after which the Chain's `connect` is repeated.
    pub reconnections: Vec<String>,
    /// New sentences for the timeline, which do not affect the verdict.
    pub notes: Vec<String>,
    /// A sentence that describes a link which has no fault, but differs from the testnet's `links`.
    pub link_problem: Option<String>,
    /// The cause of the lateness, if all such links have the right settings and are only slightly late.
    pub link_lateness: Option<Lateness>,
    /// Every error of the link emulation so far, one sentence each; `None` before the first measurement.
    pub emulation_faults: Option<Vec<String>>,
    /// The counts of the testnet's own load since it started, if there is such a load.
    pub load: Option<LoadObserved>,
    /// The count of final transfers at each of the latest blocks that the load has read, in ascending order.
    /// The run's state keeps a copy of `load`, but not of this list.
    pub committed_by_height: Vec<CommittedAt>,
    /// The transfers that are not final, and may have disappeared with their node: it had accepted them, a fault then
    /// ended it, and the load cannot send them again. Each has its age at that time, which is at most
    /// [`State::max_stranded_ms`](crate::experiment::State::max_stranded_ms). `load` counts them neither as
    /// waiting nor as lost.
    #[serde(default)]
    pub stranded: super::LatencyHistogram,
    /// The accepted transactions. This is set whenever the testnet's own load runs, even if no expectation
    /// needs `load`.
    pub accepted: Option<Accepted>,
    pub guesses: Guesses,
    pub branches: Branches,
    pub downloaded: Option<Downloaded>,
    /// The names of the current validators. The list is empty if they are not known.
    pub validators: Vec<String>,
    /// Each node's latest answer, by the node's index. The list is empty unless the Chain has `votingPower`.
    pub voting_powers: Vec<Option<super::PowerObserved>>,
    /// The evidence in the final blocks, if the Chain has `block.misbehaviour`.
    pub misbehaviour: Option<super::MisbehaviourObserved>,
    /// The answers of an audit that has ended since the last step. The caller must repeat the audit for as
    /// long as [`State::wants_audit`](super::State::wants_audit) is true.
    pub audit: Option<Vec<Audited>>,
    /// The updates of each check that the caller is working on, keyed by the check's index among the
    /// expectations.
    pub checks: BTreeMap<usize, Vec<super::Checked>>,
    /// The logs in which each fault waits for a line, keyed by the fault's index.
    pub trigger_logs: BTreeMap<usize, Vec<LogRead>>,
    /// What the listeners report about each [armed point](super::State::armed_points), keyed by its fault's index.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub points: BTreeMap<usize, super::PointObserved>,
    /// The log that is searched for each fault's `halt.resumeLog`, keyed by the fault's index.
    pub resume_logs: BTreeMap<usize, LogRead>,
    /// Whether the baseline has to wait, for example until logs are opened. The caller limits that time.
    pub is_preparing: bool,
    /// Whether the Chain of every node has `losesRecentBlocks`.
    pub loses_recent_blocks: bool,
    pub listeners: super::ListenersObserved,
    pub host: HostPressure,
    /// Why the run must end: a user interrupted it, or the testnet is gone.
    pub abort: Option<String>,
    /// A problem, such as a full disk, after which nothing that the chain does counts any more.
    pub spoiled: Option<Problem>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "each is an answer by itself")]
#[serde(default)]
pub struct NodeObserved {
    pub name: String,
    /// Whether its process is running, according to the backend.
    pub up: bool,
    /// Its block at a height that is to be compared, even if that was before the run. During the baseline,
    /// this is the highest height that all nodes have reached, and only the states are compared.
    pub common_block: Option<FinalBlock>,
    /// How often the backend or a user has restarted it.
    pub restarts: u32,
    /// How its process has exited, if the backend knows that it has.
    pub ending: Option<ExitStatus>,
    /// How it crashed when a fault of this run asked it to shut down. This follows from
    /// the node's own status, so it is known even without `exits`, as in a pod of an earlier release.
    pub crash_in_shutdown: Option<ExitStatus>,
    /// The latest exits of its processes, oldest first. They are reported again at each step, and may be from
    /// before the run.
    pub exits: Vec<ExitObserved>,
    /// Whether the backend does not know the node's `exits` yet.
    pub are_exits_unknown: bool,
    /// Whether the backend keeps the node down for a fault. That may be a manual fault, or a fault of another
    /// experiment.
    #[serde(rename = "is_held_down")]
    pub is_kept_down: bool,
    /// Whether the node has exited, and only a user would start it again.
    pub stays_down: bool,
    /// How often a user has asked for its restart.
    pub restarts_by_hand: u32,
    /// Whether its block stream is connected. If so, the absence of new blocks means that it has finalized
    /// none.
    pub following: bool,
    /// Whether `following` is false only because the node makes blocks faster than its stream delivers them.
    pub outruns_stream: bool,
    /// The head that a polled node has reported at `answered_at_ms`, if its final blocks are not all read yet.
    pub unread_head: Option<u64>,
    /// Whether the node is being called, but has not answered for [`MUTE_MS`](super::limits::MUTE_MS).
    pub is_mute: bool,
    /// Whether the node is mute or has never answered, and has not answered any other call lately, not even with an
    /// error.
    pub is_silent: bool,
    /// Whether the node's network stack has answered netsplit in the sample that `cpu_wait` is from. It is needed only
    /// for a silent node.
    pub is_reachable: bool,
    /// When the last status request that it has answered was sent.
    pub answered_at_ms: Option<u64>,
    /// The final height in that answer. It is below `final_height` if the node has lost blocks or replays them.
    pub answered_height: u64,
    /// The CPU wait that was measured since the last step. It is needed only while
    /// [`State::is_watching`](super::State::is_watching) is true.
    pub cpu_wait: CpuWait,
    /// The highest final height that the node has ever reported.
    pub final_height: u64,
    /// A time such that every block that was final by then has been reported. It is set only if the node's
    /// blocks are found by polling, and is 0 while a known block has not been read.
    pub read_until_ms: Option<u64>,
    /// The distance between its head and its final height, according to its last status.
    pub unfinal_blocks: u64,
    /// The blocks that became final since the last step, in ascending order. A block may be reported again.
    pub new_blocks: Vec<FinalBlock>,
    /// The node's best branch above its final block. Only `converge` needs it.
    pub branch: Vec<BranchBlock>,
    /// The time at which the request for `branch` was sent.
    pub branch_asked_at_ms: Option<u64>,
    /// The number of final blocks since the last step that could not be reported here, because a bounded
    /// buffer overflowed.
    pub lost_blocks: u64,
    /// The `maxLostBlocks` of its Chain.
    pub loss_bound: Option<u32>,
    /// The latest occasion on which the node reported a final height below a block from its open stream.
    pub fall: Option<Fall>,
    /// The number of connected neighbours.
    pub peers: u32,
    /// Whether one of its peers is honest, and was chosen by this node or by its topology.
    pub has_honest_peer: bool,
    /// The height at which its stream has continued, because the node had skipped or pruned the blocks below. Those
    /// do not count as lost.
    pub joined_height: u64,
    /// The height of the node's oldest block at `answered_at_ms`, if it has a final block and its Chain reports that.
    pub lowest_height: Option<u64>,
    /// Whether its Chain says that it skips old blocks when it joins.
    pub must_skip_blocks: bool,
    pub conduct: ConductObserved,
    /// The node's voting power, if it is among [`Observed::validators`].
    pub power: u64,
}

/// What is known about the cause of a late link. The best-explained variant comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Lateness {
    /// The link agent has measured that it releases the packets late.
    OfAgent,
    /// Packets arrive late. A busy host can delay them outside the agent, too.
    Unexplained,
}

/// How long a node's processes have waited for a processor. Both fields are 0 if that cannot be measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CpuWait {
    pub measured_ms: u64,
    /// The part of `measured_ms` in which they waited.
    pub waited_ms: u64,
}

impl CpuWait {
    /// Returns whether the processes spent most of the measured time waiting.
    pub(crate) fn is_starved(self) -> bool {
        2 * self.waited_ms > self.measured_ms
    }

    pub(crate) fn percent(self) -> u64 {
        100 * self.waited_ms / self.measured_ms.max(1)
    }
}

impl std::ops::AddAssign for CpuWait {
    fn add_assign(&mut self, other: Self) {
        self.measured_ms += other.measured_ms;
        self.waited_ms += other.waited_ms;
    }
}

/// A block that is not final yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BranchBlock {
    pub height: u64,
    pub id: [u8; 32],
}

/// A decrease of a node's final height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fall {
    pub from: u64,
    pub to: u64,
    /// The time at which the node reported the block at height `from`.
    pub shown_at_ms: u64,
    /// The time at which the node first reported a lower height.
    pub at_ms: u64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConductObserved {
    #[default]
    Honest,
    /// An honest node that does not compute state.
    Light,
    /// A Byzantine node, with the number of times that it has attacked during this run. An operator that
    /// takes over the run counts from zero again.
    Byzantine(u64),
}

/// A summary of the best branches of the honest nodes that answer. On a chain with validators, each branch
/// ends at its node's final block.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Branches {
    /// The height of the highest block on any node.
    pub top: u64,
    /// The height of the highest block that all nodes have.
    pub agreed: u64,
    /// The number of blocks that were mined during the run.
    pub mined: u64,
    /// The number of mined blocks that lost to another branch.
    pub stale: u64,
    /// The length of the longest branch that lost.
    pub deepest: u64,
    /// The number of blocks that were already final when they were first seen. Any competing blocks at their
    /// heights are not counted.
    pub unseen: u64,
}

/// The state of the run's download, once it has ended or is overdue.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Downloaded {
    /// The download is complete. If there are leechers, it is done twice, and `alone` is the speed of the
    /// honest nodes without them.
    Whole {
        speeds: Speeds,
        alone: Option<u64>,
    },
    /// This node did not have the file in time. `detail` says how much it had at the limit.
    Late {
        node: String,
        detail: String,
        goes_on: bool,
    },
    NotBegun(String),
}

/// The mean download speeds of the nodes in bytes per second, measured until the last honest node has the
/// file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Speeds {
    pub honest: u64,
    pub leechers: u64,
    pub took_ms: u64,
}

/// The counts of transfers whose origin the spies have guessed since the testnet started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guesses {
    pub all: u64,
    pub right: u64,
}

/// A node's answer to an audit, which asks the node directly and does not rely on its block stream.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Audited {
    pub name: String,
    pub final_height: u64,
    /// The id of its newest final block, or `None` before its first block.
    pub final_id: Option<String>,
    /// The id of a different block that the streams have shown at that height, during or before the run.
    pub streamed_id: Option<String>,
    /// The lowest of the node's older final blocks that has changed.
    pub replaced: Option<Replaced>,
    pub missing: Option<MissingBlocks>,
    /// The results of the node's newest final blocks that have transactions.
    pub results: Vec<super::BlockResults>,
    /// The number of blocks whose results the node has not shown.
    pub unread_results: usize,
    /// The latest error of such a block for which the node gave an unusable answer, and not a refusal.
    pub unusable_results: Option<String>,
}

/// Final blocks that a node has shown, and does not show any more.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingBlocks {
    pub first: u64,
    pub count: u64,
    /// Whether the Chain's `lowestHeight` says that the node should have them.
    pub is_lost: bool,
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
    Results,
    State,
    Misbehaviour,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct FinalBlock {
    pub height: u64,
    /// The chain's own text for the block's id.
    pub id: String,
    /// When this node finalized the block, according to the observer's clock.
    pub at_ms: u64,
    /// Whether `at_ms` is the time at which the report arrived. That may be much too late if the stream was
    /// interrupted.
    pub is_timed_on_arrival: bool,
    /// Whether the node reports no times, so that `at_ms` is at best when a poll showed the block.
    pub is_polled: bool,
    /// How long the block may already have been final when a poll showed it.
    pub poll_lag_ms: u64,
    /// The chain's own text for the state after the block, if this node reports the one that it computed.
    pub state_root: Option<String>,
    /// The id that the node had reported at this height, if its stream has gone back to continue here.
    pub replaces: Option<String>,
}

impl Observed {
    /// Returns the node with this name. It tries `index` first, because a node usually has the same index
    /// here as in the testnet.
    pub(crate) fn node(&self, index: usize, name: &str) -> Option<&NodeObserved> {
        self.nodes.get(index).into_iter().chain(&self.nodes).find(|seen| seen.name == name)
    }
}

/// The observed state of a fault.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "each is a separate observation")]
#[serde(default)]
pub struct FaultObserved {
    pub id: String,
    /// When its last rule was in place, or when the last node that it shuts down was down.
    pub applied_at_ms: Option<u64>,
    /// Whether drop counters, silence and control probes show that the fault does what is configured.
    pub proven: bool,
    /// A sentence that says why the fault is not applied, or which evidence is missing while it is not proven.
    pub doubt: Option<String>,
    /// One sentence for each time that the fault did not work while it was in force, for example because a
    /// probe crossed a cut link or a rule vanished.
    pub violations: Vec<String>,
    /// When its rules were removed.
    pub healed_at_ms: Option<u64>,
    /// Whether probes show that its links are open again, except those that another fault cuts.
    pub confirmed_open: bool,
    /// Whether the proof may still come. An upgrade may be waiting for the versions that its nodes report,
    /// and an active clock or disk fault for a suspended node, or for a call that the fault affects.
    pub is_proof_pending: bool,
    /// Whether the backend is known not to hold the fault. Without a heal, this applies to a fault that it
    /// has refused, and to an upgrade whose nodes were released but do not run.
    pub is_withdrawn: bool,
    /// What a failing disk has done to each node, by name. Any other node of the fault may still exit.
    pub fates: BTreeMap<String, super::Fate>,
}

/// A fault that does not belong to this run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct OtherFault {
    pub description: String,
    pub applied_at_ms: u64,
    pub healed_at_ms: Option<u64>,
    /// The fault's nodes, if it is [partial](crate::SuspensionFault::is_partial).
    pub impaired: Vec<netsplit_spec::NodeIndex>,
}

/// How busy the observer's host was since the last step.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct HostPressure {
    /// The 99th percentile of how late a thread woke up from a sleep of 10 ms.
    pub lag_p99_ms: f64,
    /// The maximum of the same delay.
    pub lag_max_ms: f64,
    /// The share of the time, from 0 to 1, in which some task waited for a CPU, or `None` if the kernel does
    /// not report it.
    pub cpu_pressure: Option<f64>,
    /// The share of the CPU time, from 0 to 1, that the hypervisor gave to other machines.
    pub steal: Option<f64>,
}

impl Observed {
    /// Returns the logs in which this fault waits for a line.
    pub(crate) fn logs_of(&self, fault: usize) -> &[LogRead] {
        self.trigger_logs.get(&fault).map_or(&[], Vec::as_slice)
    }
}

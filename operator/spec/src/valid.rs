//! An experiment in which every name is resolved to a node of its testnet, so that planning cannot fail.

use std::{ops::RangeInclusive, time::Duration};

use serde::{Deserialize, Serialize};

use crate::crash_point::CrashPoint;
use crate::expectation::LatencyLimits;
use crate::experiment::{Abort, FaultKind, Ramp};
use crate::trigger::Milestone;
use crate::units;

/// The index of a node in its testnet. Nodes are ordered by group, as in the spec, and then by ordinal.
pub type NodeIndex = usize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::struct_excessive_bools, reason = "they are independent of each other")]
pub struct ValidExperiment {
    pub name: String,
    pub testnet: String,
    /// All nodes of the testnet, by index.
    pub nodes: Vec<String>,
    /// The name of each node's Chain. It is empty unless the testnet has several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub chains: Vec<String>,
    /// The fixed neighbours of each node, in ascending order. It is empty for a mesh, and with discovery. The
    /// caller takes it from the testnet's plan, so validation leaves it empty.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub neighbours: Vec<Vec<NodeIndex>>,
    /// See [`Testnet::genesis_difference`](crate::Testnet::genesis_difference).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub genesis_difference: Option<String>,
    /// The testnet's block time. A stall only becomes visible after several block times.
    #[serde(with = "units::serde_duration")]
    pub block_time: Duration,
    #[serde(with = "units::serde_duration")]
    pub baseline: Duration,
    #[serde(with = "units::serde_duration")]
    pub settle: Duration,
    pub faults: Vec<ValidFault>,
    /// The nodes that random selectors picked, in the order of the spec.
    #[serde(default)]
    pub picks: Vec<Pick>,
    pub expect: Vec<ValidExpectation>,
    /// The indices in `expect` of each `stall`, `recover` and `converge` that has no `after`. These
    /// expectations also cover the earlier turns of their fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_after: Vec<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<Abort>,
    /// Whether an honest node may exit without a fault as the cause.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_exits: bool,
    /// See [`Experiment::list_crash_points`](crate::Experiment::list_crash_points).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lists_crash_points: bool,
    #[serde(default)]
    pub finality: Finality,
    /// See [`Testnet::extra_shutdown_time`](crate::Testnet::extra_shutdown_time).
    #[serde(default, with = "units::serde_duration", skip_serializing_if = "Duration::is_zero")]
    pub extra_shutdown_time: Duration,
    /// Whether the testnet was started for this run, in which case everything that its nodes have done
    /// belongs to the run. Only the caller knows this, so validation leaves it false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub begins_with_testnet: bool,
    /// See [`Self::into_manual`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_manual: bool,
}

impl ValidExperiment {
    /// Turns the experiment into a manual fault. Its run only applies, proves and heals the faults. It waits for no
    /// node, says nothing about the chain, and may overlap with other runs.
    #[must_use]
    pub fn into_manual(self) -> Self {
        Self { is_manual: true, expect: Vec::new(), baseline: Duration::ZERO, settle: Duration::ZERO, ..self }
    }
}

/// The conditions under which a testnet's blocks become final.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finality {
    /// The validators or miners, in ascending order.
    pub makers: Vec<NodeIndex>,
    /// The number of votes of each of `makers`. It is empty if each has one vote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stakes: Vec<usize>,
    /// How many votes a block needs, or `None` if an election or work decides.
    pub quorum: Option<usize>,
    /// The fraction of all votes from which `quorum` was computed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fraction: Option<crate::declaration::Quorum>,
    /// The number of blocks that must follow a mined block. It is 0 if blocks are final immediately.
    pub depth: u32,
}

impl Finality {
    /// Returns how many votes these nodes have together.
    pub fn votes<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeIndex>) -> usize {
        let places = nodes.into_iter().filter_map(|node| self.makers.binary_search(node).ok());
        places.map(|place| self.stakes.get(place).copied().unwrap_or(1)).sum()
    }
}

/// A random selector of a fault, and the nodes that it picked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pick {
    /// The fault's id.
    pub fault: String,
    /// The selector as it was written, such as `validator/random:2`.
    pub selector: String,
    /// The picked nodes, in ascending order.
    pub nodes: Vec<NodeIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidFault {
    /// The ID, which is unique within the experiment. It is the fault's name or `fault-N`, followed by `/1`,
    /// `/2` and so on if the fault repeats.
    pub id: String,
    /// The start time. If the fault has a `trigger`, this is only an estimate for previews.
    #[serde(with = "units::serde_duration")]
    pub at: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Trigger>,
    /// The line that a [`Trigger::Log`] or a [`Trigger::Halt`] waits for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<AwaitedLine>,
    /// The call before which the fault begins. The point is armed by the fault's `trigger`, or by that of its
    /// [lead-in](crate::CrashPhase::lead_in).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<CrashPoint>,
    #[serde(with = "units::serde_duration")]
    pub lasts: Duration,
    /// The ramp, which only a `link` fault can have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    /// The time after which the shutdown of a `restart` is cut short.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub kill_after: Option<Duration>,
    /// The action, whose lists of nodes are sorted and have no duplicates. The `rest` of a `partition` is
    /// already resolved and always `None`. A node that is on no side keeps all its links.
    pub kind: FaultKind<NodeIndex>,
    /// This is set if the fault's nodes are only known when it begins. Until then, `kind` is an assumption.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<LiveFault>,
    /// Whether the fault works by intercepting the nodes' calls. The built-in node applies `disk` and `clock`
    /// to itself instead.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_interposed: bool,
}

/// The event that starts a fault whose time is not known in advance.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Trigger {
    /// The fault starts when this height is final on any node, and the run is at least `earliest_ms` old.
    Height { height: u64, earliest_ms: u64 },
    /// The fault starts when the previous fault in the list has been healed for this long, and is observed to
    /// be over. With `awaits`, the pause counts from that milestone instead of the heal.
    AfterPrevious {
        pause_ms: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        awaits: Option<Milestone>,
    },
    /// Like `AfterPrevious`, but for all faults with the indices from `first` to `last`.
    After {
        first: usize,
        last: usize,
        pause_ms: u64,
        earliest_ms: u64,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        awaits: Option<Milestone>,
    },
    /// The fault starts when a node logs [its line](ValidFault::line), after the baseline and after
    /// `earliest_ms`. The limit `within_ms` counts from the later of these two.
    Log { earliest_ms: u64, within_ms: u64 },
    /// The fault has no event but [its crash point](ValidFault::before), or is the lead-in of such a fault. The point
    /// is armed when the run is `earliest_ms` old.
    Call { earliest_ms: u64 },
    /// The fault upgrades one node, once that node has stopped just below `height` and has logged
    /// [its line](ValidFault::line).
    Halt {
        height: u64,
        line_names_height: bool,
        #[serde(default)]
        has_resume_log: bool,
    },
}

impl Trigger {
    /// Returns the indices of the faults that the fault at index `own` follows.
    pub fn predecessors(self, own: usize) -> Option<RangeInclusive<usize>> {
        match self {
            Self::AfterPrevious { .. } => own.checked_sub(1).map(|previous| previous..=previous),
            Self::After { first, last, .. } => Some(first..=last),
            Self::Height { .. } | Self::Log { .. } | Self::Call { .. } | Self::Halt { .. } => None,
        }
    }

    /// Returns what the nodes of the [predecessors](Self::predecessors) have to reach.
    pub fn awaits(self) -> Option<Milestone> {
        match self {
            Self::AfterPrevious { awaits, .. } | Self::After { awaits, .. } => awaits,
            Self::Height { .. } | Self::Log { .. } | Self::Call { .. } | Self::Halt { .. } => None,
        }
    }
}

/// A pattern, and the nodes whose logs are searched for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AwaitedLine {
    pub pattern: String,
    /// For a halt, the pattern of the line that the new version has to log.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub resume_pattern: Option<String>,
    pub of: Vec<NodeIndex>,
}

/// The unresolved form of a fault, from which [`resolve`](crate::resolve) selects its nodes when it begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveFault {
    pub(crate) scope: String,
    pub(crate) path: String,
    pub(crate) kind: FaultKind,
}

impl LiveFault {
    /// Replaces the target if the fault is an upgrade.
    pub fn upgrade_to(&mut self, located: &crate::Upgrade) {
        if let FaultKind::Upgrade { to, .. } = &mut self.kind {
            located.clone_into(to);
        }
    }
}

impl ValidFault {
    /// Returns when the fault is healed, measured from the start of the run.
    pub fn heals_at(&self) -> Duration {
        self.at.saturating_add(self.lasts)
    }
}

/// An expectation whose names are resolved. Each `fault` is an index into [`ValidExperiment::faults`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ValidExpectation {
    Stall {
        #[serde(with = "units::serde_duration")]
        within: Duration,
        fault: usize,
    },
    Recover {
        #[serde(with = "units::serde_duration")]
        within: Duration,
        fault: usize,
    },
    Progress {
        #[serde(with = "units::serde_duration")]
        within: Duration,
    },
    Agreement,
    Converge {
        #[serde(with = "units::serde_duration")]
        within: Duration,
        fault: usize,
    },
    Forks(crate::ForkLimits),
    Validity,
    Latency(LatencyLimits),
    /// A minimum number of transfers per second.
    Throughput {
        at_least: u32,
    },
    HonestPeer {
        of: Vec<NodeIndex>,
        #[serde(with = "units::serde_duration")]
        within: Duration,
    },
    Anonymity {
        guessed_at_most: units::Share,
    },
    Download(crate::Download),
    Check(crate::checks::ValidCheck),
}

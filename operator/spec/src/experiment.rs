//! Experiments: the faults of a testnet, and what is expected of its chain.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::links::LinkChange;
use crate::problem::Origin;
use crate::units::{self, Offset, Share};

/// Faults at set times, and what is expected of the chain. Without `expect` it is a plain fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Experiment {
    pub name: String,
    /// The testnet's name.
    pub testnet: String,
    #[serde(default)]
    pub faults: Vec<Fault>,
    #[serde(default)]
    pub expect: Vec<Expectation>,
    /// How long the chain is observed before the first fault; see [`Experiment::baseline`].
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Duration>,
    /// How long it is observed after the last heal, at least.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub settle: Option<Duration>,
    /// Limits that end the run early.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<Abort>,
    /// An honest node may exit without a fault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_exits: bool,
    /// On Kubernetes: how long its object is kept after the run. When absent, it is not deleted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ttl_seconds_after_finished: Option<u32>,
    /// Where it was read, for the lines of later problems. Not part of its value.
    #[serde(skip)]
    pub origin: Origin,
}

/// Beyond these limits the faults are healed, and the run is Aborted. A fork ends every run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Abort {
    /// The longest time in which no node finalizes a block.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub silent: Option<Duration>,
}

impl Experiment {
    /// The longest `for` of a fault.
    pub const LONGEST_FAULT: Duration = Duration::from_hours(24);
    pub const DEFAULT_BASELINE: Duration = Duration::from_secs(5);
    pub const DEFAULT_SETTLE: Duration = Duration::from_secs(2);

    /// As configured. By default 5 s, or until the first fault if it starts sooner; zero for a plain fault.
    pub fn baseline(&self) -> Duration {
        if let Some(given) = self.baseline {
            return given;
        }
        if self.expect.is_empty() {
            return Duration::ZERO;
        }
        let first = self.faults.iter().map(|fault| fault.at).min();
        first.map_or(Self::DEFAULT_BASELINE, |at| at.min(Self::DEFAULT_BASELINE))
    }

    /// As configured; by default 2 s, or zero for a plain fault.
    pub fn settle(&self) -> Duration {
        match self.settle {
            Some(given) => given,
            None if self.expect.is_empty() => Duration::ZERO,
            None => Self::DEFAULT_SETTLE,
        }
    }
}

/// One fault: what, when and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Fault {
    /// The name that `after` refers to; by default `fault-N`, N being its index from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<String>,
    /// From the start of the run to the start of the fault. The baseline is the first part of the run.
    #[serde(with = "units::serde_duration")]
    pub at: Duration,
    #[serde(rename = "for", with = "units::serde_duration")]
    pub lasts: Duration,
    /// From one start to the next; needs `repeat`.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub every: Option<Duration>,
    /// The number of its occurrences, which are called `name/1`, `name/2`, ...
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeat: Option<u32>,
    /// Only for a `link`: its latency and loss change step by step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    #[serde(flatten)]
    pub kind: FaultKind,
}

/// The latency and loss of a `link` change from these values to its own, in equal steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ramp {
    #[serde(with = "units::serde_duration")]
    pub over: Duration,
    /// `None` means zero.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// `None` means zero.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Share>,
}

/// What a fault does. `N` is a selector as a user writes it, or a [`NodeIndex`](crate::NodeIndex) once it is
/// checked.
///
/// A selector is a group (`validator`), one node (`validator-0`), `role:validator`, `region:NAME` or a random
/// pick: `random:2` of all nodes, `validator/random:2` of another selector's nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum FaultKind<N = String> {
    Partition {
        /// The sides. All links between two sides are cut.
        partition: Vec<Vec<N>>,
        /// The side of the nodes that no side names. When absent, every node must be named.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rest: Option<Rest>,
    },
    Cut {
        cut: Cut<N>,
    },
    Link {
        link: LinkChange<N>,
    },
    Kill {
        /// These nodes are killed, and started again with their data after the fault.
        kill: Vec<N>,
    },
    Pause {
        /// These nodes are stopped, and continue after the fault.
        pause: Vec<N>,
    },
    Restart {
        /// These nodes are terminated, and started again with their data after the fault.
        restart: Vec<N>,
    },
    Leave {
        /// As `restart`, but each repeat picks anew.
        leave: Vec<N>,
    },
    Join {
        /// These nodes are away during the fault, and then join without data. Each repeat picks anew.
        join: Vec<N>,
    },
    Clock {
        /// The wall clocks of these nodes are off by `offset` during the fault.
        clock: Vec<N>,
        offset: Offset,
    },
    SlowDisk {
        /// Each write of these nodes' logs is delayed during the fault.
        disk: Vec<N>,
        #[serde(with = "units::serde_duration")]
        delay: Duration,
    },
    FullDisk {
        /// Each write of these nodes' logs fails, so they exit. They are started again with their data after
        /// the fault.
        disk: Vec<N>,
        /// Always true.
        full: bool,
    },
}

impl<N> FaultKind<N> {
    /// The fault of the nodes' processes, and the nodes; `None` if their processes keep running.
    pub fn of_nodes(&self) -> Option<(NodeFault, &[N])> {
        match self {
            Self::Kill { kill } => Some((NodeFault::Kill, kill)),
            Self::Pause { pause } => Some((NodeFault::Pause, pause)),
            Self::Restart { restart } => Some((NodeFault::Restart, restart)),
            Self::Leave { leave } => Some((NodeFault::Leave, leave)),
            Self::Join { join } => Some((NodeFault::Join, join)),
            Self::FullDisk { disk, .. } => Some((NodeFault::FullDisk, disk)),
            Self::Partition { .. }
            | Self::Cut { .. }
            | Self::Link { .. }
            | Self::Clock { .. }
            | Self::SlowDisk { .. } => None,
        }
    }
}

/// A fault that stops or ends the process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeFault {
    /// It is stopped (SIGSTOP).
    Pause,
    /// It exits, since it cannot write.
    FullDisk,
    /// It exits, and forgets its data.
    Join,
    /// As `Restart`.
    Leave,
    /// It is terminated (SIGTERM).
    Restart,
    /// It is killed (SIGKILL).
    Kill,
}

impl NodeFault {
    /// The name that messages use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Pause => "pause",
            Self::FullDisk => "full disk",
            Self::Restart => "restart",
            Self::Leave => "leave",
            Self::Join => "join",
            Self::Kill => "kill",
        }
    }

    /// The state of the process during the fault, as `status` shows it.
    pub fn state(self) -> &'static str {
        match self {
            Self::Pause => "paused",
            Self::FullDisk => "exited (1)",
            Self::Restart | Self::Leave | Self::Join => "exited",
            Self::Kill => "killed (9)",
        }
    }

    /// Whether the process can take a while to end.
    pub fn is_gradual(self) -> bool {
        match self {
            Self::Pause | Self::Kill => false,
            Self::FullDisk | Self::Restart | Self::Leave | Self::Join => true,
        }
    }
}

/// Links from one set of nodes to another, both ways unless `one_way`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cut<N = String> {
    pub from: Vec<N>,
    pub to: Vec<N>,
    /// Only packets from `from` to `to` are dropped.
    #[serde(default)]
    pub one_way: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", untagged)]
pub enum Rest {
    /// The side with this index, from 0.
    Side(usize),
    /// `bridge`: the nodes reach every side, and may relay messages between sides. `isolate`: each node is a
    /// side of its own. Else a group or node: they join its side.
    Word(String),
}

/// What must be observed, else the run fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Expectation {
    /// From `within` after the fault's start until its heal, no node finalizes a block.
    #[serde(rename_all = "camelCase")]
    Stall {
        #[serde(with = "units::serde_duration")]
        within: Duration,
        /// The fault's name; by default the last to start.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// At most `within` after the fault's heal, every node finalizes a block higher than all before the heal.
    #[serde(rename_all = "camelCase")]
    Recover {
        #[serde(with = "units::serde_duration")]
        within: Duration,
        /// The fault's name; by default the last to heal.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// The chain's highest final height rises at least once in every `within`.
    Progress {
        #[serde(default = "Expectation::default_progress", with = "units::serde_duration")]
        within: Duration,
    },
    /// At most `within` after the fault's heal, the best branches of all nodes have one block that is higher than all before the heal.
    Converge {
        #[serde(with = "units::serde_duration")]
        within: Duration,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        after: Option<String>,
    },
    /// Limits for the mined blocks that lose.
    Forks(ForkLimits),
    /// No two nodes finalize different blocks at one height.
    Agreement {},
    /// No two nodes compute different states from one block.
    Validity {},
    /// From the baseline's end to the run's: limits for the latency of the load's finalized transfers.
    Latency(LatencyLimits),
    /// From the baseline's end to the run's: how many of the load's transfers are finalized a second.
    #[serde(rename_all = "camelCase")]
    Throughput {
        at_least: u32,
    },
    /// None of these nodes is without an honest outbound peer for longer than `within`.
    HonestPeer {
        of: Vec<String>,
        #[serde(with = "units::serde_duration")]
        within: Duration,
    },
    /// Spies guess the origin of at most this share of the load's transfers.
    #[serde(rename_all = "camelCase")]
    Anonymity {
        guessed_at_most: Share,
    },
    Download(crate::Download),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ForkLimits {
    /// Blocks of one branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deepest: Option<u32>,
    /// Of all mined blocks.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stale: Option<Share>,
}

/// The longest time from the submission of a transfer to its finality, by percentile.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LatencyLimits {
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p50: Option<Duration>,
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p90: Option<Duration>,
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub p99: Option<Duration>,
}

impl LatencyLimits {
    /// The configured limits: name, share of the transfers, limit.
    pub fn given(&self) -> impl Iterator<Item = (&'static str, f64, Duration)> {
        [("p50", 0.5, self.p50), ("p90", 0.9, self.p90), ("p99", 0.99, self.p99)]
            .into_iter()
            .filter_map(|(name, share, limit)| Some((name, share, limit?)))
    }
}

impl Expectation {
    pub const DEFAULT_PROGRESS: Duration = Duration::from_secs(5);

    fn default_progress() -> Duration {
        Self::DEFAULT_PROGRESS
    }
}

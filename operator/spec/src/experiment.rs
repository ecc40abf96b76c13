//! Experiments: the faults of a testnet, and what is expected of its chain.

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::experiment::{MAX_EXPECTATIONS, MAX_FAULTS, MAX_TTL_SECONDS};
use crate::crd::rules;
use crate::expectation::Expectation;
use crate::form::{HasForm as _, Written, at_least, between, label, list, selectors, some_name};
use crate::links::LinkChange;
use crate::problem::Origin;
use crate::read;
use crate::software::{Upgrade, is_relative};
use crate::units::{self, Offset, Share};

/// Faults at set times, and what is expected of the chain. Without `expect` it is a plain fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(schema = rules::experiment())]
pub struct Experiment {
    #[field(skip)]
    pub name: String,
    /// The name of the Testnet, in the same namespace.
    #[field(need = "testnet: quickstart", form = some_name("a testnet's name"), or = String::new())]
    pub testnet: String,
    /// What is broken, and when; at most 100 faults.
    #[serde(default)]
    #[field(form = list("faults", MAX_FAULTS, || Fault::form().or(read::stand_in)), or = Vec::new())]
    pub faults: Vec<Fault>,
    /// What must be observed, else the run fails; at most 100 expectations.
    #[serde(default)]
    #[field(form = list("expectations", MAX_EXPECTATIONS, Expectation::form), or = Vec::new())]
    pub expect: Vec<Expectation>,
    /// How long the chain is observed before the first fault, up to 1h; 5s by default, or until
    /// the first fault if it starts sooner.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Duration>,
    /// How long the chain is observed after the last heal, at least; up to 1h, 2s by default.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub settle: Option<Duration>,
    /// Limits that end the run early, as Aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<Abort>,
    /// Whether an honest node may exit without a fault; by default that fails the run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub allow_exits: bool,
    /// Seconds from the end of the run until the object is deleted; never by default. Can be changed at any
    /// time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(0, MAX_TTL_SECONDS))]
    pub ttl_seconds_after_finished: Option<u32>,
    /// The folder of its file, if [`Self::runs_a_path`]. It is not written.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub folder: Option<PathBuf>,
    /// Where it was read, for the lines of later problems. Not part of its value.
    #[serde(skip)]
    #[field(skip)]
    pub origin: Origin,
}

/// Beyond these limits the faults are healed, and the run is Aborted. A fork ends every run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(check = read::experiment::abort_has_limit, schema = json!({ "minProperties": 1 }))]
pub struct Abort {
    /// The longest time in which no node finalizes a block, such as 60s; 1s to 1h.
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

    /// What its upgrades lead to, with the index of each fault.
    pub fn upgrades(&self) -> impl Iterator<Item = (usize, &Upgrade)> {
        self.faults.iter().enumerate().filter_map(|(n, fault)| match &fault.kind {
            FaultKind::Upgrade { to, .. } => Some((n, &**to)),
            _ => None,
        })
    }

    /// Whether it has a script, or an upgrade names a program by a relative path. Both need [`Self::folder`].
    pub fn runs_a_path(&self) -> bool {
        let has_script = self.expect.iter().any(|one| matches!(one, Expectation::Script(_)));
        has_script || self.upgrades().filter_map(|(_, to)| to.program.as_deref()).any(is_relative)
    }

    /// As configured; by default 2 s, or zero for a plain fault. A new version needs the time to exit.
    pub fn settle(&self) -> Duration {
        match self.settle {
            Some(given) => given,
            None if self.expect.is_empty() && self.upgrades().next().is_none() => Duration::ZERO,
            None => Self::DEFAULT_SETTLE,
        }
    }
}

/// One fault: what, when and for how long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(check = read::fault::has_times, schema = rules::fault())]
pub struct Fault {
    /// The name that `after` refers to; by default `fault-N`, N being its index from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = label())]
    pub name: Option<String>,
    /// When it starts, up to 24h from the start of the run. The baseline is the first part of the run.
    #[serde(with = "units::serde_duration")]
    #[field(or = Duration::ZERO)]
    pub at: Duration,
    /// In place of `at`: it starts when the block of this height is final on some node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = at_least(1))]
    pub height: Option<u64>,
    /// How long it lasts, 1s to 24h. An `upgrade` keeps its nodes down for so long; 1s by default.
    #[serde(rename = "for", with = "units::serde_duration")]
    #[field(name = "for", or = Fault::SHORTEST)]
    pub lasts: Duration,
    /// Time from one start to the next, at least 1s longer than `for`; needs `repeat`.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub every: Option<Duration>,
    /// The number of its occurrences, 1 to 100; they are called `name/1`, `name/2`, ...
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, 100))]
    pub repeat: Option<u32>,
    /// Only for a `link`: its latency and loss change from these values to its own, in equal steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    #[serde(flatten)]
    #[field(flatten = read::fault::Action, with = read::fault::kind, or = FaultKind::Kill { kill: Vec::new() })]
    pub kind: FaultKind,
}

impl Fault {
    /// A shorter fault cannot be proven.
    pub const SHORTEST: Duration = Duration::from_secs(1);
}

/// The latency and loss of a `link` change from these values to its own, in equal steps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Ramp {
    /// Duration of the change, from 1s; at least 2s less than `for`.
    #[serde(with = "units::serde_duration")]
    #[field(need = "over: 10s")]
    pub over: Duration,
    /// The latency at the start; 0 by default.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// The loss at the start, such as 1%; 0 by default.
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
    /// As `Kill`, for one process of each node. It stands first, since the first variant that fits is read.
    KillOne {
        kill: Vec<N>,
        process: String,
    },
    /// As `Pause`, for one process of each node.
    PauseOne {
        pause: Vec<N>,
        process: String,
    },
    Upgrade {
        /// These nodes are terminated, and started with their data and another program or image.
        upgrade: Vec<N>,
        to: Box<Upgrade>,
        /// One node after the other, with this pause. Always `None` once it is checked: each turn is a fault then.
        #[serde(
            rename = "inTurn",
            default,
            with = "units::serde_duration_option",
            skip_serializing_if = "Option::is_none"
        )]
        in_turn: Option<Duration>,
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
            Self::Upgrade { upgrade, .. } => Some((NodeFault::Upgrade, upgrade)),
            Self::KillOne { .. }
            | Self::PauseOne { .. }
            | Self::Partition { .. }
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
    /// As `Restart`, into another program or image.
    Upgrade,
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
            Self::Upgrade => "upgrade",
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
            Self::Restart | Self::Upgrade | Self::Leave | Self::Join => "exited",
            Self::Kill => "killed (9)",
        }
    }

    /// Whether it asks the node to shut down. The `for` of such a fault counts from when the node is down.
    pub fn is_shutdown(self) -> bool {
        matches!(self, Self::Restart | Self::Upgrade | Self::Leave | Self::Join)
    }

    /// Whether the process can take a while to end.
    pub fn is_gradual(self) -> bool {
        match self {
            Self::Pause | Self::Kill => false,
            Self::FullDisk | Self::Restart | Self::Upgrade | Self::Leave | Self::Join => true,
        }
    }
}

/// Links from one set of nodes to another, both ways unless `one_way`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Cut<N = String> {
    /// Nodes or groups.
    #[field(need = "from: [validator-0]", form = selectors())]
    pub from: Vec<N>,
    /// Nodes or groups.
    #[field(need = "to: [validator-1]", form = selectors())]
    pub to: Vec<N>,
    /// Drops only packets from `from` to `to`; false by default.
    #[serde(default)]
    #[field(or = false)]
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

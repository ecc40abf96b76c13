//! The `Experiment` document, which lists the faults to inject and the expectations of the chain.

use std::{path::PathBuf, time::Duration};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::check::experiment::{MAX_EXPECTATIONS, MAX_FAULTS, MAX_TTL_SECONDS};
use crate::checks::fault_name;
use crate::crash_point::CrashPoint;
use crate::crd::rules;
use crate::expectation::Expectation;
use crate::form::{
    HasForm as _, Written, at_least, between, label, list, positive_duration, selectors, some_name, words,
};
use crate::interpose::DiskErrors;
use crate::links::LinkChange;
use crate::problem::Origin;
use crate::read;
use crate::software::{Upgrade, is_relative};
use crate::trigger::{Halt, LogTrigger, Milestone};
use crate::units::{self, Offset, Share};

/// A list of timed faults, and of expectations that the chain must meet. A crash, a fork or lost final blocks
/// fail the run even without `expect`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(schema = rules::experiment())]
pub struct Experiment {
    #[field(skip)]
    pub name: String,
    /// The name of the Testnet, in the same namespace.
    #[field(need = "testnet: quickstart", form = some_name("a testnet's name"), or = String::new())]
    pub testnet: String,
    /// The faults to inject, at most 100.
    #[serde(default)]
    #[field(form = list("faults", MAX_FAULTS, || Fault::form().or(read::placeholder)), or = Vec::new())]
    pub faults: Vec<Fault>,
    /// The expectations that the chain must meet for the run to pass, at most 100.
    #[serde(default)]
    #[field(form = list("expectations", MAX_EXPECTATIONS, Expectation::form), or = Vec::new())]
    pub expect: Vec<Expectation>,
    /// How long the chain is observed before the first fault, up to 1h. The default is 5s, or the time until
    /// the first fault if that is shorter.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub baseline: Option<Duration>,
    /// The minimum time for which the chain is observed after the last heal, up to 1h. The default is 2s.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub settle: Option<Duration>,
    /// Limits that end the run early with the verdict Aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<Abort>,
    /// Whether an honest node may exit without a fault as the cause. By default, such an exit fails the run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub allow_exits: bool,
    /// Whether the result lists the disk calls of each node by phase, as `netsplit crash-points` prints them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    #[field(or = false)]
    pub list_crash_points: bool,
    /// The object is deleted this many seconds after the run ends. By default, it is kept. This field can be
    /// changed at any time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(0, MAX_TTL_SECONDS))]
    pub ttl_seconds_after_finished: Option<u32>,
    /// The folder of the experiment's file, which is set if [`Self::runs_a_path`]. Users cannot set this
    /// field.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(skip)]
    pub folder: Option<PathBuf>,
    /// The source of the document, which gives later problems their lines. It is ignored in comparisons.
    #[serde(skip)]
    #[field(skip)]
    pub origin: Origin,
}

/// The limits beyond which the faults are healed and the run ends as Aborted. A fork always ends a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(check = read::experiment::abort_has_limit, schema = json!({ "minProperties": 1 }))]
pub struct Abort {
    /// The run is aborted if no node finalizes a block for longer than this, from 1s to 1h.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub silent: Option<Duration>,
}

impl Experiment {
    /// The longest `for` of a fault.
    pub const LONGEST_FAULT: Duration = Duration::from_hours(24);
    pub const DEFAULT_BASELINE: Duration = Duration::from_secs(5);
    pub const DEFAULT_SETTLE: Duration = Duration::from_secs(2);

    /// Returns the length of the baseline. The default is 5 s, or the time until the first fault or script if
    /// that is shorter. It is zero if a step waits for an event that may come at once.
    pub fn baseline(&self) -> Duration {
        if let Some(given) = self.baseline {
            return given;
        }
        let faults = self.faults.iter().filter(|fault| fault.after.is_none()).map(|fault| fault.at);
        let scripts = self.expect.iter().filter_map(|one| match one {
            Expectation::Script(script) => script.height.map(|_| Duration::ZERO).or(script.at),
            _ => None,
        });
        faults.chain(scripts).fold(Self::DEFAULT_BASELINE, Duration::min)
    }

    /// Returns the target of each upgrade, with the index of its fault.
    pub fn upgrades(&self) -> impl Iterator<Item = (usize, &Upgrade)> {
        self.faults.iter().enumerate().filter_map(|(n, fault)| match &fault.kind {
            FaultKind::Upgrade { to, .. } => Some((n, &**to)),
            _ => None,
        })
    }

    /// Returns whether the experiment has a script, or an upgrade that names a program by a relative path.
    /// Both need [`Self::folder`].
    pub fn runs_a_path(&self) -> bool {
        let has_script = self.expect.iter().any(|one| matches!(one, Expectation::Script(_)));
        has_script || self.upgrades().filter_map(|(_, to)| to.program.as_deref()).any(is_relative)
    }

    /// Returns the settle time. The default is 2 s.
    pub fn settle(&self) -> Duration {
        self.settle.unwrap_or(Self::DEFAULT_SETTLE)
    }
}

/// One fault: what it does, when it starts, and how long it lasts.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
#[field(check = read::fault::has_times, schema = rules::fault())]
pub struct Fault {
    /// The name by which an expectation's `after` refers to the fault. The default is `fault-N`, with N
    /// counted from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = label())]
    pub name: Option<String>,
    /// When the fault starts, up to 24h from the start of the run. The baseline counts as part of the run.
    #[serde(with = "units::serde_duration")]
    #[field(or = Duration::ZERO)]
    pub at: Duration,
    /// An alternative to `at`: the fault starts when the block at this height is final on any node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = at_least(1))]
    pub height: Option<u64>,
    /// An alternative to `at`: the fault starts when a node logs a matching line.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub log: Option<LogTrigger>,
    /// An alternative to `at`: the fault starts when the fault with this name, which is listed earlier, has
    /// ended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = fault_name())]
    pub after: Option<String>,
    /// With `after`, the time from the end of that fault to the start of this one, up to 24h. The default is
    /// 0.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub wait: Option<Duration>,
    /// With `after` or `repeat`, the pause before the fault begins only when the nodes of the previous fault
    /// answer again (`answer`) or have a new block (`progress`).
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = words("event", &Milestone::ALL, Milestone::as_str))]
    pub awaits: Option<Milestone>,
    /// An alternative to `at` for an `upgrade`: each node is upgraded once it has halted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub halt: Option<Halt>,
    /// Starts a `kill` or `powerOff` of one node exactly before a disk call. With `at` or another event, the calls
    /// are counted from then on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub before: Option<CrashPoint>,
    /// How long the fault lasts, from 1s to 24h. For an `upgrade`, it is how long the nodes stay down, and
    /// the default is 1s.
    #[serde(rename = "for", with = "units::serde_duration")]
    #[field(name = "for", or = Fault::SHORTEST)]
    pub lasts: Duration,
    /// With `repeat`, the time from one start of the fault to the next. It must be at least 1s longer than
    /// `for`.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub every: Option<Duration>,
    /// How many times the fault occurs, from 1 to 100. The occurrences are called `name/1`, `name/2`, and so
    /// on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = between(1, 100))]
    pub repeat: Option<u32>,
    /// Makes the latency and loss of a `link` fault change gradually, in equal steps from these starting
    /// values.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    /// With `restart`, kills the nodes that are still shutting down this long after SIGTERM, from 1ms to 10m.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    #[field(form = positive_duration())]
    pub kill_after: Option<Duration>,
    #[serde(flatten)]
    #[field(flatten = read::fault::Action, with = read::fault::kind, or = FaultKind::Kill { kill: Vec::new() })]
    pub kind: FaultKind,
}

impl Fault {
    /// The shortest `for` of a fault. A shorter fault cannot be proven.
    pub const SHORTEST: Duration = Duration::from_secs(1);

    /// Returns a fault without a name that occurs once, at a fixed time.
    pub fn timed(at: Duration, lasts: Duration, kind: FaultKind) -> Self {
        Self {
            name: None,
            at,
            height: None,
            log: None,
            after: None,
            wait: None,
            awaits: None,
            halt: None,
            before: None,
            lasts,
            every: None,
            repeat: None,
            ramp: None,
            kill_after: None,
            kind,
        }
    }

    /// Returns the fault's name, or its default ID if it has none. `index` is its position in the experiment.
    pub fn id(&self, index: usize) -> String {
        self.name.clone().unwrap_or_else(|| Self::default_id(index))
    }

    pub(crate) fn default_id(index: usize) -> String {
        format!("fault-{index}")
    }

    /// Returns whether an event starts the fault, so that `at` is only its earliest start.
    pub fn has_trigger(&self) -> bool {
        self.height.is_some()
            || self.log.is_some()
            || self.after.is_some()
            || self.halt.is_some()
            || self.before.is_some()
    }
}

/// A gradual change of a `link` fault's latency and loss, in equal steps from these values to the fault's
/// own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
pub struct Ramp {
    /// How long the change takes. It must be at least 1s, and at least 2s less than `for`.
    #[serde(with = "units::serde_duration")]
    #[field(need = "over: 10s")]
    pub over: Duration,
    /// The latency at the start of the ramp. The default is 0.
    #[serde(default, with = "units::serde_duration_option", skip_serializing_if = "Option::is_none")]
    pub latency: Option<Duration>,
    /// The loss at the start of the ramp, such as 1%. The default is 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub loss: Option<Share>,
}

/// The action of a fault. `N` is a selector as a user writes it, or a [`NodeIndex`](crate::NodeIndex) after
/// validation.
///
/// A selector is a group (`validator`), one node (`validator-0`), `role:validator`, `region:NAME` or a random
/// pick. `random:2` picks from all nodes, and `validator/random:2` from another selector's nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum FaultKind<N = String> {
    Partition {
        /// The sides of the partition. All links between different sides are cut.
        partition: Vec<Vec<N>>,
        /// Where to put the nodes that `partition` does not name. If this is absent, every node must be
        /// named.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rest: Option<Rest>,
    },
    Cut {
        cut: Cut<N>,
    },
    Link {
        link: LinkChange<N>,
    },
    /// Like `Kill`, but for one process of each node. It must come before `Kill`, because serde reads the
    /// first variant that fits.
    KillOne {
        kill: Vec<N>,
        process: String,
    },
    /// Like `Pause`, but for one process of each node.
    PauseOne {
        pause: Vec<N>,
        process: String,
    },
    /// Like `Restart`, but for one process of each node.
    RestartOne {
        restart: Vec<N>,
        process: String,
    },
    Upgrade {
        /// These nodes are shut down, and restarted with their data and another program or image.
        upgrade: Vec<N>,
        /// The only process of each node that is upgraded, while the others keep running.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        process: Option<String>,
        to: Box<Upgrade>,
        /// The pause between the nodes of a rolling upgrade. It is always `None` after validation, which
        /// makes each node's turn a separate fault.
        #[serde(
            rename = "inTurn",
            default,
            with = "units::serde_duration_option",
            skip_serializing_if = "Option::is_none"
        )]
        in_turn: Option<Duration>,
    },
    Kill {
        /// These nodes are killed, and restarted with their data after the fault.
        kill: Vec<N>,
    },
    PowerOff {
        /// These nodes are killed, lose what they have not synced, and are restarted after the fault.
        #[serde(rename = "powerOff")]
        power_off: Vec<N>,
        /// Whether a part of the unsynced changes survives, as the seed determines.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        torn: bool,
    },
    Pause {
        /// These nodes are paused, and resumed after the fault.
        pause: Vec<N>,
    },
    Restart {
        /// These nodes are shut down gracefully, and restarted with their data after the fault.
        restart: Vec<N>,
    },
    Leave {
        /// These nodes are treated as in `restart`, but random selectors pick again for each occurrence.
        leave: Vec<N>,
    },
    Join {
        /// These nodes are down during the fault, and then join without their data. Random selectors pick
        /// again for each occurrence.
        join: Vec<N>,
    },
    Clock {
        /// The wall clocks of these nodes are shifted by `offset` during the fault.
        clock: Vec<N>,
        offset: Offset,
    },
    SlowDisk {
        /// These nodes' syncs are delayed. On the built-in chain, the writes to their consensus logs are.
        disk: Vec<N>,
        #[serde(with = "units::serde_duration")]
        delay: Duration,
    },
    FullDisk {
        /// These nodes' disks have no space. A node that exits is restarted with its data after the fault.
        disk: Vec<N>,
        /// This field is always true.
        full: bool,
    },
    FailingDisk {
        /// These nodes get I/O errors. A node that exits is restarted with its data after the fault.
        disk: Vec<N>,
        errors: DiskErrors,
    },
}

impl<N> FaultKind<N> {
    /// Returns how the fault suspends nodes, and which nodes. Returns `None` if it suspends no node as a
    /// whole. A full disk is certain to end only a node of the built-in chain.
    pub fn of_nodes(&self) -> Option<(NodeFault, &[N])> {
        match self {
            Self::Kill { kill } => Some((NodeFault::Kill, kill)),
            Self::PowerOff { power_off, .. } => Some((NodeFault::PowerOff, power_off)),
            Self::Pause { pause } => Some((NodeFault::Pause, pause)),
            Self::Restart { restart } => Some((NodeFault::Restart, restart)),
            Self::Leave { leave } => Some((NodeFault::Leave, leave)),
            Self::Join { join } => Some((NodeFault::Join, join)),
            Self::FullDisk { disk, .. } => Some((NodeFault::FullDisk, disk)),
            Self::Upgrade { upgrade, process: None, .. } => Some((NodeFault::Upgrade, upgrade)),
            Self::Upgrade { .. }
            | Self::RestartOne { .. }
            | Self::KillOne { .. }
            | Self::PauseOne { .. }
            | Self::Partition { .. }
            | Self::Cut { .. }
            | Self::Link { .. }
            | Self::Clock { .. }
            | Self::SlowDisk { .. }
            | Self::FailingDisk { .. } => None,
        }
    }
}

/// A fault that pauses or ends the process of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum NodeFault {
    /// The disk of a declared chain's node is full or returns errors. The node may exit, or keep running.
    FailingDisk,
    /// The node is paused (SIGSTOP).
    Pause,
    /// The node exits because it cannot write.
    FullDisk,
    /// The node is shut down, and loses its data.
    Join,
    /// The node is shut down as for `Restart`, and restarts with another program or image.
    Upgrade,
    /// The node is shut down as for `Restart`.
    Leave,
    /// The node is shut down gracefully (SIGTERM).
    Restart,
    /// The node is killed (SIGKILL).
    Kill,
    /// The node is killed, and loses what it has not synced.
    PowerOff,
}

impl NodeFault {
    /// Returns the name that messages use.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::FailingDisk => "failing disk",
            Self::Pause => "pause",
            Self::FullDisk => "full disk",
            Self::Restart => "restart",
            Self::Upgrade => "upgrade",
            Self::Leave => "leave",
            Self::Join => "join",
            Self::Kill => "kill",
            Self::PowerOff => "power off",
        }
    }

    /// Returns the state of the process during the fault, as `status` shows it.
    pub fn state(self) -> &'static str {
        match self {
            Self::FailingDisk => "running or exited",
            Self::Pause => "paused",
            Self::FullDisk => "exited (1)",
            Self::Restart | Self::Upgrade | Self::Leave | Self::Join => "exited",
            Self::Kill | Self::PowerOff => "killed (9)",
        }
    }

    /// Returns whether the fault ends the node with SIGKILL.
    pub fn is_kill(self) -> bool {
        matches!(self, Self::Kill | Self::PowerOff)
    }

    /// Returns whether the fault asks the node to shut down. The `for` of such a fault counts from the moment
    /// when the node is down.
    pub fn is_shutdown(self) -> bool {
        matches!(self, Self::Restart | Self::Upgrade | Self::Leave | Self::Join)
    }

    /// Returns whether the process can take a while to exit.
    pub fn is_gradual(self) -> bool {
        match self {
            Self::Pause | Self::Kill | Self::PowerOff => false,
            Self::FailingDisk | Self::FullDisk | Self::Restart | Self::Upgrade | Self::Leave | Self::Join => {
                true
            }
        }
    }
}

/// The links to cut between two sets of nodes. Both directions are cut unless `oneWay` is set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct Cut<N = String> {
    /// The nodes or groups at one end of the links.
    #[field(need = "from: [validator-0]", form = selectors())]
    pub from: Vec<N>,
    /// The nodes or groups at the other end of the links.
    #[field(need = "to: [validator-1]", form = selectors())]
    pub to: Vec<N>,
    /// If true, only the packets from `from` to `to` are dropped. The default is false.
    #[serde(default)]
    #[field(or = false)]
    pub one_way: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", untagged)]
pub enum Rest {
    /// The remaining nodes join the side with this index, counted from 0.
    Side(usize),
    /// With `bridge`, the remaining nodes reach every side, and may relay messages between sides. With
    /// `isolate`, each of them is a side of its own. Any other word names a group or node whose side they
    /// join.
    Word(String),
}

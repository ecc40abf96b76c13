//! An experiment in which every name is resolved to a node of its testnet, so that planning cannot fail.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::expectation::LatencyLimits;
use crate::experiment::{Abort, FaultKind, Ramp};
use crate::units;

/// A node's place in the testnet: groups in the order of the spec, ordinals in order within each.
pub type NodeIndex = usize;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidExperiment {
    pub name: String,
    pub testnet: String,
    /// All nodes of the testnet, by index.
    pub nodes: Vec<String>,
    /// The testnet's pause between blocks: a stall is only visible after several of them.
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
    /// The places in `expect` of each `stall`, `recover` and `converge` that names no fault. These also cover the
    /// earlier turns of their fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub without_after: Vec<usize>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<Abort>,
    /// An honest node may exit without a fault.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub allow_exits: bool,
    #[serde(default)]
    pub finality: Finality,
    /// See [`Testnet::extra_shutdown_time`](crate::Testnet::extra_shutdown_time).
    #[serde(default, with = "units::serde_duration", skip_serializing_if = "Duration::is_zero")]
    pub extra_shutdown_time: Duration,
    /// The testnet was started for this run, so all that its nodes have done belongs to the run. Only the caller knows
    /// that: the check leaves it false.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub begins_with_testnet: bool,
}

/// What it takes for a block of a testnet to become final.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finality {
    /// Its validators or miners, ascending.
    pub makers: Vec<NodeIndex>,
    /// How many of them have to take part; `None` where stake or work decides.
    pub quorum: Option<usize>,
    /// The blocks that must follow a mined one; 0 if a block is final at once.
    pub depth: u32,
}

/// A random selector of a fault, and its nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pick {
    /// The fault's id.
    pub fault: String,
    /// `validator/random:2`.
    pub selector: String,
    /// Ascending.
    pub nodes: Vec<NodeIndex>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ValidFault {
    /// Unique in its experiment: its name or `fault-N`, followed by `/1`, `/2`, ... if the fault repeats.
    pub id: String,
    /// With a `trigger` it is a guess, for previews.
    #[serde(with = "units::serde_duration")]
    pub at: Duration,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trigger: Option<Trigger>,
    #[serde(with = "units::serde_duration")]
    pub lasts: Duration,
    /// For a `link` only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<Ramp>,
    /// Its lists of nodes are sorted and have no duplicates. The `rest` of a `partition` is resolved and
    /// always `None`: a node on no side keeps all its links.
    pub kind: FaultKind<NodeIndex>,
    /// With it, `kind` is an assumption until the fault begins.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub live: Option<LiveFault>,
}

/// What starts a fault whose time is not known beforehand.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub enum Trigger {
    /// This height is final on some node, and the run is at least `earliest_ms` old.
    Height { height: u64, earliest_ms: u64 },
    /// The fault before it in the list has been healed for so long, and is seen to be over.
    AfterPrevious { pause_ms: u64 },
}

/// What [`resolve`](crate::resolve) needs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LiveFault {
    pub(crate) scope: String,
    pub(crate) path: String,
    pub(crate) kind: FaultKind,
}

impl LiveFault {
    /// Replaces what an upgrade leads to.
    pub fn upgrade_to(&mut self, located: &crate::Upgrade) {
        if let FaultKind::Upgrade { to, .. } = &mut self.kind {
            located.clone_into(to);
        }
    }
}

impl ValidFault {
    /// When it heals, from the start of the run.
    pub fn heals_at(&self) -> Duration {
        self.at.saturating_add(self.lasts)
    }
}

/// `fault` is an index into [`ValidExperiment::faults`].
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
    /// Transfers a second.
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

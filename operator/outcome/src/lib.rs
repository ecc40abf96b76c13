//! The outcome of an experiment: the document that `netsplit run --json` prints. It is plain data, which
//! `netsplit-engine` fills in and `netsplit-report` shows.

mod graph;
pub mod migration;
mod mining;
#[cfg(feature = "sample")]
pub mod sample;
mod software;

use std::{collections::BTreeMap, fmt};

pub use netsplit_plan::experiment::{Crash, LostFile, LostKind, MeasuredPace, PowerLoss, Recovery};
use netsplit_plan::experiment::{ExitCause, ExitEvent, TimelineEvent, Verdict};
use netsplit_spec::{CallKind, CrashPhase, Links};
use serde::{Deserialize, Serialize};
use serde_json::Value;

pub use self::{
    graph::{Edge, Edges, Graph},
    mining::{Fork, ForkBlock, Miner, Mining},
    software::{Ran, short_digest, with_overlay},
};

/// The outcome of one run. The JSON keys are stable: you may add keys, but never rename one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct RunOutcome {
    pub experiment: String,
    pub testnet: String,
    /// The start of the run in Unix milliseconds. The timeline's `atMs` counts from here.
    pub started_ms: u64,
    pub verdict: Verdict,
    /// What the reader must know in order not to misread the verdict; `netsplit run` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    pub faults: Vec<FaultOutcome>,
    pub nodes: Vec<NodeOutcome>,
    /// The software that the nodes ran, in chronological order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub software: Vec<Ran>,
    /// The connections between `nodes` before the first fault. It is absent if this process did not observe
    /// that period.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub graph: Option<Graph>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cost: Option<Cost>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub mining: Option<Mining>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pace: Option<MeasuredPace>,
    /// The figures of the testnet's load while the experiment ran. They are absent if there was no load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub load: Option<Value>,
    /// The background calls during the run, by name.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub background: BTreeMap<String, BackgroundCalls>,
    pub timeline: Vec<TimelineEvent>,
    /// The exits of the nodes' processes, with `atMs` as in the timeline.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub exits: Vec<ExitEvent>,
    /// The nodes that hung while no fault was active, if the run did not pass; `netsplit run` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hangs: Vec<netsplit_plan::Hang>,
    /// What each `powerOff` took back on each of its nodes, oldest first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub power_losses: Vec<PowerLoss>,
    /// The call at which each fault with `before` found its node.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<Crash>,
    /// The disk calls of each node, if the experiment has `listCrashPoints`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crash_points: Vec<ListedPoints>,
    /// The links as configured and as measured: before the first fault, under each set of faults, and after
    /// the last fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub links: Vec<LinkSnapshot>,
    #[serde(default, skip_serializing_if = "Series::is_empty")]
    pub series: Series,
    /// The nodes' logs, if the run did not pass; `netsplit run` adds them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub logs: Vec<NodeLog>,
    /// The output of each script that was started.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub scripts: Vec<ScriptOutput>,
}

/// The average cost of a final block. The JSON keys are stable: you may add keys, but never rename one.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Cost {
    pub hashes: u64,
    pub cpu_seconds: f64,
}

impl fmt::Display for Cost {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("cost per final block, for all nodes together: ")?;
        // Only miners hash.
        if self.hashes > 0 {
            write!(f, "{} hashes of work and ", self.hashes)?;
        }
        write!(f, "{:.3} s of CPU", self.cpu_seconds)
    }
}

/// The background calls of one kind. The JSON keys are stable.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct BackgroundCalls {
    /// The number of calls that have ended, including the `errors`.
    pub calls: u64,
    pub errors: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
}

/// The distinct disk calls of one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ListedPoints {
    pub node: String,
    /// The points, in the order of the phases, and then in that of their first calls.
    pub points: Vec<ListedPoint>,
    /// The number of calls whose points are left out, because there were too many.
    pub unlisted_calls: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ListedPoint {
    pub phase: CrashPhase,
    pub process: String,
    pub call: CallKind,
    /// A pattern without the numbers and hashes of the path.
    pub path: String,
    /// How often the call came in this phase.
    pub calls: u64,
}

/// What a user's script has written.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct ScriptOutput {
    /// The text of the script's expectation, or `loadScript`.
    pub text: String,
    /// The end of the script's standard output and standard error.
    pub output: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultOutcome {
    pub id: String,
    /// A description of the fault's effect, and of its links or nodes.
    #[serde(default)]
    pub description: String,
    /// When the fault was applied, in milliseconds since the start of the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub applied_at_ms: Option<u64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub healed_at_ms: Option<u64>,
    /// The number of directed links that the fault cuts or changes.
    pub links: u64,
    /// The nodes that the fault affects, if it is a node fault.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    pub dropped: u64,
    pub proven: bool,
    pub evidence: String,
    #[serde(default)]
    pub recovery: Recovery,
}

impl FaultOutcome {
    /// Returns the ID without the experiment's name, such as `crash` or `crash/2`.
    pub fn name(&self) -> &str {
        self.id.split_once('/').map_or(self.id.as_str(), |(_, name)| name)
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeOutcome {
    pub name: String,
    pub final_height: u64,
    pub final_id: String,
    /// The highest resident memory that was measured during the run, if it is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peak_memory_bytes: Option<u64>,
    /// The node's processes, if it has sidecars.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub processes: Vec<ProcessOutcome>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ProcessOutcome {
    pub name: String,
    /// The highest resident memory of the process and its descendants, or 0 if it was never measured.
    pub peak_memory_bytes: u64,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeLog {
    pub node: String,
    /// The last state of the node's process, such as `exited (101)`. It is empty if the state is not known.
    pub state: String,
    /// The node's log file, relative to the folder of the report.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// A few lines of the log: the errors, and the last lines if the node has exited.
    pub lines: Vec<String>,
    /// The same selection from the output of each process, if the node has sidecars. It is not stored.
    #[serde(skip)]
    pub lines_by_process: BTreeMap<String, Vec<String>>,
}

/// A time series of the run, with a bounded number of points.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Series {
    pub points: Vec<Point>,
}

impl Series {
    fn is_empty(&self) -> bool {
        self.points.is_empty()
    }
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Point {
    /// The time of this point, in milliseconds since the start of the run.
    pub at_ms: u64,
    /// The final height of each node, in the order of `nodes`.
    pub final_heights: Vec<u64>,
    /// The height of each node's newest block, final or not, as the node last reported it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub heads: Vec<u64>,
    /// The number of transfers that have been finalized since the load started.
    pub committed: Option<u64>,
    /// The mean time from submission to finality, in milliseconds, of the transfers that were finalized since
    /// the previous point.
    pub latency_ms: Option<f64>,
}

/// All links as measured at one time.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkSnapshot {
    pub moment: String,
    /// The time of the snapshot, in milliseconds since the start of the run.
    pub at_ms: u64,
    #[serde(default)]
    pub counts: LinkCounts,
    /// The measured links. If there are very many, only some are listed, starting with those that are not as
    /// configured.
    pub links: Vec<LinkOutcome>,
}

/// How many links were measured at one time, by result.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub struct LinkCounts {
    pub as_asked: usize,
    pub cut: usize,
    /// The number of links that do not have enough probes yet.
    pub unknown: usize,
    pub not_as_asked: usize,
}

impl LinkCounts {
    pub fn of(links: &[LinkOutcome]) -> Self {
        let mut counts = Self::default();
        for link in links {
            *match link {
                _ if link.problem.is_some() => &mut counts.not_as_asked,
                _ if link.awaited.is_some() => &mut counts.unknown,
                _ if link.cut => &mut counts.cut,
                _ => &mut counts.as_asked,
            } += 1;
        }
        counts
    }

    pub fn measured(self) -> usize {
        self.as_asked + self.cut + self.unknown + self.not_as_asked
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LinkOutcome {
    pub from: String,
    pub to: String,
    pub asked: Links,
    /// Whether a fault cut the link.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cut: bool,
    /// The measured one-way latency, without jitter.
    pub measured_ms: Option<f64>,
    /// The part of the measured latency that a busy machine added. It is absent below 0.1 ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub late_ms: Option<f64>,
    pub lost_percent: Option<f64>,
    /// The percentage of the arrived probes that were duplicated. It is absent if none were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub duplicated_percent: Option<f64>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reordered_percent: Option<f64>,
    /// The measured rate in bits per second. It is absent unless the link has a rate that can be measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rate: Option<u64>,
    /// How the link differs from `asked`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The reason why it is not known yet whether the link matches `asked`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub awaited: Option<String>,
}

impl RunOutcome {
    /// Returns the outcome of a run of which nothing but the verdict is known.
    pub fn new(experiment: String, testnet: String, started_ms: u64, verdict: Verdict) -> Self {
        Self {
            experiment,
            testnet,
            started_ms,
            verdict,
            warnings: Vec::new(),
            faults: Vec::new(),
            nodes: Vec::new(),
            software: Vec::new(),
            graph: None,
            cost: None,
            mining: None,
            background: BTreeMap::new(),
            pace: None,
            load: None,
            timeline: Vec::new(),
            exits: Vec::new(),
            hangs: Vec::new(),
            power_losses: Vec::new(),
            crashes: Vec::new(),
            crash_points: Vec::new(),
            links: Vec::new(),
            series: Series::default(),
            logs: Vec::new(),
            scripts: Vec::new(),
        }
    }

    /// Returns whether the load ran on a chain that checks no signatures.
    pub fn is_load_unchecked(&self) -> bool {
        self.load.as_ref().is_some_and(|load| load.get("signaturesChecked") == Some(&Value::Bool(false)))
    }

    /// Returns the exits of the processes that outlasted their grace period, and got SIGKILL.
    pub fn forced_kills(&self) -> impl Iterator<Item = &ExitEvent> {
        self.exits.iter().filter(|event| event.exit.cause == ExitCause::GraceExpired)
    }

    /// Returns the document that `--json` prints, which omits the fields that only the report needs.
    #[must_use]
    pub fn brief(&self) -> Self {
        Self {
            series: Series::default(),
            links: Vec::new(),
            graph: self.graph.as_ref().map(Graph::brief),
            ..self.clone()
        }
    }
}

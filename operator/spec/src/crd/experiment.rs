//! The `Experiment` resource.

use kube_derive::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::schema::{self, Rule, TextOrNumber};
use super::status::Condition;
use super::testnet::LinksSpec;
use crate::check::MAX_NAME;
use crate::check::experiment::{MAX_EXPECTATIONS, MAX_FAULTS};
use crate::problem::Problems;

/// A fault's name with the number of its last occurrence.
const MAX_OCCURRENCE: usize = MAX_NAME + "/100".len();

pub(super) const RULES: &[Rule] = &[
    ("size(self.metadata.name) <= 40", "metadata.name: at most 40 characters are allowed"),
    (
        "!has(oldSelf.status) || !has(oldSelf.status.startedAt) || (self.spec.testnet == oldSelf.spec.testnet \
         && has(self.spec.faults) == has(oldSelf.spec.faults) \
         && (!has(self.spec.faults) || self.spec.faults == oldSelf.spec.faults) \
         && has(self.spec.expect) == has(oldSelf.spec.expect) \
         && (!has(self.spec.expect) || self.spec.expect == oldSelf.spec.expect) \
         && has(self.spec.baseline) == has(oldSelf.spec.baseline) \
         && (!has(self.spec.baseline) || self.spec.baseline == oldSelf.spec.baseline) \
         && has(self.spec.settle) == has(oldSelf.spec.settle) \
         && (!has(self.spec.settle) || self.spec.settle == oldSelf.spec.settle) \
         && has(self.spec.abort) == has(oldSelf.spec.abort) \
         && (!has(self.spec.abort) || self.spec.abort == oldSelf.spec.abort) \
         && (has(self.spec.allowExits) && self.spec.allowExits) == (has(oldSelf.spec.allowExits) && oldSelf.spec.allowExits))",
        "an experiment that has started cannot be changed: make another one, or delete it with its verdict and apply it again",
    ),
];

/// Faults at set times, and what is expected of the chain.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[kube(
    group = "netsplit.dev",
    version = "v1alpha1",
    kind = "Experiment",
    plural = "experiments",
    shortname = "exp",
    category = "netsplit",
    namespaced,
    derive = "PartialEq",
    status = "ExperimentStatus",
    doc = "Applies faults to a Testnet at set times, and judges what its chain does. Without `expect` it is a plain \
           fault.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Testnet", type_ = "string", json_path = ".spec.testnet"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Faults", type_ = "string", json_path = ".status.faultSummary"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reasons[0]")
)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("x-kubernetes-validations" = [{
    "rule": "(has(self.faults) && size(self.faults) > 0) || (has(self.expect) && size(self.expect) > 0)",
    "message": "spec has neither `faults` nor `expect`: there is nothing to do",
}]))]
pub struct ExperimentSpec {
    /// The name of the Testnet, in the same namespace.
    #[schemars(length(min = 1, max = 40))]
    pub testnet: String,
    /// What is broken, and when; at most 100 faults.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_FAULTS))]
    pub faults: Vec<FaultSpec>,
    /// What must be observed, else the run fails; at most 100 expectations.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    #[schemars(length(max = MAX_EXPECTATIONS))]
    pub expect: Vec<ExpectSpec>,
    /// How long the chain is observed before the first fault, up to 1h; 5s by default, or until
    /// the first fault if it starts sooner.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub baseline: Option<TextOrNumber>,
    /// How long the chain is observed after the last heal, at least; up to 1h, 2s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub settle: Option<TextOrNumber>,
    /// Limits that end the run early, as Aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub abort: Option<AbortSpec>,
    /// Whether an honest node may exit without a fault; by default that fails the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub allow_exits: Option<bool>,
    /// Seconds from the end of the run until the object is deleted; never by default. Can be changed at any
    /// time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub ttl_seconds_after_finished: Option<i32>,
}

/// Limits that end the run early. A fork ends every run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("minProperties" = 1))]
pub struct AbortSpec {
    /// The longest time in which no node finalizes a block, such as 60s; 1s to 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub silent: Option<TextOrNumber>,
}

/// One fault: what, when and for how long.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("x-kubernetes-validations" = [
    {
        "rule": "[has(self.partition), has(self.cut), has(self.link), has(self.kill), has(self.pause), has(self.restart), has(self.leave), has(self.join), has(self.clock), has(self.disk)].filter(given, given).size() == 1",
        "message": "a fault has one of `partition`, `cut`, `link`, `kill`, `pause`, `restart`, `leave`, `join`, `clock` and `disk`",
    },
    {
        "rule": "has(self.clock) == has(self.offset)",
        "message": "`clock` and `offset` go together: write both, or none",
    },
    {
        "rule": "has(self.disk) ? has(self.delay) != has(self.full) : !has(self.delay) && !has(self.full)",
        "message": "a `disk` has either `delay` or `full`, and no other fault has them",
    },
    {
        "rule": "has(self.every) == has(self.repeat)",
        "message": "`every` and `repeat` go together: write both, or none",
    },
    {
        "rule": "!has(self.rest) || has(self.partition)",
        "message": "only a `partition` has a `rest`: remove it",
    },
]))]
pub struct FaultSpec {
    /// The name that `after` refers to; by default `fault-N`, N being its index from 0.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 40), regex(pattern = "^[a-z0-9]([a-z0-9-]*[a-z0-9])?$"))]
    pub name: Option<String>,
    /// When it starts, up to 24h from the start of the run. The baseline is the first part of the run.
    #[schemars(schema_with = "schema::duration")]
    pub at: TextOrNumber,
    /// How long it lasts, 1s to 24h.
    #[serde(rename = "for")]
    #[schemars(schema_with = "schema::duration")]
    pub lasts: TextOrNumber,
    /// Time from one start to the next, at least 1s longer than `for`; needs `repeat`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub every: Option<TextOrNumber>,
    /// The number of its occurrences, 1 to 100; they are called `name/1`, `name/2`, ...
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1, max = 100))]
    pub repeat: Option<i32>,
    /// Only for a `link`: its latency and loss change from these values to its own, in equal steps.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ramp: Option<RampSpec>,
    /// The sides, each a list of nodes or groups. All links between two sides are cut.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::sides")]
    pub partition: Option<Vec<Vec<String>>>,
    /// The side of the nodes that no side names: `bridge`, `isolate`, a group or a side's number. When
    /// absent, every node must be named.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::rest")]
    pub rest: Option<TextOrNumber>,
    /// Cuts the links from one set of nodes to another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cut: Option<CutSpec>,
    /// Changes the links from one set of nodes to another.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub link: Option<LinkSpec>,
    /// Nodes or groups that are killed (SIGKILL), and started again after the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub kill: Option<Vec<String>>,
    /// Nodes or groups that are stopped (SIGSTOP), and continue after the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub pause: Option<Vec<String>>,
    /// Nodes or groups that are terminated (SIGTERM), and started again after the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub restart: Option<Vec<String>>,
    /// As `restart`, but each repeat picks its random nodes anew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub leave: Option<Vec<String>>,
    /// Nodes or groups that are away during the fault, and then join without data; no validators.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub join: Option<Vec<String>>,
    /// Nodes or groups whose wall clocks are off by `offset` during the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub clock: Option<Vec<String>>,
    /// Only for a `clock`: how far it is ahead, or behind if negative; 500ms to 1h.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::offset")]
    pub offset: Option<String>,
    /// Nodes or groups whose disks are slow (`delay`) or full (`full`) during the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::selectors")]
    pub disk: Option<Vec<String>>,
    /// Only for a `disk`: the delay of each write, 10ms to 10s.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub delay: Option<TextOrNumber>,
    /// Only for a `disk`: each write fails, so the nodes exit. They are started again after the fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub full: Option<bool>,
}

/// How the latency and loss of a `link` change, in equal steps.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RampSpec {
    /// Duration of the change, from 1s; at least 2s less than `for`.
    #[schemars(schema_with = "schema::duration")]
    pub over: TextOrNumber,
    /// The latency at the start; 0 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub latency: Option<TextOrNumber>,
    /// The loss at the start, such as 1%; 0 by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub loss: Option<TextOrNumber>,
}

/// Links from one set of nodes to another, in both directions unless `oneWay` is set.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct CutSpec {
    /// Nodes or groups.
    #[schemars(schema_with = "schema::selectors")]
    pub from: Vec<String>,
    /// Nodes or groups.
    #[schemars(schema_with = "schema::selectors")]
    pub to: Vec<String>,
    /// Drops only packets from `from` to `to`; false by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_way: Option<bool>,
}

/// Links from one set of nodes to another, in both directions unless `oneWay` is set. Absent fields keep the
/// testnet's values.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinkSpec {
    /// Nodes or groups.
    #[schemars(schema_with = "schema::selectors")]
    pub from: Vec<String>,
    /// Nodes or groups.
    #[schemars(schema_with = "schema::selectors")]
    pub to: Vec<String>,
    /// Changes only packets from `from` to `to`; false by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_way: Option<bool>,
    #[serde(flatten)]
    pub links: LinksSpec,
}

/// One expectation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("minProperties" = 1, "maxProperties" = 1))]
#[serde(rename_all = "camelCase")]
pub struct ExpectSpec {
    /// From `within` after the fault's start until its heal, no node finalizes a block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stall: Option<WithinSpec>,
    /// At most `within` after the fault's heal, every node finalizes a new block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recover: Option<WithinSpec>,
    /// The chain's highest final height rises at least once in every `within`, 5s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub progress: Option<ProgressSpec>,
    /// No two nodes finalize different blocks at one height.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub agreement: Option<AgreementSpec>,
    /// No two nodes compute different states from one block.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub validity: Option<ValiditySpec>,
    /// Limits for the latency of the load's transfers that are finalized after the baseline.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency: Option<LatencySpec>,
    /// How many of the load's transfers are finalized a second, from the baseline's end to the run's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub throughput: Option<ThroughputSpec>,
    /// These nodes keep an honest outbound peer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub honest_peer: Option<HonestPeerSpec>,
    /// Spies seldom guess at which node a transfer of the load was handed in.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub anonymity: Option<AnonymitySpec>,
    /// At most `within` after the fault's heal, all nodes agree on a new block, which need not be final.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub converge: Option<WithinSpec>,
    /// Limits for the mined blocks that lose.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub forks: Option<ForksSpec>,
    /// After the baseline one node gets a file, and all others fetch it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub download: Option<DownloadSpec>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct DownloadSpec {
    /// Such as 20MB.
    #[schemars(schema_with = "schema::size")]
    pub size: TextOrNumber,
    /// Until every honest node has it.
    #[schemars(schema_with = "schema::duration")]
    pub within: TextOrNumber,
    /// The least share of their speed that honest nodes keep beside leechers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub honest_keep: Option<TextOrNumber>,
    /// The largest share of the honest nodes' speed that leechers get.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub leechers_get: Option<TextOrNumber>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
#[schemars(extend("minProperties" = 1))]
pub struct ForksSpec {
    /// The most blocks of one losing branch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 0))]
    pub deepest: Option<i64>,
    /// Their largest share of all mined blocks, such as 10%.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::share")]
    pub stale: Option<TextOrNumber>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct HonestPeerSpec {
    /// Nodes or groups.
    #[schemars(schema_with = "schema::selectors")]
    pub of: Vec<String>,
    /// The longest time without one, such as 5s.
    #[schemars(schema_with = "schema::duration")]
    pub within: TextOrNumber,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AnonymitySpec {
    /// The largest share of right guesses, such as 30%.
    #[schemars(schema_with = "schema::share")]
    pub guessed_at_most: TextOrNumber,
}

/// The longest time from the submission of a transfer to its finality; at least one limit, each up to 1h.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(extend("minProperties" = 1))]
pub struct LatencySpec {
    /// For 50% of the transfers, such as 500ms.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub p50: Option<TextOrNumber>,
    /// For 90% of the transfers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub p90: Option<TextOrNumber>,
    /// For 99% of the transfers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub p99: Option<TextOrNumber>,
}

/// The lowest throughput of the load.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ThroughputSpec {
    /// Finalized transfers a second, such as 90/s.
    #[schemars(schema_with = "schema::rate")]
    pub at_least: TextOrNumber,
}

/// A time limit that begins with the start or the heal of a fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct WithinSpec {
    /// The limit, such as 5s; up to 1h.
    #[schemars(schema_with = "schema::duration")]
    pub within: TextOrNumber,
    /// The fault's name; by default the last fault.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(length(max = MAX_OCCURRENCE))]
    pub after: Option<String>,
}

/// A time limit for progress.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ProgressSpec {
    /// The limit, longer than `blockTime` and up to 1h; 5s by default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(schema_with = "schema::duration")]
    pub within: Option<TextOrNumber>,
}

/// Has no fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct AgreementSpec {}

/// Has no fields.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ValiditySpec {}

/// The observed state of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExperimentStatus {
    /// Waiting (for the testnet or another experiment), Pending, Baseline, Running or Recovering; then
    /// Passed, Failed, Invalid or Aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The code of the first of `reasons`, if the run did not pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// Why the run waits or did not pass, one sentence each.
    #[serde(default)]
    pub reasons: Vec<String>,
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// When the run started. From then on the spec cannot be changed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub started_at: Option<String>,
    /// When the run got its verdict or was refused.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub finished_at: Option<String>,
    /// The expectations and their results.
    #[serde(default)]
    pub expectations: Vec<ExpectationStatus>,
    /// Each requested fault.
    #[serde(default)]
    pub faults: Vec<FaultStatus>,
    /// The state of the faults, in a few words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault_summary: Option<String>,
    /// The summary that `netsplit run` prints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub summary: Option<String>,
    /// The outcome with its timeline, as the JSON that `netsplit run --json` prints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub outcome: Option<String>,
    /// Accepted, Complete, Passed, Ready, Reconciling, Stalled.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The state from which another operator can continue the run; removed at the end.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
}

/// One expectation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExpectationStatus {
    /// What was expected.
    pub text: String,
    /// Passed, Failed, Invalid or NotJudged.
    pub outcome: String,
    /// The reason code, if it was not met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What was observed.
    pub detail: String,
    /// The measured time that `within` limits, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured_ms: Option<i64>,
}

/// The observed state of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FaultStatus {
    /// The fault's name; for a repeated fault `name/1`, `name/2`, ...
    pub id: String,
    /// applying, proven, violated, healing or open.
    pub state: String,
    /// The number of directed links that it cuts or changes.
    pub links: i64,
    /// The number of packets that its rules have dropped.
    pub dropped: i64,
    /// What proves it, or what is missing.
    pub evidence: String,
    /// When its last rule was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub applied_at: Option<String>,
    /// When its last rule was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub healed_at: Option<String>,
}

impl Experiment {
    /// The object of an experiment that was read from a file; [`Self::read`] reverses it.
    pub fn of(experiment: &crate::Experiment) -> serde_json::Result<Self> {
        Ok(Self::new(&experiment.name, super::spec_of(experiment)?))
    }

    /// Reads the object with the reader of files, and reports every problem at once. [`crate::validate`]
    /// checks whether it fits its testnet.
    pub fn read(&self) -> Result<crate::Experiment, Problems> {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        crate::parse::experiment_object(name, &self.spec)
    }
}

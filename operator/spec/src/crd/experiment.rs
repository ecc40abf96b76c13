//! The `Experiment` resource.

use kube_derive::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::schema::schema_of;
use super::status::Condition;
use crate::{NodeFault, problem::Problems};

/// The raw spec of an `Experiment` object. [`Experiment::read`] parses and checks it.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize)]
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
    doc = "Applies faults to a Testnet at set times, and judges what its chain does. A crash, a fork or \
           lost final blocks fail it even without `expect`.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Testnet", type_ = "string", json_path = ".spec.testnet"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Faults", type_ = "string", json_path = ".status.faultSummary"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Reason", type_ = "string", json_path = ".status.reasons[0]")
)]
#[serde(transparent)]
pub struct ExperimentSpec(Value);

schema_of!(ExperimentSpec, crate::Experiment, "The faults to inject, and the expectations to check.");

/// These accessors also work for an experiment that is not valid.
impl ExperimentSpec {
    /// Returns the name of the experiment's testnet.
    pub fn testnet(&self) -> &str {
        self.0["testnet"].as_str().unwrap_or_default()
    }

    pub fn has_expectations(&self) -> bool {
        self.0["expect"].as_array().is_some_and(|all| !all.is_empty())
    }

    pub fn ttl_seconds_after_finished(&self) -> Option<u64> {
        self.0["ttlSecondsAfterFinished"].as_u64()
    }
}

/// The observed state of an experiment.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExperimentStatus {
    /// The phase: Waiting (for the testnet or another experiment), Pending, Baseline, Running or Recovering.
    /// At the end it is the verdict: Passed, Failed, Invalid or Aborted.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The reason code of the first entry of `reasons`, if the run did not pass.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// The reasons why the run is waiting or did not pass, one sentence each.
    #[serde(default)]
    pub reasons: Vec<String>,
    /// The code and the details of each of the first 32 entries of `reasons`, once the run has a verdict.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub problems: Vec<ProblemStatus>,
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
    /// The state of each requested fault.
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
    /// The conditions Accepted, Complete, Passed, Ready, Reconciling and Stalled.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The state from which another operator can continue the run. It is removed when the run ends.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub state: Option<String>,
}

/// The result of one expectation.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExpectationStatus {
    /// What was expected.
    pub text: String,
    /// The result: Passed, Failed, Invalid or NotJudged.
    pub outcome: String,
    /// The reason code, if the expectation was not met.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
    /// What was observed.
    pub detail: String,
    /// The measured time that `within` limits, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub measured_ms: Option<i64>,
    /// The expectation's key in the spec, such as `recover`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kind: Option<String>,
    /// The expectation's `within`, in milliseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub limit_ms: Option<i64>,
    /// The id of the fault from which the limit counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub after: Option<String>,
    #[serde(flatten)]
    pub facts: FactsStatus,
}

/// The code and the details of one reason.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ProblemStatus {
    /// The reason code.
    pub reason: String,
    /// The index of the expectation whose result this is.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expectation: Option<i64>,
    /// The node's exit, if that is the reason.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<ExitStatus>,
    #[serde(flatten)]
    pub facts: FactsStatus,
}

// A doc comment here would become the description of the types that this one is flattened into.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FactsStatus {
    /// The name of the fault that this is about.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fault: Option<String>,
    /// The number of that fault's repeat or turn, starting at 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub turn: Option<i64>,
    /// The nodes that this is about, up to 32.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<String>,
    /// The process that this is about: `node`, a sidecar, or a child of one of these.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub process: Option<String>,
    /// Whether running nodes did not answer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub silent: bool,
    /// Whether nodes stopped after they had followed the chain.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub standstill: bool,
}

/// How and when a process has exited.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ExitStatus {
    /// The exit status as text.
    pub status: String,
    /// The exit code.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub code: Option<i32>,
    /// The signal that killed the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<i32>,
    /// The moment: duringRun, inShutdown or afterPowerLoss.
    pub moment: String,
}

/// The observed state of a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct FaultStatus {
    /// The fault's name. The occurrences of a repeated fault are called `name/1`, `name/2`, and so on.
    pub id: String,
    /// The state: applying, proven, violated, healing or open.
    pub state: String,
    /// The number of directed links that the fault cuts or changes.
    pub links: i64,
    /// The number of packets that the fault's rules have dropped.
    pub dropped: i64,
    /// The evidence that proves the fault, or what is still missing.
    pub evidence: String,
    /// When the fault's last rule was applied.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub applied_at: Option<String>,
    /// When the fault's last rule was removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(extend("format" = "date-time"))]
    pub healed_at: Option<String>,
    /// The nodes that the fault suspends, while it is proven. Their pods keep running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub suspends: Option<SuspensionStatus>,
}

/// The nodes that a fault has paused or ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SuspensionStatus {
    /// What the fault has done, such as pause or kill.
    #[schemars(with = "String")]
    pub by: NodeFault,
    /// The names of the nodes.
    pub nodes: Vec<String>,
}

impl Experiment {
    /// Converts an experiment that was read from a file into an object. [`Self::read`] does the reverse.
    pub fn of(experiment: &crate::Experiment) -> serde_json::Result<Self> {
        Ok(Self::new(&experiment.name, ExperimentSpec(super::spec_of(experiment)?)))
    }

    /// Reads the object with the same reader as for files, and reports every problem at once. Use
    /// [`crate::validate`] to check the result against its testnet.
    pub fn read(&self) -> Result<crate::Experiment, Problems> {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        crate::parse::experiment_object(name, &self.spec)
    }
}

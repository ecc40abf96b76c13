//! The documented output of `netsplit run --json` and `netsplit status --json`. A missing key fails the test
//! that reads it.

use serde::Deserialize;

/// The output of `netsplit run --json`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Outcome {
    pub experiment: String,
    pub testnet: String,
    pub verdict: Verdict,
    pub faults: Vec<FaultOutcome>,
    pub nodes: Vec<NodeOutcome>,
    #[serde(default)]
    pub power_losses: Vec<PowerLoss>,
    pub timeline: Vec<serde_json::Value>,
    #[serde(default)]
    pub background: serde_json::Value,
    #[serde(default)]
    pub load: serde_json::Value,
}

/// What one node lost in one power loss.
#[derive(Clone, Debug, Deserialize)]
pub struct PowerLoss {
    pub fault: String,
    pub node: String,
    pub bytes: u64,
    #[serde(default)]
    pub lost: Vec<LostFile>,
}

#[derive(Clone, Debug, Deserialize)]
pub struct LostFile {
    pub path: String,
    pub bytes: u64,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Verdict {
    pub phase: String,
    pub expectations: Vec<Expectation>,
    pub reasons: Vec<String>,
    pub lasted_ms: u64,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Expectation {
    pub text: String,
    pub outcome: String,
    pub detail: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct FaultOutcome {
    pub id: String,
    pub links: u64,
    pub dropped: u64,
    pub proven: bool,
    pub evidence: String,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeOutcome {
    pub name: String,
    pub final_height: u64,
    pub final_id: String,
}

impl Outcome {
    /// Returns whether any expectation or reason blames the machine rather than the chain.
    pub fn blames_host(&self) -> bool {
        let details = self.verdict.expectations.iter().map(|expectation| &expectation.detail);
        details.chain(&self.verdict.reasons).any(|text| text.contains("host overloaded"))
    }

    /// Returns the whole text of the verdict, for assertions about its wording.
    pub fn words(&self) -> String {
        let of = |e: &Expectation| format!("{}: {}, {}", e.text, e.outcome, e.detail);
        let lines = self.verdict.expectations.iter().map(of).chain(self.verdict.reasons.iter().cloned());
        lines.collect::<Vec<_>>().join("\n")
    }
}

/// The output of `netsplit status --json`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Status {
    pub name: String,
    pub state: String,
    pub nodes: Vec<NodeStatus>,
    pub faults: Vec<ActiveFault>,
    /// The load of the testnet's spec, if it has one.
    pub load: Option<LoadStatus>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct NodeStatus {
    pub name: String,
    pub role: String,
    pub state: String,
    pub pid: i32,
    pub address: String,
    #[serde(deserialize_with = "zero_if_unknown")]
    pub height: u64,
    #[serde(deserialize_with = "zero_if_unknown")]
    pub final_height: u64,
    #[serde(deserialize_with = "zero_if_unknown")]
    pub peers: u32,
    /// The address of the node's gRPC API on this machine.
    pub api: String,
    /// The address of the node's metrics and health endpoints on this machine.
    pub http: String,
    pub version: String,
    pub program: String,
    pub image: String,
    pub digest: String,
}

/// Reads `null` as zero. On a cluster, the figures of a node that does not answer are `null`.
fn zero_if_unknown<'de, D, T>(from: D) -> Result<T, D::Error>
where
    D: serde::Deserializer<'de>,
    T: Deserialize<'de> + Default,
{
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// The figures of a load so far.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadStatus {
    pub seconds: f64,
    pub offered: u64,
    pub committed: u64,
    pub committed_per_second: f64,
    pub latency_ms: LatencyStatus,
}

/// The time from submitting a transaction until it is final, in milliseconds.
#[derive(Clone, Debug, Deserialize)]
pub struct LatencyStatus {
    pub p50: f64,
    pub p99: f64,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct ActiveFault {
    pub id: String,
    pub state: String,
    pub links: u64,
    pub dropped: u64,
}

/// One link in the output of `netsplit links --json`.
#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Link {
    pub from: String,
    pub to: String,
    /// The link's configuration, in the notation of the YAML.
    pub asked: serde_json::Value,
    /// The measurements, or `None` if the link is not measured.
    pub measured: Option<MeasuredLink>,
    pub as_asked: Option<bool>,
}

#[derive(Clone, Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct MeasuredLink {
    pub latency_ms: Option<f64>,
    /// The number of the nodes' own packets that were lost.
    pub lost: u64,
}

impl Status {
    pub fn node(&self, name: &str) -> &NodeStatus {
        let found = self.nodes.iter().find(|node| node.name == name);
        found.unwrap_or_else(|| panic!("no node {name} in {self:?}"))
    }

    /// Returns the highest final height of any node.
    pub fn top(&self) -> u64 {
        self.nodes.iter().map(|node| node.final_height).max().unwrap_or(0)
    }

    /// Returns the final height that every node has reached.
    pub fn floor(&self) -> u64 {
        self.nodes.iter().map(|node| node.final_height).min().unwrap_or(0)
    }
}

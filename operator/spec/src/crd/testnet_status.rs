//! The status of a `Testnet`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::status::Condition;
use crate::Links;

/// The observed state of a testnet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TestnetStatus {
    /// The phase: Pending, Starting, Running, Degraded or Invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The generation of the newest observed spec. The condition `Ready` names the generation that runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The number of nodes in the spec.
    #[serde(default)]
    pub nodes: i32,
    /// The number of nodes that are running and whose blocks are observed.
    #[serde(default)]
    pub ready: i32,
    /// The highest final height of any node. The value is at most 20 seconds old.
    #[serde(default)]
    pub final_height: i64,
    /// The time at which the chain begins, in Unix seconds, if its Chain has `start`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub genesis_time: Option<i64>,
    /// The name of the experiment that is running.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub experiment: Option<String>,
    /// What is wrong, as one sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Up to ten nodes that hang while their peers go on. After a fault, only silent nodes are listed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hangs: Vec<HangStatus>,
    /// The links that are shaped or cut. This field is absent while there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links: Option<LinksStatus>,
    /// The software that the nodes run. Nodes that run the same software share an entry.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub software: Vec<SoftwareStatus>,
    /// The nodes that run what an upgrade gave them, and not what their group specifies.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgraded: Vec<String>,
    /// The conditions Accepted, Ready, Reconciling, Stalled, LinksSupported, Paused, LoadMadeWay,
    /// PodsUpToDate, ChainUpToDate and ExpressionsUsable.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The spec that the testnet keeps running if a later one is refused. It is absent if it is very large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<AcceptedSpec>,
}

impl TestnetStatus {
    /// The reason of the condition `Ready` if a node was not up at the genesis time.
    pub const LATE_FOR_GENESIS: &str = "LateForGenesis";
}

/// A running node that gets no new block while its peers do.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HangStatus {
    /// The name of the node.
    pub node: String,
    /// Whether its API does not answer. Otherwise, the node keeps reporting the same height.
    pub silent: bool,
    /// Whether it has waited for a processor for most of the hang. This is absent if it was not measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub starved: Option<bool>,
    /// What was observed, as one sentence. Its figures are at most 20 seconds old.
    pub detail: String,
}

/// The software that some nodes run. A field is empty if its value is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SoftwareStatus {
    /// The names of the nodes.
    pub nodes: Vec<String>,
    /// The sidecar that runs this software. It is absent for the nodes' own process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sidecar: Option<String>,
    /// The version that the nodes report.
    pub version: String,
    /// The first word of the nodes' command.
    pub program: String,
    /// The container image, as the nodes' pods name it.
    pub image: String,
    /// The digest of the image, as the kubelet reports it.
    pub digest: String,
}

/// The newest spec that the operator has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcceptedSpec {
    /// The generation that had this spec.
    pub generation: i64,
    /// The spec as JSON. It includes the testnet's `rules`, unless they are revision 1.
    pub spec: String,
    /// The testnet's own copy of its Chain, as JSON. It is a list if groups name other Chains.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain: Option<String>,
}

impl AcceptedSpec {
    /// Returns the revision of the rules that the testnet runs with, if it uses the built-in chain.
    pub fn rules(&self) -> u32 {
        #[derive(Deserialize)]
        struct Named {
            rules: u32,
        }
        serde_json::from_str(&self.spec).map_or(crate::Testnet::FIRST_RULES, |named: Named| named.rules)
    }

    /// Returns the stored Chains, or none if this release cannot read them.
    pub fn declarations(&self) -> Vec<std::sync::Arc<crate::Declaration>> {
        let json = self.chain.as_deref().unwrap_or("[]");
        serde_json::from_str(json)
            .or_else(|_| serde_json::from_str(json).map(|one| vec![one]))
            .unwrap_or_default()
    }

    /// Returns the value of [`Self::chain`] for a testnet.
    pub fn chain_of(testnet: &crate::Testnet) -> serde_json::Result<Option<String>> {
        match testnet.chain_copies().collect::<Vec<_>>().as_slice() {
            [] => Ok(None),
            [one] => serde_json::to_string(one).map(Some),
            all => serde_json::to_string(all).map(Some),
        }
    }
}

/// A summary of the configured and measured links, with counts and the worst links.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinksStatus {
    /// The number of directed links in the testnet.
    pub total: i64,
    /// The number of links that are shaped or measured, and not cut.
    pub measured: i64,
    /// The number of measured links that match their configuration.
    pub as_asked: i64,
    /// The number of links that are cut by faults.
    #[serde(default)]
    pub cut: i64,
    /// Up to ten links: first those that do not match their configuration, then those that faults cut or
    /// change.
    #[schemars(length(max = 10))]
    pub worst: Vec<LinkStatus>,
}

/// One directed link.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinkStatus {
    /// The node that sends.
    pub from: String,
    /// The node that receives.
    pub to: String,
    /// The configured quality, with the changes of active faults.
    #[schemars(schema_with = "links")]
    pub asked: Links,
    /// Whether a fault cuts the link, so that it carries no packets.
    #[serde(default)]
    pub cut: bool,
    /// The one-way latency without jitter, in microseconds. It is absent until enough probes have arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency_us: Option<i64>,
    /// The number of recent probes that should have arrived by now.
    pub sent: i64,
    /// How many of the probes in `sent` have arrived.
    pub received: i64,
    /// How the measurement differs from `asked`, or why there is none yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

fn links(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    super::schema::of::<Links>("")
}

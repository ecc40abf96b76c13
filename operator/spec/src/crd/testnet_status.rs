//! The status of a `Testnet`.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::status::Condition;
use crate::Links;

/// The observed state of a testnet.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct TestnetStatus {
    /// Pending, Starting, Running, Degraded or Invalid.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub phase: Option<String>,
    /// The generation of the newest observed spec. The condition `Ready` names the generation that runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// Nodes that the spec configures.
    #[serde(default)]
    pub nodes: i32,
    /// Nodes that run and whose blocks are observed.
    #[serde(default)]
    pub ready: i32,
    /// The highest final block of any node, at most 20 seconds ago.
    #[serde(default)]
    pub final_height: i64,
    /// The experiment that runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub experiment: Option<String>,
    /// What is wrong, as one sentence.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// Links that are shaped or cut; absent while there are none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub links: Option<LinksStatus>,
    /// What the nodes run; one entry for all that run the same.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub software: Vec<SoftwareStatus>,
    /// Accepted, Ready, Reconciling, Stalled, LinksSupported, Paused, LoadMadeWay.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
    /// The spec that the testnet goes on with if a later one is refused; absent if it is very large.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub accepted: Option<AcceptedSpec>,
}

/// What some nodes run. A text is empty if it is not known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SoftwareStatus {
    /// Their names.
    pub nodes: Vec<String>,
    /// As the nodes tell it.
    pub version: String,
    /// The first word of their command.
    pub program: String,
    /// As their pods name it.
    pub image: String,
    /// Of the image, as the kubelet reports it.
    pub digest: String,
}

/// The newest spec that the operator has accepted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AcceptedSpec {
    /// The generation that had this spec.
    pub generation: i64,
    /// As JSON, with the testnet's `rules` unless they are the first.
    pub spec: String,
    /// The testnet's own copy of its Chain, as JSON.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub chain: Option<String>,
}

impl AcceptedSpec {
    /// The rules that the testnet runs with, if its chain is the built-in one.
    pub fn rules(&self) -> u32 {
        #[derive(Deserialize)]
        struct Named {
            rules: u32,
        }
        serde_json::from_str(&self.spec).map_or(crate::Testnet::FIRST_RULES, |named: Named| named.rules)
    }

    /// `None` also if this release cannot read it.
    pub fn declaration(&self) -> Option<std::sync::Arc<crate::Declaration>> {
        serde_json::from_str(self.chain.as_ref()?).ok()
    }
}

/// Links as configured and as measured: counts, and the worst ones.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct LinksStatus {
    /// Directed links of the testnet.
    pub total: i64,
    /// Links that are shaped or measured, and not cut.
    pub measured: i64,
    /// Measured links that are as configured.
    pub as_asked: i64,
    /// Links that faults cut.
    #[serde(default)]
    pub cut: i64,
    /// At most ten: first links that are not as configured, then those that faults cut or change.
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
    /// Whether a fault cuts it, so that it carries no packets.
    #[serde(default)]
    pub cut: bool,
    /// One way, without jitter, in microseconds; absent until enough probes have arrived.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub latency_us: Option<i64>,
    /// Recent probes that must have arrived by now, unless they were lost.
    pub sent: i64,
    /// How many of these arrived.
    pub received: i64,
    /// How the measurement differs from `asked`, or why there is none yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
}

fn links(_: &mut schemars::SchemaGenerator) -> schemars::Schema {
    super::schema::of::<Links>("")
}

//! `Testnet` and `Experiment` as custom resources of Kubernetes: their schema, its validation rules, and
//! their status.
//!
//! The spec of an object has the same fields as the `spec` of a document in a file, and the same reader gives
//! both their meaning ([`Testnet::read`], [`Experiment::read`]). The schema lets the API server refuse at
//! admission what is wrong regardless of other objects.

#[allow(clippy::duplicated_attributes, reason = "two columns of a table may be of one type")]
mod experiment;
mod json_schema;
pub(crate) mod rules;
mod schema;
mod status;
#[allow(clippy::duplicated_attributes, reason = "two columns of a table may be of one type")]
mod testnet;
mod testnet_status;

pub use experiment::{ExpectationStatus, Experiment, ExperimentSpec, ExperimentStatus, FaultStatus};
pub use json_schema::json_schema;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube_core::CustomResourceExt as _;
use serde::Serialize;
pub use status::{
    Condition, ConditionStatus, Progress, set_condition, set_progress, set_progress_of_verdict,
};
pub use testnet::{Testnet, TestnetSpec};
pub use testnet_status::{AcceptedSpec, LinkStatus, LinksStatus, TestnetStatus};

/// The API group of both kinds.
pub const GROUP: &str = "netsplit.dev";

/// A document without its name.
fn spec_of(document: &impl Serialize) -> serde_json::Result<serde_json::Value> {
    let mut value = serde_json::to_value(document)?;
    if let Some(fields) = value.as_object_mut() {
        fields.remove("name");
    }
    Ok(value)
}

/// Both definitions, with their file names in the chart.
pub fn definitions() -> [(&'static str, CustomResourceDefinition); 2] {
    let testnet = schema::with_rules(Testnet::crd(), rules::TESTNET);
    let experiment = schema::with_rules(Experiment::crd(), rules::EXPERIMENT);
    [("testnets.yaml", testnet), ("experiments.yaml", experiment)]
}

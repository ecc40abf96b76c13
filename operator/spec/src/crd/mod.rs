//! `Testnet`, `Experiment` and `Chain` as Kubernetes custom resources, with their schemas, validation rules
//! and status.
//!
//! The spec of an object has the same fields as the `spec` of a document in a file, and the same reader
//! parses both (see [`Testnet::read`] and [`Experiment::read`]). The schema lets the API server reject errors
//! at admission if they do not depend on other objects.

#[allow(clippy::duplicated_attributes, reason = "two columns of a table may be of one type")]
mod chain;
#[allow(clippy::duplicated_attributes, reason = "two columns of a table may be of one type")]
mod experiment;
mod json_schema;
pub(crate) mod rules;
mod schema;
mod secret_ref;
mod status;
#[allow(clippy::duplicated_attributes, reason = "two columns of a table may be of one type")]
mod testnet;
mod testnet_status;

pub use chain::{Chain, ChainSpec, ChainStatus};
pub use experiment::{
    ExitStatus, ExpectationStatus, Experiment, ExperimentSpec, ExperimentStatus, FactsStatus, FaultStatus,
    ProblemStatus, SuspensionStatus,
};
pub use json_schema::json_schema;
use k8s_openapi::apiextensions_apiserver::pkg::apis::apiextensions::v1::CustomResourceDefinition;
use kube_core::CustomResourceExt as _;
pub use secret_ref::{SecretFields, SecretRef, SecretValues, with_references, with_values};
pub use status::{
    Condition, ConditionStatus, Progress, set_condition, set_progress, set_progress_of_verdict,
};
pub use testnet::{Testnet, TestnetSpec};
pub use testnet_status::{AcceptedSpec, HangStatus, LinkStatus, LinksStatus, SoftwareStatus, TestnetStatus};

use crate::spec_of;

/// The API group of all kinds.
pub const GROUP: &str = "netsplit.dev";

/// Returns all custom resource definitions, each with its file name in the chart.
pub fn definitions() -> [(&'static str, CustomResourceDefinition); 3] {
    let testnet = schema::with_rules(Testnet::crd(), rules::TESTNET);
    let experiment = schema::with_rules(Experiment::crd(), rules::EXPERIMENT);
    let chain = schema::with_rules(Chain::crd(), rules::CHAIN);
    [("testnets.yaml", testnet), ("experiments.yaml", experiment), ("chains.yaml", chain)]
}

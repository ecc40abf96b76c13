//! The `Chain` resource.

use kube_derive::CustomResource;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::schema::schema_of;
use super::status::Condition;
use crate::{Declaration, Problems};

/// The raw spec of a `Chain` object. [`Chain::read`] parses and checks it.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "netsplit.dev",
    version = "v1alpha1",
    kind = "Chain",
    plural = "chains",
    category = "netsplit",
    namespaced,
    derive = "PartialEq",
    status = "ChainStatus",
    doc = "How the nodes of a chain are started, and how their blocks are read. A Testnet in the same \
           namespace refers to it by name, and keeps a copy. Anyone who can write a Chain can run any image \
           in that namespace.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Image", type_ = "string", json_path = ".spec.image"),
    printcolumn(name = "Valid", type_ = "boolean", json_path = ".status.valid"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Problem", type_ = "string", json_path = ".status.problem")
)]
#[serde(transparent)]
pub struct ChainSpec(Value);

schema_of!(ChainSpec, Declaration, "Templates and expressions use the MiniJinja language.");

/// The result of the operator's validation of a chain.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct ChainStatus {
    /// Whether the spec is valid. Errors in templates and expressions are reported by the Testnets that use
    /// the chain.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub valid: Option<bool>,
    /// The first error in the spec. The condition `Ready` lists all errors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub problem: Option<String>,
    /// The generation of the spec that this status describes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub observed_generation: Option<i64>,
    /// The conditions Ready, Reconciling and Stalled.
    #[serde(default)]
    #[schemars(extend("x-kubernetes-list-type" = "map", "x-kubernetes-list-map-keys" = ["type"]))]
    pub conditions: Vec<Condition>,
}

impl Chain {
    /// Converts a chain that was read from a file into an object. [`Self::read`] does the reverse.
    pub fn of(declaration: &Declaration) -> serde_json::Result<Self> {
        Ok(Self::new(&declaration.name, ChainSpec(super::spec_of(declaration)?)))
    }

    /// Reads the object with the same reader as for files, and reports every problem at once.
    pub fn read(&self) -> Result<std::sync::Arc<Declaration>, Problems> {
        crate::parse::chain_object(self.metadata.name.as_deref().unwrap_or_default(), &self.spec)
    }
}

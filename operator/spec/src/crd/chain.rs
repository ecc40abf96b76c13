//! The `Chain` resource.

use kube_derive::CustomResource;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::schema::schema_of;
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
    doc = "How the nodes of a chain are started, and how their blocks are read. A Testnet in the same \
           namespace refers to it by name, and keeps a copy. Anyone who can write a Chain can run any image \
           in that namespace.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Image", type_ = "string", json_path = ".spec.image"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(transparent)]
pub struct ChainSpec(Value);

schema_of!(ChainSpec, Declaration, "Templates and expressions use the MiniJinja language.");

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

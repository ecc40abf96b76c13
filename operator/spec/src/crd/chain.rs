//! The `Chain` resource.

use kube_derive::CustomResource;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::schema::schema_of;
use crate::{Declaration, Problems};

/// As it was written: [`Chain::read`] gives it its meaning.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "netsplit.dev",
    version = "v1alpha1",
    kind = "Chain",
    plural = "chains",
    category = "netsplit",
    namespaced,
    derive = "PartialEq",
    doc = "How the nodes of a chain are started, and how their blocks are read. A Testnet of the same namespace names it, \
           and keeps a copy. To write one is to run any image in that namespace.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Image", type_ = "string", json_path = ".spec.image"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp")
)]
#[serde(transparent)]
pub struct ChainSpec(Value);

schema_of!(ChainSpec, Declaration, "Templates and expressions are MiniJinja.");

impl Chain {
    /// The object of a chain that was read from a file; [`Self::read`] reverses it.
    pub fn of(declaration: &Declaration) -> serde_json::Result<Self> {
        Ok(Self::new(&declaration.name, ChainSpec(super::spec_of(declaration)?)))
    }

    /// Reads the object with the reader of files, and reports every problem at once.
    pub fn read(&self) -> Result<std::sync::Arc<Declaration>, Problems> {
        crate::parse::chain_object(self.metadata.name.as_deref().unwrap_or_default(), &self.spec)
    }
}

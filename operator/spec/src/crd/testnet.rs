//! The `Testnet` resource.

use std::sync::Arc;

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube_derive::CustomResource;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::schema::schema_of;
use super::status::{Condition, ConditionStatus};
use super::testnet_status::{AcceptedSpec, TestnetStatus};
use crate::{Declaration, Problems};

/// As it was written: [`Testnet::read`] gives it its meaning.
#[derive(CustomResource, Clone, Debug, PartialEq, Serialize, Deserialize)]
#[kube(
    group = "netsplit.dev",
    version = "v1alpha1",
    kind = "Testnet",
    plural = "testnets",
    shortname = "tn",
    category = "netsplit",
    namespaced,
    derive = "PartialEq",
    status = "TestnetStatus",
    doc = "A test network of a blockchain: its nodes run as pods, and Experiments break the links between them.",
    crates(kube_core = "kube_core"),
    printcolumn(name = "Phase", type_ = "string", json_path = ".status.phase"),
    printcolumn(name = "Ready", type_ = "integer", json_path = ".status.ready"),
    printcolumn(name = "Nodes", type_ = "integer", json_path = ".status.nodes"),
    printcolumn(name = "Final", type_ = "integer", json_path = ".status.finalHeight"),
    printcolumn(name = "Experiment", type_ = "string", json_path = ".status.experiment"),
    printcolumn(name = "Age", type_ = "date", json_path = ".metadata.creationTimestamp"),
    printcolumn(name = "Problem", type_ = "string", json_path = ".status.problem", priority = "1")
)]
#[serde(transparent)]
pub struct TestnetSpec(Value);

schema_of!(TestnetSpec, crate::Testnet, "A test network of a blockchain.");

impl Testnet {
    /// The object of a testnet that was read from a file; [`Self::read`] reverses it. Fails for a seed above
    /// the largest signed number, which only a file can have.
    pub fn of(testnet: &crate::Testnet) -> serde_json::Result<Self> {
        testnet.seed.map(|seed| serde_json::from_value::<i64>(seed.into())).transpose()?;
        Ok(Self::new(&testnet.name, TestnetSpec(super::spec_of(testnet)?)))
    }

    /// Replaces the spec with that of `wanted`. An unchanged consensus stays as it was written: otherwise a later
    /// `kubectl apply` of the original file would add its `blockTime` beside the one in `consensus`.
    pub fn set_spec(&mut self, wanted: &crate::Testnet) -> serde_json::Result<()> {
        let mut spec = Self::of(wanted)?.spec;
        if self.read().is_ok_and(|current| current.consensus == wanted.consensus)
            && let Some(fields) = spec.0.as_object_mut()
        {
            for name in ["blockTime", "consensus"] {
                fields.remove(name);
                fields.extend(self.spec.0.get(name).map(|value| (name.to_owned(), value.clone())));
            }
        }
        self.spec = spec;
        Ok(())
    }

    /// Reads the object with the reader of files, and reports every problem at once. A declared chain is the
    /// one that the operator has kept, if it has.
    pub fn read(&self) -> Result<crate::Testnet, Problems> {
        let accepted = self.status.as_ref().and_then(|status| status.accepted.as_ref());
        self.read_with(accepted.and_then(AcceptedSpec::declaration))
    }

    /// The same with this declaration, if it is of the testnet's chain.
    pub fn read_with(&self, declaration: Option<Arc<Declaration>>) -> Result<crate::Testnet, Problems> {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        let mut testnet = crate::parse::testnet_object(name, &self.spec)?;
        testnet.declaration = declaration.filter(|declaration| declaration.name == testnet.chain.as_str());
        if testnet.declaration.is_some() {
            crate::validate_testnet(&testnet)?;
        }
        Ok(testnet)
    }

    /// The testnet that runs: while the operator refuses the object's spec, the one that it accepted before.
    pub fn running(&self) -> Result<crate::Testnet, Problems> {
        let accepted = self.refusal().and(self.status.as_ref()).and_then(|status| status.accepted.as_ref());
        let earlier = accepted.and_then(|accepted| Self::earlier(&self.metadata, accepted));
        let rules = self.status.as_ref().and_then(|status| status.accepted.as_ref()).map(AcceptedSpec::rules);
        Ok(earlier.as_ref().unwrap_or(self).read()?.or_rules(rules))
    }

    /// The object with a spec that it had before, and no other status. None if that spec is not of an earlier
    /// generation, as in a status that was restored from a backup, or if this release cannot read it.
    pub fn earlier(meta: &ObjectMeta, accepted: &AcceptedSpec) -> Option<Self> {
        meta.generation.filter(|newest| accepted.generation < *newest)?;
        Some(Self {
            metadata: ObjectMeta { generation: Some(accepted.generation), ..meta.clone() },
            spec: serde_json::from_str(&accepted.spec).ok()?,
            status: Some(TestnetStatus { accepted: Some(accepted.clone()), ..TestnetStatus::default() }),
        })
    }

    /// Why the operator refuses the object's newest spec.
    pub fn refusal(&self) -> Option<&str> {
        let refuses = |condition: &&Condition| {
            condition.type_ == "Accepted"
                && condition.status == ConditionStatus::False
                && condition.observed_generation == self.metadata.generation
        };
        Some(&self.status.as_ref()?.conditions.iter().find(refuses)?.message)
    }
}

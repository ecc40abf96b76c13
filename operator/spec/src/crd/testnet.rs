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

/// The raw spec of a `Testnet` object. [`Testnet::read`] parses and checks it.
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
    /// Converts a testnet that was read from a file into an object. [`Self::read`] does the reverse. Fails if
    /// the seed is larger than `i64::MAX`, which only a file allows.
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

    /// Reads the object with the same reader as for files, and reports every problem at once. For a declared
    /// chain, it uses the copy that the operator has stored in the status, if there is one.
    pub fn read(&self) -> Result<crate::Testnet, Problems> {
        let accepted = self.status.as_ref().and_then(|status| status.accepted.as_ref());
        self.read_with(&accepted.map_or_default(AcceptedSpec::declarations))
    }

    /// Works like [`Self::read`], but takes the Chains that the testnet names from `known`.
    pub fn read_with(&self, known: &[Arc<Declaration>]) -> Result<crate::Testnet, Problems> {
        let name = self.metadata.name.as_deref().unwrap_or_default();
        let mut testnet = crate::parse::testnet_object(name, &self.spec)?;
        testnet.copy_chains(known);
        if testnet.declaration.is_some() {
            crate::validate_testnet(&testnet)?;
        }
        Ok(testnet)
    }

    /// Returns the testnet that is actually running. While the operator refuses the object's spec, this is
    /// the spec that it last accepted.
    pub fn running(&self) -> Result<crate::Testnet, Problems> {
        let accepted = self.refusal().and(self.status.as_ref()).and_then(|status| status.accepted.as_ref());
        let earlier = accepted.and_then(|accepted| Self::earlier(&self.metadata, accepted));
        let rules = self.status.as_ref().and_then(|status| status.accepted.as_ref()).map(AcceptedSpec::rules);
        Ok(earlier.as_ref().unwrap_or(self).read()?.or_rules(rules))
    }

    /// Returns the object with an earlier, accepted spec, and with nothing else in its status. Returns `None`
    /// if this release cannot read that spec, or if the spec is not from an earlier generation, as happens
    /// when a status is restored from a backup.
    pub fn earlier(meta: &ObjectMeta, accepted: &AcceptedSpec) -> Option<Self> {
        meta.generation.filter(|newest| accepted.generation < *newest)?;
        Some(Self {
            metadata: ObjectMeta { generation: Some(accepted.generation), ..meta.clone() },
            spec: serde_json::from_str(&accepted.spec).ok()?,
            status: Some(TestnetStatus { accepted: Some(accepted.clone()), ..TestnetStatus::default() }),
        })
    }

    /// Returns the reason why the operator refuses the object's newest spec, if it does.
    pub fn refusal(&self) -> Option<&str> {
        let refuses = |condition: &&Condition| {
            condition.type_ == "Accepted"
                && condition.status == ConditionStatus::False
                && condition.observed_generation == self.metadata.generation
        };
        Some(&self.status.as_ref()?.conditions.iter().find(refuses)?.message)
    }
}

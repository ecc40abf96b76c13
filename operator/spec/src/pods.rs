//! Settings of the pods in which nodes run on Kubernetes. On one machine they have no effect.

use std::collections::BTreeMap;

use k8s_openapi::api::core::v1::{
    Affinity, LocalObjectReference, PodSpec, PodTemplateSpec, ResourceRequirements, Toleration,
    TopologySpreadConstraint,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use serde::{Deserialize, Serialize};

use crate::form::{Written, names_of};
use crate::read::pods::{class, object, objects, texts};

/// The pod settings of all nodes or of one group, with the names and types of Kubernetes' own fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, Written)]
#[serde(rename_all = "camelCase")]
pub struct PodFields {
    /// The resource `requests` and `limits` of each node's container. By default, it requests 25m of cpu and
    /// 64Mi of memory.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = object())]
    pub resources: Option<ResourceRequirements>,
    /// The labels that a machine must have for the pods to run on it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = texts())]
    pub node_selector: Option<BTreeMap<String, String>>,
    /// The taints that the pods tolerate.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = objects())]
    pub tolerations: Option<Vec<Toleration>>,
    /// The affinity and anti-affinity rules for scheduling the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = object())]
    pub affinity: Option<Affinity>,
    /// How pods are spread over machines or zones. A constraint without a `labelSelector` counts the
    /// testnet's pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = objects())]
    pub topology_spread_constraints: Option<Vec<TopologySpreadConstraint>>,
    /// The priority class, which decides which pods are scheduled first and which are evicted for others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = class())]
    pub priority_class_name: Option<String>,
    /// The storage class of the volumes that `storage` requests. The default is the cluster's default class.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = class())]
    pub storage_class_name: Option<String>,
    /// Additional labels for the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = texts())]
    pub labels: Option<BTreeMap<String, String>>,
    /// Additional annotations for the pods.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = texts())]
    pub annotations: Option<BTreeMap<String, String>>,
    /// Secrets for pulling images, each as `{name: NAME}`, in addition to those of the operator.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[field(form = objects())]
    pub image_pull_secrets: Option<Vec<LocalObjectReference>>,
}

// No field holds a floating-point number, so every value equals itself.
impl Eq for PodFields {}

impl PodFields {
    /// Returns the names of the fields in YAML.
    pub fn names() -> Vec<&'static str> {
        names_of::<Self>()
    }

    /// Merges a group's settings with `all`, the settings of all nodes. Maps are merged key by key. For any
    /// other field, the group's value wins.
    #[must_use]
    pub fn over(&self, all: &Self) -> Self {
        let spread = self.topology_spread_constraints.as_ref().or(all.topology_spread_constraints.as_ref());
        Self {
            resources: self.resources_over(all),
            node_selector: merged(self.node_selector.as_ref(), all.node_selector.as_ref()),
            tolerations: self.tolerations.as_ref().or(all.tolerations.as_ref()).cloned(),
            affinity: self.affinity.as_ref().or(all.affinity.as_ref()).cloned(),
            topology_spread_constraints: spread.cloned(),
            priority_class_name: self
                .priority_class_name
                .as_ref()
                .or(all.priority_class_name.as_ref())
                .cloned(),
            storage_class_name: self.storage_class_name.as_ref().or(all.storage_class_name.as_ref()).cloned(),
            labels: merged(self.labels.as_ref(), all.labels.as_ref()),
            annotations: merged(self.annotations.as_ref(), all.annotations.as_ref()),
            image_pull_secrets: self.image_pull_secrets.as_ref().or(all.image_pull_secrets.as_ref()).cloned(),
        }
    }

    pub(crate) fn resources_over(&self, all: &Self) -> Option<ResourceRequirements> {
        match (&self.resources, &all.resources) {
            (Some(own), Some(all)) => Some(ResourceRequirements {
                claims: own.claims.clone(),
                limits: merged(own.limits.as_ref(), all.limits.as_ref()),
                requests: merged(own.requests.as_ref(), all.requests.as_ref()),
            }),
            (own, all) => own.as_ref().or(all.as_ref()).cloned(),
        }
    }

    /// Returns a pod template without containers and volumes, so `resources` and `storageClassName` are not
    /// applied.
    pub fn template(&self) -> PodTemplateSpec {
        PodTemplateSpec {
            metadata: Some(ObjectMeta {
                labels: self.labels.clone(),
                annotations: self.annotations.clone(),
                ..ObjectMeta::default()
            }),
            spec: Some(PodSpec {
                node_selector: self.node_selector.clone(),
                tolerations: self.tolerations.clone(),
                affinity: self.affinity.clone(),
                topology_spread_constraints: self.topology_spread_constraints.clone(),
                // An empty name means no class.
                priority_class_name: self.priority_class_name.clone().filter(|name| !name.is_empty()),
                image_pull_secrets: self.image_pull_secrets.clone(),
                ..PodSpec::default()
            }),
        }
    }
}

fn merged<V: Clone>(
    own: Option<&BTreeMap<String, V>>,
    all: Option<&BTreeMap<String, V>>,
) -> Option<BTreeMap<String, V>> {
    let mut merged = all.or(own)?.clone();
    merged.extend(own.into_iter().flatten().map(|(key, value)| (key.clone(), value.clone())));
    Some(merged)
}

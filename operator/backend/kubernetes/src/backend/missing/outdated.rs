//! Replaces pending pods whose StatefulSet was changed after they were created.
//!
//! A StatefulSet replaces its pods one at a time, and waits for each to be ready. No validator is ready until
//! most of them run. A testnet that cannot start would therefore never get the tolerations, resources or
//! image with which its user fixes it.

use k8s_openapi::api::{apps::v1::StatefulSet, core::v1::Pod};
use kube::{
    Api, ResourceExt as _,
    api::{DeleteParams, ListParams, Preconditions},
};

use super::KubernetesBackend;
use crate::outdated::REVISION;

impl KubernetesBackend {
    /// Deletes the outdated pending pods, so that their set creates them again. They never ran, so no data is
    /// lost.
    pub(super) async fn replace_outdated(&self) {
        let unstarted = self.pods.borrow().unstarted();
        if unstarted.is_empty() {
            return;
        }
        let config = self.config();
        let sets: Api<StatefulSet> = Api::namespaced(self.client.clone(), &config.namespace);
        let found = match sets.list(&ListParams::default().labels(&config.selector())).await {
            Ok(found) => found.items,
            Err(error) => {
                tracing::debug!(%error, "cannot check which pods are outdated");
                return;
            }
        };
        for pod in unstarted.iter().filter(|pod| found.iter().any(|set| is_outdated(pod, set))) {
            let preconditions = Preconditions { uid: pod.uid(), ..Preconditions::default() };
            let params = DeleteParams { preconditions: Some(preconditions), ..DeleteParams::default() };
            let name = pod.name_any();
            match self.pod_api().delete(&name, &params).await {
                Ok(_) => {
                    tracing::info!(
                        pod = name,
                        "replaced a pod that never ran, since its testnet was changed"
                    );
                }
                Err(error) => tracing::debug!(%error, pod = name, "cannot replace an outdated pod"),
            }
        }
    }
}

/// Checks whether the set would now create the pod from another template.
fn is_outdated(pod: &Pod, set: &StatefulSet) -> bool {
    let is_owner = pod.owner_references().iter().any(|owner| Some(&owner.uid) == set.metadata.uid.as_ref());
    let status = set.status.clone().unwrap_or_default();
    let is_seen = status.observed_generation >= set.metadata.generation;
    // Below the partition the set would create the same pod again.
    let strategy = set.spec.update_strategy.as_ref().and_then(|strategy| strategy.rolling_update.as_ref());
    let waits = strategy.and_then(|rolling| rolling.partition).is_some_and(|partition| partition > 0);
    let newest = status.update_revision.as_ref();
    is_owner && is_seen && !waits && newest.is_some() && pod.labels().get(REVISION) != newest
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(partition: i32, observed: i64) -> StatefulSet {
        serde_json::from_value(serde_json::json!({
            "metadata": { "name": "net-v", "uid": "1", "generation": 2 },
            "spec": {
                "selector": {}, "template": {}, "updateStrategy": { "rollingUpdate": { "partition": partition } },
            },
            "status": { "replicas": 4, "observedGeneration": observed, "updateRevision": "new" },
        }))
        .unwrap()
    }

    fn pod(owner: &str, revision: &str) -> Pod {
        let owner = serde_json::json!({ "apiVersion": "apps/v1", "kind": "StatefulSet", "name": "net-v", "uid": owner });
        let labels = serde_json::json!({ REVISION: revision });
        let meta = serde_json::json!({ "name": "net-v-0", "labels": labels, "ownerReferences": [owner] });
        serde_json::from_value(serde_json::json!({ "metadata": meta })).unwrap()
    }

    #[test]
    fn a_pod_is_outdated_when_its_set_has_a_newer_template() {
        assert!(is_outdated(&pod("1", "old"), &set(0, 2)));
        assert!(!is_outdated(&pod("1", "new"), &set(0, 2)));
        assert!(!is_outdated(&pod("2", "old"), &set(0, 2)), "another set owns it");
        assert!(!is_outdated(&pod("1", "old"), &set(4, 2)), "its set waits for another set");
        assert!(!is_outdated(&pod("1", "old"), &set(0, 1)), "the controller has not observed the change");
    }
}

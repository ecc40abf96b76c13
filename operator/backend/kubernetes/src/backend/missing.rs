//! Handles pods that their StatefulSet does not create. A dry run shows whether the API server would accept
//! them. If it would, the set's controller is made to retry.

mod outdated;

use std::time::{Duration, Instant};

use k8s_openapi::api::apps::v1::StatefulSet;
use kube::{
    Api, ResourceExt as _,
    api::{Patch, PatchParams},
};

use super::{KubernetesBackend, trouble::Trouble};
use crate::{
    config::MANAGER,
    dry_run::{would_take, would_take_claims},
};

/// The longest time for which a pod is normally missing while it is replaced.
const REPLACED_WITHIN: Duration = Duration::from_secs(2);
/// The interval at which the API server is queried while a pod is missing.
const CHECK_EVERY: Duration = Duration::from_secs(3);
/// The time within which an acceptable pod should be created. After that, only its set's events can explain
/// why it is missing.
const CREATED_WITHIN: Duration = Duration::from_secs(20);
/// An annotation whose change triggers the set's controller, and has no other effect.
const REMINDED: &str = "netsplit.dev/reminded";

/// The state of the search for missing pods.
#[derive(Debug, Default)]
pub(super) struct Missing {
    since: Option<Instant>,
    checked: Option<Instant>,
    trouble: Option<Trouble>,
    /// The time at which pods that never ran were last compared with the newest template.
    compared: Option<Instant>,
}

impl KubernetesBackend {
    /// Returns why a pod is missing, if one has been for longer than a replacement takes. This must be called
    /// repeatedly.
    pub(super) async fn missing(&self, seen: &mut Missing) -> Option<Trouble> {
        if seen.compared.is_none_or(|compared| compared.elapsed() >= CHECK_EVERY) {
            seen.compared = Some(Instant::now());
            self.replace_outdated().await;
        }
        let config = self.config();
        let Some(node) = self.pods.borrow().missing(&config) else {
            *seen = Missing { compared: seen.compared, ..Missing::default() };
            return None;
        };
        let since = *seen.since.get_or_insert_with(Instant::now);
        let is_time = seen.checked.is_none_or(|checked| checked.elapsed() >= CHECK_EVERY);
        if since.elapsed() < REPLACED_WITHIN || !is_time {
            return seen.trouble.clone();
        }
        seen.checked = Some(Instant::now());
        let pod = config.pod_name(&node);
        let of_node = |set: &&StatefulSet| {
            let ordinal = pod.strip_prefix(&set.name_any()).and_then(|rest| rest.strip_prefix('-'));
            ordinal.is_some_and(|ordinal| ordinal.parse::<u32>().is_ok())
        };
        let sets = self.sets.lock().clone();
        // There is no set if nothing has been applied yet. The reason for that is reported elsewhere.
        let set = sets.iter().find(of_node)?;
        let accepted = match would_take_claims(&self.client, set, &pod).await {
            Ok(()) => would_take(&self.client, set, &pod).await,
            refused => refused,
        };
        seen.trouble = match accepted {
            Ok(()) => {
                self.trigger(set).await;
                (since.elapsed() >= CREATED_WITHIN).then(|| Trouble::not_created(&pod, set))
            }
            Err(kube::Error::Api(status)) if matches!(status.code, 400 | 403 | 422) => {
                Some(Trouble::refused(&pod, &status.message))
            }
            Err(error) => {
                tracing::debug!(%error, pod, "cannot check whether the API server would accept the pod");
                seen.trouble.take()
            }
        };
        seen.trouble.clone()
    }

    /// Changes the set, so that its controller retries at once. Otherwise it retries after pauses that double
    /// up to 15 minutes.
    async fn trigger(&self, set: &StatefulSet) {
        let name = set.name_any();
        let api: Api<StatefulSet> = Api::namespaced(self.client.clone(), &self.config().namespace);
        let now = k8s_openapi::jiff::Timestamp::now().to_string();
        let patch = serde_json::json!({ "metadata": { "annotations": { REMINDED: now } } });
        let params = PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() };
        if let Err(error) = api.patch_metadata(&name, &params, &Patch::Merge(patch)).await {
            tracing::debug!(%error, set = name, "cannot make the set's controller retry");
        }
    }
}

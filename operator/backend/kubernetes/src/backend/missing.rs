//! Pods that their StatefulSet does not create. A dry run tells whether the API server would accept them; if
//! so, the set's controller is made to retry.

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

/// A pod that is being replaced is missing for less than this.
const REPLACED_WITHIN: Duration = Duration::from_secs(2);
/// How often the API server is queried while a pod is missing.
const CHECK_EVERY: Duration = Duration::from_secs(3);
/// If a pod that would be accepted is missing for longer, only the events of its set have the reason.
const CREATED_WITHIN: Duration = Duration::from_secs(20);
/// An annotation whose change triggers the set's controller, and has no other effect.
const REMINDED: &str = "netsplit.dev/reminded";

/// The missing pods seen so far.
#[derive(Debug, Default)]
pub(super) struct Missing {
    since: Option<Instant>,
    checked: Option<Instant>,
    trouble: Option<Trouble>,
    /// When pods that never ran were last compared with the newest template.
    compared: Option<Instant>,
}

impl KubernetesBackend {
    /// Why pods are missing, if any are for longer than a replacement takes. Must be called repeatedly.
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
        // `None`: nothing was applied yet. What prevents that is reported elsewhere.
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

    /// Changes the set, so that its controller retries at once. By itself it retries after pauses that double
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

//! Tells which pods differ from what would be created now. Without `storage`, a node's data is deleted with its
//! pod, so such a pod is never replaced while it exists. It carries digests of what it was created from instead.

use std::collections::{BTreeMap, BTreeSet};

use k8s_openapi::api::{
    apps::v1::{StatefulSet, StatefulSetUpdateStrategy},
    core::v1::{Pod, PodTemplateSpec},
};
use kube::{
    Api, Client, ResourceExt as _,
    api::{ListParams, Patch, PatchParams},
};
use netsplit_backend::BackendError;
use serde_json::{Value, json};

use crate::{
    apply::{
        api_error,
        holder::{Holder, holder},
    },
    config::{GroupSpec, KubernetesConfig, MANAGER},
    metadata::MetadataApi,
};

/// The annotation with the digest of a pod's files.
pub(crate) const FILES: &str = "netsplit.dev/files";
/// The label with the template revision from which a pod was created.
pub(crate) const REVISION: &str = "controller-revision-hash";
/// The annotation with a digest of each part of a pod's template, as `PART=DIGEST,...`.
const PARTS: &str = "netsplit.dev/template";
/// The annotation with the digest of the group's [`GroupSpec::behaviour`].
const BEHAVIOUR: &str = "netsplit.dev/behaviour";
const ON_DELETE: &str = "OnDelete";

/// A pod that keeps running although it would now be created differently.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutdatedPod {
    pub name: String,
    /// The parts that differ, such as `labels` or `container agent`.
    pub changes: BTreeSet<String>,
    /// Whether the node behaves differently from what the testnet's spec says.
    pub runs_other_spec: bool,
}

impl OutdatedPod {
    /// Compares a pod with its group, and with the group's template if one has been rendered.
    pub(crate) fn of(pod: &Pod, group: &GroupSpec, template: Option<&PodTemplateSpec>) -> Option<Self> {
        let wanted =
            template.and_then(|template| template.metadata.as_ref()?.annotations.as_ref()?.get(PARTS));
        let parts = |text: &str| text.split(',').map(str::to_owned).collect::<BTreeSet<_>>();
        let mut changes: BTreeSet<String> = match (pod.annotations().get(PARTS), wanted) {
            (Some(has), Some(wanted)) => parts(has)
                .symmetric_difference(&parts(wanted))
                .filter_map(|part| Some(part.split_once('=')?.0.to_owned()))
                .collect(),
            (None, _) => ["release of netsplit".to_owned()].into(),
            (Some(_), None) => BTreeSet::new(),
        };
        let runs_other_spec = pod.annotations().get(BEHAVIOUR) != Some(&digest(&group.behaviour));
        changes.extend(runs_other_spec.then(|| "spec".to_owned()));
        (!changes.is_empty()).then(|| Self { name: pod.name_any(), changes, runs_other_spec })
    }
}

fn digest(text: &str) -> String {
    blake3::hash(text.as_bytes()).to_hex()[..12].to_owned()
}

/// Makes a set keep its pods when its template changes, and gives new pods their digests.
pub(crate) fn keep_pods_of(set: &mut StatefulSet, group: &GroupSpec) {
    set.spec.update_strategy =
        Some(StatefulSetUpdateStrategy { type_: Some(ON_DELETE.to_owned()), rolling_update: None });
    let template = &mut set.spec.template;
    let mut meta = template.metadata.clone().unwrap_or_default();
    let mut spec = template.spec.clone().unwrap_or_default();
    let containers =
        spec.init_containers.take().into_iter().flatten().chain(std::mem::take(&mut spec.containers));
    let mut parts: BTreeMap<String, Value> =
        containers.map(|container| (format!("container {}", container.name), json!(container))).collect();
    parts.extend([
        ("files".to_owned(), json!(meta.annotations.get_or_insert_default().remove(FILES))),
        ("annotations".to_owned(), json!(meta.annotations)),
        ("labels".to_owned(), json!(meta.labels)),
        ("pod settings".to_owned(), json!(spec)),
    ]);
    let parts: Vec<_> =
        parts.iter().map(|(name, part)| format!("{name}={}", digest(&part.to_string()))).collect();
    let digests = [(PARTS.to_owned(), parts.join(",")), (BEHAVIOUR.to_owned(), digest(&group.behaviour))];
    template.metadata.get_or_insert_default().annotations.get_or_insert_default().extend(digests);
}

pub(crate) fn keeps_pods(set: &StatefulSet) -> bool {
    set.spec.update_strategy.as_ref().is_some_and(|strategy| strategy.type_.as_deref() == Some(ON_DELETE))
}

/// Stops the sets of a testnet without volumes from replacing their pods, if an earlier release or a user has set
/// them up to do so. This has to precede an apply, which cannot remove the defaults of a rolling update.
///
/// `is_applied` says that the sets were rendered from the current spec, so that their newest pods run it.
pub async fn stop_rollouts(
    client: &Client,
    config: &KubernetesConfig,
    is_applied: bool,
) -> Result<(), BackendError> {
    if config.storage.is_some() {
        return Ok(());
    }
    let api: Api<StatefulSet> = Api::namespaced(client.clone(), &config.namespace);
    let sets = api.list(&ListParams::default().labels(&config.selector())).await;
    for set in sets.map_err(|error| api_error("list every StatefulSet".to_owned(), error))? {
        let name = set.name_any();
        if keeps_pods(&set) || !matches!(holder(&set.metadata, &config.owner), Holder::Ours(_)) {
            continue;
        }
        if is_applied && let Some(group) = config.groups.iter().find(|it| config.set_name(&it.name) == name) {
            record_behaviour(client, config, &set, group).await?;
        }
        let strategy = json!({ "type": ON_DELETE, "rollingUpdate": null });
        let patch = json!({ "metadata": { "uid": set.uid() }, "spec": { "updateStrategy": strategy } });
        let patched = api.patch_metadata(&name, &as_manager(), &Patch::Merge(patch)).await;
        patched.map_err(|error| api_error(format!("stop the rollout of the StatefulSet {name}"), error))?;
    }
    Ok(())
}

/// Records the group's behaviour on those pods of the set's newest template that have no digest of it.
async fn record_behaviour(
    client: &Client,
    config: &KubernetesConfig,
    set: &StatefulSet,
    group: &GroupSpec,
) -> Result<(), BackendError> {
    let Some(newest) = set.status.as_ref().and_then(|status| status.update_revision.as_ref()) else {
        return Ok(());
    };
    let api: Api<Pod> = Api::namespaced(client.clone(), &config.namespace);
    let of_newest = ListParams::default().labels(&format!("{},{REVISION}={newest}", config.selector()));
    for pod in MetadataApi::of(&api).list(of_newest).await? {
        if pod.annotations.is_some_and(|annotations| annotations.contains_key(BEHAVIOUR)) {
            continue;
        }
        let name = pod.name.unwrap_or_default();
        let patch =
            json!({ "metadata": { "uid": pod.uid, "annotations": { BEHAVIOUR: digest(&group.behaviour) } } });
        let patched = api.patch_metadata(&name, &as_manager(), &Patch::Merge(patch)).await;
        patched.map_err(|error| api_error(format!("annotate the pod {name}"), error))?;
    }
    Ok(())
}

fn as_manager() -> PatchParams {
    PatchParams { field_manager: Some(MANAGER.to_owned()), ..PatchParams::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn group(behaviour: &str) -> GroupSpec {
        GroupSpec { behaviour: behaviour.to_owned(), ..GroupSpec::default() }
    }

    fn template(team: &str, agent: &str, files: &str, behaviour: &str) -> PodTemplateSpec {
        let template = json!({
            "metadata": { "labels": { "team": team }, "annotations": { FILES: files } },
            "spec": { "initContainers": [{ "name": "agent", "image": agent }], "containers": [{ "name": "node" }] },
        });
        let mut set =
            serde_json::from_value(json!({ "spec": { "selector": {}, "template": template } })).unwrap();
        keep_pods_of(&mut set, &group(behaviour));
        assert!(keeps_pods(&set));
        set.spec.template
    }

    #[test]
    fn the_parts_that_differ_are_named_and_only_another_behaviour_is_another_spec() {
        let pod = Pod { metadata: template("a", "1", "x", "old").metadata.unwrap(), ..Pod::default() };
        let compared = |team, agent, files, behaviour| {
            let found =
                OutdatedPod::of(&pod, &group(behaviour), Some(&template(team, agent, files, behaviour)))?;
            Some((Vec::from_iter(found.changes).join(", "), found.runs_other_spec))
        };
        assert_eq!(compared("a", "1", "x", "old"), None);
        assert_eq!(compared("b", "2", "x", "old"), Some(("container agent, labels".to_owned(), false)));
        assert_eq!(compared("a", "1", "y", "new"), Some(("files, spec".to_owned(), true)));
        assert!(OutdatedPod::of(&pod, &group("new"), None).unwrap().runs_other_spec);
        assert!(
            OutdatedPod::of(&Pod::default(), &group("old"), None).unwrap().runs_other_spec,
            "it is unknown"
        );
    }
}

//! Applies rendered objects to the API server. It never changes an object that does not belong to the
//! testnet.

pub(crate) mod holder;

use std::{collections::BTreeSet, fmt::Debug};

use futures::future::{BoxFuture, try_join_all};
use k8s_openapi::{
    NamespaceResourceScope,
    api::{
        apps::v1::{RollingUpdateStatefulSetStrategy, StatefulSet},
        core::v1::{ConfigMap, Secret, Service},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{
    Api, Client, Resource, ResourceExt as _,
    api::{Patch, PatchParams},
};
use netsplit_backend::BackendError;
use serde::{Serialize, de::DeserializeOwned};

use self::holder::{Holder, holder};
pub use self::holder::{Names, names, recorded_rules};
use super::{
    config::{KubernetesConfig, MANAGER, SETUP_LABEL, TESTNET_LABEL},
    metadata::MetadataApi,
    outdated::keeps_pods,
    render::Objects,
    versions::{Version, Versions, version_of},
};

/// A resource version that no object has. Applying with it creates the object, or fails if the object exists.
const NONEXISTENT_VERSION: &str = "1";
/// The maximum number of attempts to apply an object that is created or deleted between the lookup and the
/// write.
const MAX_ATTEMPTS: u32 = 3;

/// The number of Secrets that are applied at once. Each request holds several copies of up to 1 MB.
const SECRETS_AT_ONCE: usize = 4;

/// The result of an [`apply`].
#[derive(Debug, Clone, PartialEq)]
pub struct Applied {
    /// The versions of all applied objects.
    pub versions: Versions,
    /// The deleted objects of removed groups, as `Kind/name`.
    pub deleted: Vec<String>,
    /// Whether a group's pods are being replaced. Later groups wait for that, so the caller must apply again
    /// later.
    pub rolling: bool,
}

/// Applies the objects by server-side apply as the field manager `netsplit`, which takes over the fields of
/// other managers. It also deletes groups that are no longer rendered. It is safe to repeat.
///
/// If an object with one of these names already exists and does not belong to the testnet, this fails with an
/// error that names the object.
pub fn apply<'a>(client: &'a Client, objects: &'a Objects) -> BoxFuture<'a, Result<Applied, BackendError>> {
    Box::pin(async move {
        let Some(namespace) = objects.service.namespace() else {
            return Err(BackendError::Invalid("the objects of a testnet have no namespace".to_owned()));
        };
        let Some(owner) = objects.service.owner_references().first() else {
            return Err(BackendError::Invalid("the objects of a testnet have no owner".to_owned()));
        };
        let services: Api<Service> = Api::namespaced(client.clone(), &namespace);
        let config_maps: Api<ConfigMap> = Api::namespaced(client.clone(), &namespace);
        let secrets: Api<Secret> = Api::namespaced(client.clone(), &namespace);
        let sets: Api<StatefulSet> = Api::namespaced(client.clone(), &namespace);

        // Everything that pods mount must exist before the first pod.
        let (service, config_map, mut versions) = tokio::try_join!(
            put(&services, owner, &objects.service),
            put(&config_maps, owner, &objects.config_map),
            put_secrets(&secrets, owner, &objects.secrets),
        )?;
        versions.extend([version_of(&service), version_of(&config_map)]);
        // A StatefulSet replaces its pods one at a time, but independently of other sets. Here the sets wait for
        // each other, so that a testnet with several groups of validators keeps finalizing.
        let mut rolling = false;
        for set in &objects.stateful_sets {
            if keeps_pods(set) {
                versions.push(version_of(&put(&sets, owner, set).await?));
                continue;
            }
            let applied = put(&sets, owner, &with_rollout_partition(set, rolling)).await?;
            versions.push(version_of(&applied));
            rolling |= !is_settled(&applied);
        }
        // The budget comes last, since nodes can run without it.
        let budgets: Api<PodDisruptionBudget> = Api::namespaced(client.clone(), &namespace);
        versions.push(version_of(&put(&budgets, owner, &objects.budget).await?));

        let kept = objects.stateful_sets.iter().map(StatefulSet::name_any).collect();
        let mut deleted = delete_others(&MetadataApi::of(&sets), owner, kept).await?;
        let kept = objects.secrets.iter().map(Secret::name_any).collect();
        deleted.extend(delete_others(&MetadataApi::of(&secrets), owner, kept).await?);
        Ok(Applied { versions: versions.into_iter().collect(), deleted, rolling })
    })
}

async fn put_secrets(
    api: &Api<Secret>,
    owner: &OwnerReference,
    secrets: &[Secret],
) -> Result<Vec<(String, Version)>, BackendError> {
    let mut versions = Vec::new();
    for batch in secrets.chunks(SECRETS_AT_ONCE) {
        let applied = try_join_all(batch.iter().map(|secret| put(api, owner, secret))).await?;
        versions.extend(applied.iter().map(version_of));
    }
    Ok(versions)
}

/// Returns the StatefulSet to apply. If it `waits` for other sets, it is configured to replace none of its
/// pods.
fn with_rollout_partition(set: &StatefulSet, waits: bool) -> StatefulSet {
    let mut set = set.clone();
    let partition = if waits { set.spec.replicas } else { Some(0) };
    if let Some(strategy) = &mut set.spec.update_strategy {
        strategy.rolling_update = Some(RollingUpdateStatefulSetStrategy {
            partition,
            ..RollingUpdateStatefulSetStrategy::default()
        });
    }
    set
}

/// Checks whether the set's rollout is complete, which means that every pod has the newest template and has
/// become ready. A set that has just been created also counts as settled.
fn is_settled(set: &StatefulSet) -> bool {
    let status = set.status.clone().unwrap_or_default();
    let Some(observed) = status.observed_generation else { return true };
    Some(observed) >= set.metadata.generation && status.current_revision == status.update_revision
}

pub(super) async fn put<K>(api: &Api<K>, owner: &OwnerReference, object: &K) -> Result<K, BackendError>
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + Serialize + DeserializeOwned,
{
    let (kind, name) = (K::kind(&()), object.name_any());
    let params = PatchParams::apply(MANAGER).force();
    let mut attempts = 1;
    loop {
        let mut object = object.clone();
        match MetadataApi::of(api).find(&name).await?.map(|found| holder(&found, owner)) {
            None => object.meta_mut().resource_version = Some(NONEXISTENT_VERSION.to_owned()),
            // The UID makes the patch fail if another object has replaced this one.
            Some(Holder::Ours(uid)) => object.meta_mut().uid = Some(uid),
            Some(Holder::Earlier) => {
                let testnet = &owner.name;
                return Err(BackendError::Failed(format!(
                    "the {kind} {name} of an earlier testnet `{testnet}` still exists: Kubernetes deletes it soon"
                )));
            }
            Some(Holder::Restored) => return Err(not_ours(&kind, &name, None)),
            Some(Holder::Other(by)) => return Err(not_ours(&kind, &name, by)),
        }
        match api.patch(&name, &params, &Patch::Apply(&object)).await {
            // The object was created or deleted after the lookup.
            Err(kube::Error::Api(status)) if status.code == 409 && attempts < MAX_ATTEMPTS => attempts += 1,
            applied => return applied.map_err(|error| api_error(format!("apply the {kind} {name}"), error)),
        }
    }
}

fn not_ours(kind: &str, name: &str, owner: Option<String>) -> BackendError {
    let by = owner.map_or_default(|owner| format!(" but to {owner}"));
    BackendError::Refused(format!(
        "the {kind} {name} does not belong to this testnet{by}, and is not changed: rename the testnet or its group, or \
         delete the {kind} if neither it nor its data and volumes are needed"
    ))
}

/// Deletes this testnet's objects that are not in `kept`, except those of its ceremony, which are not rendered.
async fn delete_others(
    api: &MetadataApi,
    owner: &OwnerReference,
    kept: BTreeSet<String>,
) -> Result<Vec<String>, BackendError> {
    let ours = format!("{TESTNET_LABEL}={},!{SETUP_LABEL}", owner.name);
    delete_ours(api, owner, &ours, &kept).await
}

/// Deletes this testnet's objects that match the selector, except those in `kept`. Returns each as
/// `Kind/name`.
pub(super) async fn delete_ours(
    api: &MetadataApi,
    owner: &OwnerReference,
    selector: &str,
    kept: &BTreeSet<String>,
) -> Result<Vec<String>, BackendError> {
    let is_ours = |meta: &ObjectMeta| {
        matches!(holder(meta, owner), Holder::Ours(_))
            && !meta.name.as_ref().is_some_and(|name| kept.contains(name))
    };
    api.delete_matching(selector, is_ours).await
}

/// Deletes the objects of an earlier testnet with the same name. The caller must have made sure that the
/// earlier testnet was deleted.
///
/// Kubernetes' garbage collector would delete these objects too, but it can take up to a minute if the kind
/// `Testnet` was registered only recently.
pub async fn delete_earlier(client: &Client, config: &KubernetesConfig) -> Result<(), BackendError> {
    let is_earlier = |meta: &ObjectMeta| {
        meta.deletion_timestamp.is_none() && holder(meta, &config.owner) == Holder::Earlier
    };
    for api in MetadataApi::of_testnet(client, &config.namespace) {
        api.delete_matching(&config.selector(), is_earlier).await?;
    }
    Ok(())
}

/// Maps an error of the API server to a [`BackendError`].
pub(super) fn api_error(what: String, error: kube::Error) -> BackendError {
    match &error {
        kube::Error::Api(status) => {
            let sentence = format!("cannot {what}: {}", status.message);
            match status.code {
                400 | 422 => BackendError::Invalid(sentence),
                401 | 403 => BackendError::Refused(sentence),
                _ => BackendError::Failed(sentence),
            }
        }
        _ => BackendError::Io { what, source: std::io::Error::other(error) },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(generation: i64, status: &serde_json::Value) -> StatefulSet {
        let spec = serde_json::json!({ "replicas": 3, "updateStrategy": { "type": "RollingUpdate" } });
        let meta = serde_json::json!({ "name": "s", "generation": generation });
        serde_json::from_value(serde_json::json!({ "metadata": meta, "spec": spec, "status": status }))
            .unwrap()
    }

    #[test]
    fn a_set_is_settled_when_its_controller_has_rolled_out_what_was_applied() {
        let status = |observed: i64, current: &str| serde_json::json!({ "observedGeneration": observed, "currentRevision": current, "updateRevision": "b" });
        assert!(is_settled(&set(1, &serde_json::json!({}))), "it has no pods yet");
        assert!(is_settled(&set(2, &status(2, "b"))));
        assert!(!is_settled(&set(2, &status(2, "a"))), "pods of the old template remain");
        assert!(!is_settled(&set(3, &status(2, "b"))), "its controller has not observed it");
    }

    #[test]
    fn a_waiting_set_replaces_no_pod() {
        let partition = |waits| {
            with_rollout_partition(&set(1, &serde_json::json!({})), waits)
                .spec
                .update_strategy?
                .rolling_update?
                .partition
        };
        assert_eq!((partition(true), partition(false)), (Some(3), Some(0)));
    }
}

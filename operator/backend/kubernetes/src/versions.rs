//! Tracks the versions of a testnet's objects, to find those that other managers have changed.

use std::collections::BTreeMap;

use futures::future::try_join_all;
use k8s_openapi::{
    api::apps::v1::StatefulSet,
    apimachinery::pkg::apis::meta::v1::{ManagedFieldsEntry, ObjectMeta},
};
use kube::{Client, Resource, api::ListParams};
use netsplit_backend::BackendError;

use super::{config::MANAGER, metadata::MetadataApi};

/// The versions of objects, by kind and name.
pub type Versions = BTreeMap<String, Version>;

/// The version of one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Version {
    /// A number that changes whenever anything except the status changes.
    number: String,
    /// The UID, which distinguishes a recreated object from an earlier one with the same name.
    uid: Option<String>,
    /// The last manager other than netsplit that changed the object.
    by: Option<String>,
}

/// An object that was restored to its rendered state.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PutBack {
    /// The object's kind and name.
    pub object: String,
    /// A description of what had happened to the object, such as `was changed by kubectl-edit`.
    pub what: String,
}

/// Returns an object's key in [`Versions`], and its version.
pub(super) fn version_of<K: Resource<DynamicType = ()>>(object: &K) -> (String, Version) {
    version_in(&K::kind(&()), object.meta())
}

fn version_in(kind: &str, meta: &ObjectMeta) -> (String, Version) {
    // The resource version also changes with the status, so the generation is preferred.
    let number = meta.generation.map(|number| number.to_string()).or_else(|| meta.resource_version.clone());
    let name = format!("{kind} {}", meta.name.as_deref().unwrap_or_default());
    (name, Version { number: number.unwrap_or_default(), uid: meta.uid.clone(), by: changed_by(meta) })
}

fn changed_by(meta: &ObjectMeta) -> Option<String> {
    let is_other = |entry: &&ManagedFieldsEntry| {
        entry.subresource.as_deref() != Some("status") && entry.manager.as_deref() != Some(MANAGER)
    };
    // A change of the scale has no timestamp. It counts as the newest, since its entry is removed when the
    // scale is restored.
    let newest = |entry: &&ManagedFieldsEntry| (entry.time.is_none(), entry.time.as_ref().map(|time| time.0));
    meta.managed_fields.iter().flatten().filter(is_other).max_by_key(newest)?.manager.clone()
}

/// Returns the versions of all objects that match a selector.
pub(super) async fn versions(
    client: &Client,
    namespace: &str,
    selector: &str,
) -> Result<Versions, BackendError> {
    let apis = MetadataApi::of_testnet(client, namespace);
    let found = try_join_all(apis.iter().map(|api| api.list(ListParams::default().labels(selector)))).await?;
    let kinds = apis.iter().zip(&found);
    Ok(kinds.flat_map(|(api, found)| found.iter().map(|meta| version_in(&api.kind, meta))).collect())
}

/// Checks whether every applied object still exists and is unchanged.
pub fn is_untouched(applied: &Versions, found: &Versions) -> bool {
    let same =
        |(object, was): (&String, &Version)| found.get(object).is_some_and(|now| now.number == was.number);
    applied.iter().all(same)
}

/// Returns the objects that a second apply has restored. `found` contains the versions just before that
/// apply, and `after` those that it returned. While pods are being replaced (`rolling`), our own applies also
/// change StatefulSets.
pub fn put_back(applied: &Versions, found: &Versions, after: &Versions, rolling: bool) -> Vec<PutBack> {
    let set = format!("{} ", StatefulSet::kind(&()));
    let one = |(object, was): (&String, &Version)| {
        let after = after.get(object)?;
        let what = match found.get(object) {
            None => "was deleted".to_owned(),
            // The object was unchanged, was changed back, or was changed only in fields that we do not apply.
            Some(now) if now.number == after.number && now.uid == after.uid => return None,
            Some(now) if now.uid != after.uid => "was deleted".to_owned(),
            // Applying the same object again changes nothing, so an unknown manager must have changed it
            // after `found` was listed.
            Some(now) if now.number == was.number => {
                if rolling && object.starts_with(&set) {
                    return None;
                }
                "was changed".to_owned()
            }
            Some(Version { by: Some(by), .. }) => format!("was changed by {by}"),
            Some(_) => "was changed".to_owned(),
        };
        Some(PutBack { object: object.clone(), what })
    };
    applied.iter().filter_map(one).collect()
}

#[cfg(test)]
mod tests {
    use k8s_openapi::api::core::v1::ConfigMap;

    use super::*;

    fn versions(all: &[(&str, &str, Option<&str>)]) -> Versions {
        let one = |(name, number, by): &(&str, &str, Option<&str>)| {
            (
                (*name).to_owned(),
                Version { number: (*number).to_owned(), uid: None, by: by.map(str::to_owned) },
            )
        };
        all.iter().map(one).collect()
    }

    #[test]
    fn a_change_after_the_listing_is_reported_unless_it_may_be_our_own() {
        let applied = versions(&[("ConfigMap c", "1", None), ("StatefulSet s", "1", None)]);
        let mut after = versions(&[("ConfigMap c", "3", None), ("StatefulSet s", "2", None)]);
        let changes = |after: &Versions, rolling| -> Vec<(String, String)> {
            let all = put_back(&applied, &applied, after, rolling);
            all.into_iter().map(|back| (back.object, back.what)).collect()
        };
        let one = |object: &str, what: &str| (object.to_owned(), what.to_owned());
        let (map, set) = (one("ConfigMap c", "was changed"), one("StatefulSet s", "was changed"));
        assert_eq!(changes(&after, true), std::slice::from_ref(&map));
        assert_eq!(changes(&after, false), [map, set]);
        for version in after.values_mut() {
            version.uid = Some("another".to_owned());
        }
        assert_eq!(
            changes(&after, true),
            [one("ConfigMap c", "was deleted"), one("StatefulSet s", "was deleted")]
        );
    }

    #[test]
    fn only_changes_of_applied_objects_are_put_back() {
        let applied =
            versions(&[("A a", "1", None), ("B b", "1", None), ("C c", "1", None), ("D d", "1", None)]);
        let found = versions(&[
            ("A a", "1", None),
            ("B b", "2", Some("me")),
            ("C c", "2", Some("me")),
            ("E e", "1", None),
        ]);
        let after = versions(&[
            ("A a", "1", None),
            ("B b", "3", Some("me")),
            ("C c", "2", Some("me")),
            ("D d", "9", None),
        ]);
        assert!(!is_untouched(&applied, &found) && is_untouched(&applied, &applied));
        let changes: Vec<(String, String)> = put_back(&applied, &found, &after, false)
            .into_iter()
            .map(|back| (back.object, back.what))
            .collect();
        let text = |object: &str, what: &str| (object.to_owned(), what.to_owned());
        assert_eq!(changes, [text("B b", "was changed by me"), text("D d", "was deleted")]);
    }

    #[test]
    fn a_change_is_attributed_to_the_last_other_manager() {
        let set: StatefulSet = serde_json::from_value(serde_json::json!({
            "metadata": { "name": "s", "generation": 4, "resourceVersion": "77", "managedFields": [
                { "manager": "netsplit", "time": "2026-01-01T00:00:09Z" },
                { "manager": "kubectl-edit", "time": "2026-01-01T00:00:02Z" },
                { "manager": "helm", "time": "2026-01-01T00:00:01Z" },
                { "manager": "kube-controller-manager", "subresource": "status", "time": "2026-01-01T00:00:10Z" },
            ] },
        }))
        .unwrap();
        let by = |name: &str| Version { number: "4".to_owned(), uid: None, by: Some(name.to_owned()) };
        assert_eq!(version_of(&set), ("StatefulSet s".to_owned(), by("kubectl-edit")));
        let mut scaled = set.clone();
        scaled.metadata.managed_fields.as_mut().unwrap().push(ManagedFieldsEntry {
            manager: Some("kubectl".to_owned()),
            subresource: Some("scale".to_owned()),
            ..ManagedFieldsEntry::default()
        });
        assert_eq!(version_of(&scaled).1, by("kubectl"));
        let map: ConfigMap = serde_json::from_value(
            serde_json::json!({ "metadata": { "name": "c", "resourceVersion": "78" } }),
        )
        .unwrap();
        assert_eq!(version_of(&map).1, Version { number: "78".to_owned(), uid: None, by: None });
    }
}

//! Finds out who owns the objects whose names a testnet needs. Objects of other owners are neither changed
//! nor deleted. Leftover objects of an earlier testnet with the same name do not count as this testnet's.

use std::collections::BTreeSet;

use k8s_openapi::{
    api::{
        apps::v1::StatefulSet,
        core::v1::{ConfigMap, PersistentVolumeClaim, Pod, Secret, Service},
        policy::v1::PodDisruptionBudget,
    },
    apimachinery::pkg::apis::meta::v1::{ObjectMeta, OwnerReference},
};
use kube::{Client, ResourceExt as _, api::ListParams};
use netsplit_backend::{BackendError, first_few};

use crate::{
    config::{APP, APP_LABEL, KubernetesConfig, MANAGER, RULES_LABEL, TESTNET_LABEL},
    metadata::MetadataApi,
    render::Objects,
};

/// The maximum number of names in a message.
const MAX_LISTED: usize = 5;
/// The prefix that, followed by a pod's name, gives the name of the pod's volume claim.
const CLAIM: &str = "data-";

/// The owner of an object whose name the testnet needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Holder {
    /// The object belongs to this testnet. The value is the object's UID.
    Ours(String),
    /// The object belongs to an earlier testnet with this name, so Kubernetes will delete it.
    Earlier,
    /// The object has the testnet's labels but no owner, and no operator has applied it, as after a restore
    /// from a backup. Labels can be copied, so the object is not adopted.
    Restored,
    /// The object is unrelated to the testnet. The value names its owner, if it has one.
    Other(Option<String>),
}

/// The availability of the names that a testnet needs.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Names {
    Free,
    /// Objects of an earlier testnet with the same name still exist. The message names them.
    Awaited(String),
    /// Objects of other owners use some of the names. The message names them and says what to do.
    Taken(String),
}

/// Determines the owner of an object of a kind that belongs directly to the testnet.
///
/// An object without an owner also counts as the testnet's if it has all our labels and was applied by us. In
/// that case, its Testnet was deleted with `--cascade=orphan`, or the owner reference was removed.
pub(crate) fn holder(meta: &ObjectMeta, testnet: &OwnerReference) -> Holder {
    let owners = || meta.owner_references.iter().flatten();
    let group = |one: &OwnerReference| one.api_version.split('/').next().map(str::to_owned);
    let is_of_that_name = |one: &OwnerReference| {
        (&one.kind, &one.name, group(one)) == (&testnet.kind, &testnet.name, group(testnet))
    };
    if owners().any(|one| one.uid == testnet.uid) {
        Holder::Ours(meta.uid.clone().unwrap_or_default())
    } else if owners().any(is_of_that_name) {
        Holder::Earlier
    } else if owners().next().is_none() && is_marked(meta, &testnet.name) {
        if is_applied(meta) { Holder::Ours(meta.uid.clone().unwrap_or_default()) } else { Holder::Restored }
    } else {
        Holder::Other(owners().next().map(|one| format!("{} {}", one.kind, one.name)))
    }
}

/// Determines the owner of an object of a kind that the testnet's StatefulSets create. `sets` contains the
/// UIDs of the existing sets.
fn holder_of_created(meta: &ObjectMeta, testnet: &str, sets: &BTreeSet<String>) -> Holder {
    let owners = || meta.owner_references.iter().flatten();
    let is_ours = if owners().next().is_none() {
        is_marked(meta, testnet)
    } else {
        owners().any(|one| sets.contains(&one.uid))
    };
    if is_ours {
        Holder::Ours(meta.uid.clone().unwrap_or_default())
    } else if is_marked(meta, testnet) {
        Holder::Earlier
    } else {
        Holder::Other(owners().next().map(|one| format!("{} {}", one.kind, one.name)))
    }
}

fn is_marked(meta: &ObjectMeta, testnet: &str) -> bool {
    let has = |label: &str, value: &str| {
        meta.labels.as_ref().and_then(|labels| labels.get(label)).is_some_and(|found| found == value)
    };
    has(APP_LABEL, APP) && has(TESTNET_LABEL, testnet)
}

/// Checks whether an operator applied the object. Labels alone do not prove that, since they can be copied.
fn is_applied(meta: &ObjectMeta) -> bool {
    let mut managers = meta.managed_fields.iter().flatten();
    managers.any(|one| one.manager.as_deref() == Some(MANAGER) && one.operation.as_deref() == Some("Apply"))
}

/// Objects that use names which the testnet needs.
#[derive(Debug, Default)]
struct Conflicts {
    /// The objects, as they are named in a message.
    named: Vec<String>,
    /// The objects, as arguments of `kubectl`.
    arguments: Vec<String>,
}

impl Conflicts {
    fn add(&mut self, kind: &str, name: &str, owner: Option<String>) {
        let owner = owner.map_or_default(|owner| format!(" (of {owner})"));
        self.named.push(format!("{kind} {name}{owner}"));
        self.arguments.push(format!("{}/{name}", kind.to_lowercase()));
    }
}

/// The objects that are in the testnet's way, grouped by the kind of their owner.
#[derive(Debug, Default)]
struct Survey {
    earlier: Vec<String>,
    restored: Conflicts,
    taken: Conflicts,
}

impl Survey {
    fn add(&mut self, kind: &str, name: &str, holder: Holder) {
        match holder {
            Holder::Ours(_) => {}
            Holder::Earlier => self.earlier.push(format!("{kind} {name}")),
            Holder::Restored => self.restored.add(kind, name, None),
            Holder::Other(owner) => self.taken.add(kind, name, owner),
        }
    }

    fn names(&self, namespace: &str, testnet: &str) -> Names {
        if !self.taken.named.is_empty() {
            let objects = first_few(&self.taken.named, MAX_LISTED);
            // The command deletes only the objects that the message names. The next message names the others.
            let delete = self.taken.arguments[..self.taken.arguments.len().min(MAX_LISTED)].join(" ");
            return Names::Taken(format!(
                "testnet `{testnet}` needs names that other objects have in namespace {namespace}: {objects}. \
                 These are not changed: rename the testnet, or delete them if you need neither them nor their \
                 data and volumes: `kubectl -n {namespace} delete {delete}`"
            ));
        }
        if !self.restored.named.is_empty() {
            let objects = first_few(&self.restored.named, MAX_LISTED);
            let delete = self.restored.arguments.join(" ");
            return Names::Taken(format!(
                "objects in namespace {namespace} have the names and labels of testnet `{testnet}` but no owner, as after a restore from a \
                 backup: {objects}. These are not changed. If they are this testnet's, `kubectl -n {namespace} delete --cascade=orphan \
                 {delete}` keeps the nodes' volumes; the operator then recreates these objects, and the \
                 nodes continue with their data. \
                 Without `--cascade=orphan` the volumes are deleted, too"
            ));
        }
        if !self.earlier.is_empty() {
            let objects = first_few(&self.earlier, MAX_LISTED);
            return Names::Awaited(format!(
                "waiting until Kubernetes has deleted what remains of an earlier testnet `{testnet}`: {objects}"
            ));
        }
        Names::Free
    }
}

/// Checks every name that is derived from the testnet's name. This must be called before the testnet is
/// watched and applied.
pub async fn names(
    client: &Client,
    config: &KubernetesConfig,
    objects: &Objects,
) -> Result<Names, BackendError> {
    let own = [config.testnet.clone()];
    let of_groups: Vec<String> = config.groups.iter().map(|group| config.set_name(&group.name)).collect();
    let mut survey = Survey::default();
    let secrets: Vec<String> = objects.secrets.iter().map(Secret::name_any).collect();
    let namespace = &config.namespace;
    for (api, names) in [
        (MetadataApi::new::<Service>(client, namespace), &own[..]),
        (MetadataApi::new::<ConfigMap>(client, namespace), &own),
        (MetadataApi::new::<PodDisruptionBudget>(client, namespace), &own),
        (MetadataApi::new::<Secret>(client, namespace), &secrets),
        (MetadataApi::new::<StatefulSet>(client, namespace), &of_groups),
    ] {
        for name in names {
            if let Some(meta) = api.find(name).await? {
                survey.add(&api.kind, name, holder(&meta, &config.owner));
            }
        }
    }

    // This includes groups that are about to be removed, since their pods belong to the testnet.
    let marked = ListParams::default().labels(&config.selector());
    let found = MetadataApi::new::<StatefulSet>(client, namespace).list(marked).await?;
    let ours = found.iter().filter_map(|meta| match holder(meta, &config.owner) {
        Holder::Ours(uid) => Some(uid),
        _ => None,
    });
    let sets: BTreeSet<String> = ours.collect();
    let pods: BTreeSet<String> = config.node_names().map(|node| config.pod_name(&node)).collect();
    let mut created =
        vec![("Pod", MetadataApi::new::<Pod>(client, namespace).list(ListParams::default()).await?, "")];
    if config.storage.is_some() {
        let claims = MetadataApi::new::<PersistentVolumeClaim>(client, namespace);
        let claims = claims.list(ListParams::default()).await?;
        created.push(("PersistentVolumeClaim", claims, CLAIM));
    }
    for (kind, found, prefix) in created {
        for meta in found {
            let name = meta.name.clone().unwrap_or_default();
            let holder = holder_of_created(&meta, &config.testnet, &sets);
            // The pods of an earlier testnet are included whatever their names, since it may have had other
            // groups.
            let is_needed = name.strip_prefix(prefix).is_some_and(|pod| pods.contains(pod));
            if is_needed || holder == Holder::Earlier {
                survey.add(kind, &name, holder);
            }
        }
    }
    Ok(survey.names(namespace, &config.testnet))
}

/// Returns the revision of the rules that is recorded on a testnet's shared files or volumes, including those
/// that were restored from a backup or have lost their owner. Returns `None` if the testnet has neither yet.
pub async fn recorded_rules(
    client: &Client,
    namespace: &str,
    testnet: &OwnerReference,
) -> Result<Option<u32>, BackendError> {
    let marked = ListParams::default().labels(&format!("{APP_LABEL}={APP},{TESTNET_LABEL}={}", testnet.name));
    let files = MetadataApi::new::<ConfigMap>(client, namespace).list(marked.clone()).await?;
    // A set that is deleted with `--cascade=orphan` releases its claims before it goes, so it has to be listed first.
    let sets = MetadataApi::new::<StatefulSet>(client, namespace).list(marked.clone()).await?;
    let claims = MetadataApi::new::<PersistentVolumeClaim>(client, namespace).list(marked).await?;
    let Some(meta) = record_of_rules(&files, &sets, &claims, testnet) else { return Ok(None) };
    let label = meta.labels.as_ref().and_then(|labels| labels.get(RULES_LABEL)).map_or("1", String::as_str);
    label.parse().map(Some).map_err(|_| {
        let name = meta.name.as_deref().unwrap_or_default();
        BackendError::Refused(format!(
            "the label {RULES_LABEL} of {name} is `{label}`, which is not a number"
        ))
    })
}

/// Returns the first of the shared files and claims that belongs to the testnet, and is not being deleted.
fn record_of_rules<'a>(
    files: &'a [ObjectMeta],
    sets: &[ObjectMeta],
    claims: &'a [ObjectMeta],
    testnet: &OwnerReference,
) -> Option<&'a ObjectMeta> {
    let is_own = |meta: &&ObjectMeta| matches!(holder(meta, testnet), Holder::Ours(_) | Holder::Restored);
    let sets = sets.iter().filter(is_own).filter_map(|set| set.uid.clone()).collect();
    let claims = claims
        .iter()
        .filter(|claim| matches!(holder_of_created(claim, &testnet.name, &sets), Holder::Ours(_)));
    files.iter().filter(is_own).chain(claims).find(|meta| meta.deletion_timestamp.is_none())
}

#[cfg(test)]
mod tests;

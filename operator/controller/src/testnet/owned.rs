//! Watches the objects that the operator has applied for testnets, and counts their changes. A testnet is
//! also reconciled after each write of its own status, and the count shows that nothing needs to be listed
//! then.

use std::{collections::BTreeSet, sync::Arc};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::{
    Api, Resource as _,
    core::{ApiResource, PartialObjectMeta},
    runtime::{Controller, reflector::ObjectRef},
};
use netsplit_backend_kubernetes::TESTNET_LABEL;
use netsplit_spec::crd::Testnet;

use crate::{
    context::{Context, long_watch},
    fleet::{Guarded, Key},
};

type Testnets = Controller<Guarded<Testnet>>;

/// Makes the controller reconcile a testnet whenever one of its objects of this kind changes. Only the
/// objects' metadata is read. The kind is a value, so that the watch is compiled only once.
pub fn watch(controller: Testnets, context: &Arc<Context>, kind: ApiResource) -> Testnets {
    let api: Api<PartialObjectMeta> = context.watched_with(&kind);
    let context = Arc::clone(context);
    controller.watches_with(api, kind, long_watch().labels(TESTNET_LABEL), move |object| {
        let testnets = testnets_of(&object.metadata);
        for followed in testnets.iter().filter_map(|key| context.fleet.testnet(key)) {
            followed.facts.send_modify(|facts| facts.changes += 1);
        }
        testnets.into_iter().map(|(namespace, name)| ObjectRef::new(&name).within(&namespace))
    })
}

/// Returns the testnets that an object's owner references or label name. The change may have affected either.
fn testnets_of(meta: &ObjectMeta) -> BTreeSet<Key> {
    let owners = meta.owner_references.iter().flatten().filter(|owner| owner.kind == Testnet::kind(&()));
    let label = meta.labels.as_ref().and_then(|labels| labels.get(TESTNET_LABEL));
    let names = owners.map(|owner| &owner.name).chain(label);
    names.map(|name| (meta.namespace.clone().unwrap_or_default(), name.clone())).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn an_object_is_traced_to_its_testnet_after_an_edit_of_its_owner_or_label() {
        for (kind, owner, label) in [("Testnet", "net", "edited"), ("Edited", "edited", "net")] {
            let meta = json!({
                "namespace": "n",
                "labels": { TESTNET_LABEL: label },
                "ownerReferences": [{ "apiVersion": "v", "kind": kind, "name": owner, "uid": "1" }],
            });
            let testnets = testnets_of(&serde_json::from_value(meta).unwrap());
            assert!(testnets.contains(&("n".to_owned(), "net".to_owned())), "{testnets:?}");
        }
    }
}

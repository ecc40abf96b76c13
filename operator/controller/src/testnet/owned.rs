//! Watches the objects that the operator has applied for testnets, and counts their changes. A testnet is
//! also reconciled after each write of its own status, and the count shows that nothing needs to be listed
//! then.

use std::{collections::BTreeSet, fmt::Debug, sync::Arc};

use k8s_openapi::{NamespaceResourceScope, apimachinery::pkg::apis::meta::v1::ObjectMeta};
use kube::{
    Resource,
    core::PartialObjectMeta,
    runtime::{Controller, reflector::ObjectRef},
};
use netsplit_backend_kubernetes::TESTNET_LABEL;
use netsplit_spec::crd::Testnet;
use serde::de::DeserializeOwned;

use crate::{
    context::{Context, long_watch},
    fleet::{Guarded, Key},
};

type Testnets = Controller<Guarded<Testnet>>;

/// Makes the controller reconcile a testnet whenever one of its objects of kind `K` changes. Only the objects'
/// metadata is read.
pub fn watch<K>(controller: Testnets, context: &Arc<Context>) -> Testnets
where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>,
    K: Clone + Debug + DeserializeOwned + Send + 'static,
{
    let api = context.watched::<PartialObjectMeta<K>>();
    let context = Arc::clone(context);
    controller.watches(api, long_watch().labels(TESTNET_LABEL), move |object| {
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

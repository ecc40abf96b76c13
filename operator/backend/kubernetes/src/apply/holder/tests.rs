//! Tests of how an object's owner is determined, and of the messages about name conflicts.

use std::{
    convert::Infallible,
    sync::{Arc, Mutex},
};

use kube::{Api, client::Body};
use serde_json::{Value, json};
use tonic::codegen::http::{Method, Request, Response};

use super::*;
use crate::apply::put;

fn owner(kind: &str, name: &str, uid: &str) -> Value {
    let version = if kind == "Testnet" { "netsplit.dev/v1alpha1" } else { "apps/v1" };
    json!({ "apiVersion": version, "kind": kind, "name": name, "uid": uid, "controller": true })
}

fn testnet() -> OwnerReference {
    serde_json::from_value(owner("Testnet", "db", "new")).unwrap()
}

fn meta(owners: &[Value], labels: &Value, manager: &str) -> ObjectMeta {
    let managed = json!([{ "manager": manager, "operation": "Apply" }]);
    let meta = json!({ "name": "db", "uid": "1", "ownerReferences": owners, "labels": labels, "managedFields": managed });
    serde_json::from_value(meta).unwrap()
}

fn marks() -> Value {
    json!({ "app.kubernetes.io/name": "netsplit-node", "netsplit.dev/testnet": "db" })
}

#[test]
fn an_object_is_ours_by_its_owners_uid_or_by_all_its_marks() {
    let ours = Holder::Ours("1".to_owned());
    let other = |owner: &str| Holder::Other(Some(owner.to_owned()));
    let of = |kind, name, uid| vec![owner(kind, name, uid)];
    for (owners, labels, manager, expected) in [
        (of("Testnet", "db", "new"), json!({}), "kubectl", ours.clone()),
        (of("Testnet", "db", "old"), marks(), "netsplit", Holder::Earlier),
        (of("Testnet", "other", "2"), marks(), "netsplit", other("Testnet other")),
        (of("StatefulSet", "db", "2"), marks(), "netsplit", other("StatefulSet db")),
        // This object is from an earlier release, or from a testnet that was deleted with `--cascade=orphan`.
        (vec![], marks(), "netsplit", ours),
        (vec![], marks(), "kubectl", Holder::Restored),
        (vec![], json!({ "netsplit.dev/testnet": "db" }), "netsplit", Holder::Other(None)),
        (vec![], json!({}), "kubectl", Holder::Other(None)),
    ] {
        assert_eq!(holder(&meta(&owners, &labels, manager), &testnet()), expected, "{owners:?} {labels}");
    }
}

#[test]
fn pods_and_claims_are_ours_if_their_set_exists() {
    let sets = BTreeSet::from(["set".to_owned()]);
    let of = |uid| vec![owner("StatefulSet", "db-v", uid)];
    let created =
        |owners: &[Value], labels| holder_of_created(&meta(owners, &labels, "kubelet"), "db", &sets);
    assert_eq!(created(&of("set"), marks()), Holder::Ours("1".to_owned()));
    assert_eq!(created(&of("gone"), marks()), Holder::Earlier);
    assert_eq!(created(&of("gone"), json!({})), Holder::Other(Some("StatefulSet db-v".to_owned())));
    // This is the volume of a node that was scaled down, which keeps its data.
    assert_eq!(created(&[], marks()), Holder::Ours("1".to_owned()));
    assert_eq!(created(&[], json!({})), Holder::Other(None));
}

#[test]
fn a_claim_records_the_rules_while_a_restored_set_owns_it() {
    let claims = [meta(&[owner("StatefulSet", "db-v", "1")], &marks(), "kubectl")];
    let counts = |owners: &[Value]| {
        record_of_rules(&[], &[meta(owners, &marks(), "kubectl")], &claims, &testnet()).is_some()
    };
    assert!(counts(&[]));
    assert!(!counts(&[owner("Testnet", "db", "old")]), "the volume of an earlier testnet will be deleted");
}

/// Returns a mock API server that has this Service, or none, and records all writes.
fn server(found: Option<Value>) -> (Api<Service>, Arc<Mutex<Vec<Value>>>) {
    let written: Arc<Mutex<Vec<Value>>> = Arc::default();
    let writes = Arc::clone(&written);
    let answer = move |request: Request<Body>| {
        let (writes, found) = (Arc::clone(&writes), found.clone());
        async move {
            let answer = if *request.method() == Method::GET {
                assert!(request.uri().query().unwrap_or_default().contains("fieldSelector=metadata.name"));
                let items: Vec<Value> = found.into_iter().map(|meta| json!({ "metadata": meta })).collect();
                json!({ "apiVersion": "meta.k8s.io/v1", "kind": "PartialObjectMetadataList", "metadata": {}, "items": items })
            } else {
                let sent = request.into_body().collect_bytes().await.expect("a write has a body");
                let sent: Value = serde_json::from_slice(&sent).expect("it is JSON");
                writes.lock().unwrap().push(sent.clone());
                sent
            };
            Ok::<_, Infallible>(Response::new(Body::from(answer.to_string().into_bytes())))
        }
    };
    (Api::namespaced(Client::new(tower::service_fn(answer), "lab"), "lab"), written)
}

#[tokio::test]
async fn a_service_of_another_owner_is_not_written() {
    let ours = json!({ "metadata": { "name": "db", "namespace": "lab", "ownerReferences": [owner("Testnet", "db", "new")] } });
    let ours: Service = serde_json::from_value(ours).unwrap();
    let (api, written) = server(Some(json!({ "name": "db", "uid": "theirs" })));
    let refused = put(&api, &testnet(), &ours).await.unwrap_err().to_string();
    assert!(
        refused.starts_with("the Service db does not belong to this testnet, and is not changed: "),
        "{refused}"
    );
    assert!(written.lock().unwrap().is_empty());

    // An object that is created between lookup and write is not overwritten.
    let (api, written) = server(None);
    put(&api, &testnet(), &ours).await.unwrap();
    assert_eq!(written.lock().unwrap()[0].pointer("/metadata/resourceVersion"), Some(&json!("1")));
    let owned = json!({ "name": "db", "uid": "7", "ownerReferences": [owner("Testnet", "db", "new")] });
    let (api, written) = server(Some(owned));
    put(&api, &testnet(), &ours).await.unwrap();
    assert_eq!(written.lock().unwrap()[0].pointer("/metadata/uid"), Some(&json!("7")));
}

#[test]
fn messages_name_the_objects_in_the_way_and_what_to_do() {
    let mut survey = Survey::default();
    survey.add("Pod", "db-v-0", Holder::Earlier);
    let message = |survey: &Survey| match survey.names("lab", "db") {
        Names::Free => String::new(),
        Names::Awaited(text) | Names::Taken(text) => text,
    };
    assert_eq!(message(&Survey::default()), "");
    assert!(message(&survey).ends_with("what remains of an earlier testnet `db`: Pod db-v-0"));
    survey.add("Service", "db", Holder::Other(None));
    survey.add("Secret", "db-v", Holder::Other(Some("Testnet db-v".to_owned())));
    let taken = message(&survey);
    assert!(taken.contains("in namespace lab: Service db, Secret db-v (of Testnet db-v). "), "{taken}");
    assert!(taken.ends_with("`kubectl -n lab delete service/db secret/db-v`"), "{taken}");
}

#[test]
fn an_advised_command_can_be_typed_and_says_what_becomes_of_volumes() {
    let advice = |holder: Holder| {
        let mut survey = Survey::default();
        for group in 0..7 {
            survey.add("StatefulSet", &format!("db-g{group}"), holder.clone());
        }
        let Names::Taken(message) = survey.names("lab", "db") else { panic!("the names are taken") };
        assert!(message.contains("volumes"), "{message}");
        message.split('`').find(|part| part.starts_with("kubectl")).unwrap().to_owned()
    };
    let sets =
        |count| (0..count).map(|group| format!("statefulset/db-g{group}")).collect::<Vec<_>>().join(" ");
    assert_eq!(advice(Holder::Restored), format!("kubectl -n lab delete --cascade=orphan {}", sets(7)));
    assert_eq!(advice(Holder::Other(None)), format!("kubectl -n lab delete {}", sets(5)));
}

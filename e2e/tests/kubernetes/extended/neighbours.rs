//! Testnets whose object names are taken, or belonged to an earlier testnet.

use crate::installed::{Installed, experiment, testnet};

/// A database of another team, with the names that a testnet called `db` would need.
const THEIRS: &str = r"apiVersion: v1
kind: Service
metadata: {name: db}
spec: {clusterIP: None, selector: {app: postgres}, ports: [{name: pg, port: 5432}]}
---
apiVersion: v1
kind: Secret
metadata: {name: db-validator}
stringData: {password: s3cret}
";

#[test]
fn objects_of_others_are_named_and_left_alone() {
    let here = Installed::shared("neighbours");
    here.namespace.apply(THEIRS);
    let theirs = || {
        let versions = "--output=jsonpath={.items[*].metadata.resourceVersion}";
        here.namespace.ok(&["get", "service/db", "secret/db-validator", versions])
    };
    let before = theirs();
    here.namespace.apply(&testnet("db", 1, ""));
    here.wait_for("testnet/db", "condition=Accepted=false");
    let why = here.message("testnet/db", "Ready");
    assert!(why.contains("other objects have") && why.contains("Service db, Secret db-validator"), "{why}");
    assert_eq!(theirs(), before);

    // Once the other team deletes its objects, the testnet starts by itself.
    here.namespace.ok(&["delete", "service/db", "secret/db-validator"]);
    here.wait_for("testnet/db", "condition=Ready");
    let owner = "--output=jsonpath={.items[*].metadata.ownerReferences[0].uid}";
    let owners = here.namespace.ok(&["get", "service/db", "secret/db-validator", "configmap/db", owner]);
    let uid = here.get("testnet/db", ".metadata.uid");
    assert_eq!(owners, [uid.as_str(); 3].join(" "));
}

#[test]
fn a_verdict_is_about_one_chain() {
    let here = Installed::shared("again");
    let net = testnet("quickstart", 4, "");
    let pod = "quickstart-validator-0";
    here.namespace.apply(&net);
    here.wait_for("testnet/quickstart", "condition=Ready");
    let first = here.uid(pod);
    here.namespace.ok(&["delete", "testnet/quickstart"]);
    here.namespace.apply(&net);
    here.wait_for("testnet/quickstart", "condition=Ready");
    let second = here.uid(pod);
    assert!(second.is_some() && second != first, "it counts the nodes of an earlier testnet as its own");
    here.assert_chain_makes_progress("lone");
    assert_eq!(here.uid(pod), second);

    let long = |name: &str| {
        let cut = "{at: 1s, for: 1h, cut: {from: [validator-0], to: [validator-1]}}";
        here.namespace.apply(&experiment(name, &format!("faults: [{cut}]\n  expect: [{{agreement: {{}}}}]")));
        here.until_fault_is(name, "proven");
    };
    long("replaced");
    here.namespace.ok(&["delete", "pod", "quickstart-validator-3", "--wait=false"]);
    let (phase, status) = here.verdict("replaced");
    assert!(phase == "Invalid" && status.contains("the pod of validator-3 was replaced"), "{status}");

    here.wait_for("testnet/quickstart", "condition=Ready");
    long("changed");
    let links = "--patch={\"spec\":{\"links\":{\"latency\":\"30ms\"}}}";
    here.namespace.ok(&["patch", "testnet/quickstart", "--type=merge", links]);
    let (phase, status) = here.verdict("changed");
    assert!(phase == "Aborted" && status.contains("its spec was changed: links.latency"), "{status}");
    assert_eq!(here.get("experiment/changed", ".status.faults[*].state"), "open", "{status}");
}

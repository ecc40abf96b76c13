//! Changes of a running testnet that only the operator can refuse.

use netsplit_e2e::{Lab, until};
use serde_json::{Value, json};

use crate::installed::{Installed, PATIENCE, experiment, testnet};

const OBJECT: &str = "testnet/quickstart";

fn change(here: &Installed<'_>, spec: &Value) {
    here.namespace.ok(&["patch", OBJECT, "--type=merge", &format!("--patch={}", json!({ "spec": spec }))]);
}

fn until_refused(here: &Installed<'_>, why: &str) {
    until(&format!("the change is refused: {why}"), PATIENCE, || {
        here.message(OBJECT, "Accepted").contains(why)
    });
    here.wait_for(OBJECT, "condition=Accepted=false");
    // The testnet stays ready for the generation that is running.
    let ready = |field: &str| here.get(OBJECT, &format!(".status.conditions[?(@.type==\"Ready\")].{field}"));
    until("the first generation is ready", PATIENCE, || {
        ready("status") == "True" && ready("observedGeneration") == "1"
    });
}

#[test]
fn a_testnet_goes_on_as_it_was_also_under_another_operator() {
    let here = Installed::own("refused", &[]);
    here.namespace.apply(&testnet("crowd", 129, ""));
    here.namespace.apply(&testnet("quickstart", 2, ""));
    here.wait_for("testnet/crowd", "condition=Accepted=false");
    let why = here.message("testnet/crowd", "Accepted");
    assert_eq!(why, "spec.nodes: at most 128 validators in total are allowed, not 129");
    let star = json!({
        "apiVersion": "netsplit.dev/v1alpha1", "kind": "Testnet", "metadata": { "name": "star" },
        "spec": {
            "chain": { "name": "etcd" }, "blockTime": "1s", "topology": "star",
            "nodes": [{ "name": "member", "count": 3, "image": "registry.example/etcd" }],
        },
    });
    here.namespace.apply(&star.to_string());
    here.wait_for("testnet/star", "condition=Accepted=false");
    let why = here.message("testnet/star", "Accepted");
    assert!(why.contains("the Chain `etcd` would ignore this topology"), "{why}");
    here.wait_for(OBJECT, "condition=Ready");
    let pods = || {
        let ours = "--selector=app.kubernetes.io/name=netsplit-node";
        here.namespace.ok(&["get", "pods", ours, "--output=jsonpath={.items[*].metadata.uid}"])
    };
    let before = pods();

    let validators = json!({ "name": "validator", "role": "validator", "count": 2 });
    let full = (0..5).map(|n| json!({ "name": format!("f{n}"), "role": "full", "count": 200 }));
    change(&here, &json!({ "nodes": full.chain([validators.clone()]).collect::<Value>() }));
    until_refused(&here, "spec.nodes: at most 1000 nodes in total are allowed");

    // The next operator has never seen the spec that runs.
    here.replace_operator();
    let cut = "faults: [{at: 1s, for: 3s, cut: {from: [validator-0], to: [validator-1]}}]";
    here.namespace.apply(&experiment("cut", &format!("{cut}\n  expect: [{{recover: {{within: 1m}}}}]")));
    let (phase, status) = here.verdict("cut");
    assert_eq!(phase, "Passed", "{status}");
    until_refused(&here, "at most 1000 nodes");
    // The command line also acts on the spec that is running.
    let lab = Lab::on(here.cluster, &here.namespace.name);
    assert_eq!(lab.status("quickstart").nodes.len(), 2);
    lab.ok(&["heal", "-t", "quickstart"]);
    here.namespace.ok(&["delete", "service/quickstart"]);
    here.until_event("Service quickstart was deleted");

    // This spec is valid, but not for nodes that store the data of another chain.
    change(&here, &json!({ "nodes": [validators], "chain": { "cometbft": {} } }));
    until_refused(&here, "spec.chain: cannot be changed");
    change(&here, &json!({ "chain": null }));
    here.wait_for(OBJECT, "condition=Accepted");
    here.wait_for(OBJECT, "condition=Ready");
    assert_eq!(pods(), before, "a refused change has reached the nodes");
}

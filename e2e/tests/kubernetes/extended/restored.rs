//! Scenarios in which a backup tool restores objects. It creates them without their owners, and writes their
//! status a moment later.

use std::time::Duration;

use netsplit_e2e::{Claim, Cluster, Edit as _, until, until_some};
use serde_json::{Value, json};

use crate::installed::{Installed, PATIENCE, checked_output, experiment, height_at, manual_fault, testnet};

const TESTNET: &str = "testnet/quickstart";
const CLAIM: &str = "data-quickstart-validator-0";
const POD: &str = "quickstart-validator-0";
/// Half of the interval at which the operator writes a new height into the status.
const AT_ONCE: Duration = Duration::from_secs(10);

/// Returns the objects in the form in which backup tools store them.
fn backup(here: &Installed<'_>, objects: &[&str]) -> Value {
    let list = here.namespace.ok(&[&["get", "--output=json"], objects].concat());
    let mut list: Value = serde_json::from_str(&list).expect("kubectl prints JSON");
    for object in list["items"].as_array_mut().expect("several objects are a list") {
        object.as_object_mut().expect("an object").remove("status");
        let metadata = object["metadata"].as_object_mut().expect("it has metadata");
        metadata.retain(|field, _| ["name", "labels"].contains(&field.as_str()));
    }
    list
}

fn create(here: &Installed<'_>, objects: &Value) {
    let file = tempfile::NamedTempFile::new().expect("a temporary file can be made");
    std::fs::write(file.path(), objects.to_string()).expect("it can be written");
    checked_output(here.namespace.kubectl(&["create", "--filename"]).arg(file.path()));
}

fn write_status(here: &Installed<'_>, object: &str, status: &Value) {
    let patch = json!([{ "op": "replace", "path": "/status", "value": status }]);
    here.namespace.ok(&["patch", object, "--subresource=status", "--type=json", &format!("--patch={patch}")]);
}

fn status(here: &Installed<'_>, object: &str) -> Value {
    serde_json::from_str(&here.get(object, ".status")).expect("kubectl prints JSON")
}

#[test]
fn a_restored_testnet_goes_on_with_its_volumes() {
    if !Cluster::is_ours_or("it makes a volume on its node") {
        return;
    }
    let here = Installed::shared("restored");
    let claim = Claim { namespace: &here.namespace.name, name: CLAIM, class: "kept", size: "64Mi" };
    let volume = here.cluster.volume(&claim);
    let net = testnet("quickstart", 1, "  storage: 64Mi\n  storageClassName: kept\n  rules: 1\n");
    here.namespace.apply(&net.edited("500ms", "50ms"));
    here.wait_for(TESTNET, "condition=Ready");
    let kept = until_some("there is something to keep", PATIENCE, || {
        Some(here.height()).filter(|height| *height > 60)
    });
    let claim_object = format!("persistentvolumeclaim/{CLAIM}");
    let objects = [
        claim_object.as_str(),
        "secret/quickstart-validator",
        "configmap/quickstart",
        "service/quickstart",
        "poddisruptionbudget/quickstart",
        "statefulset/quickstart-validator",
        TESTNET,
    ];
    let mut saved = backup(&here, &objects);
    // This simulates a testnet that was created before `rules` existed. Under other rules, its node would
    // refuse its data.
    saved["items"][objects.len() - 1]["spec"].as_object_mut().unwrap().remove("rules").unwrap();
    here.namespace.ok(&["delete", TESTNET]);
    here.nothing_is_left();
    // The volume's folder outlives its object.
    drop(volume);
    until("the volume is gone", PATIENCE, || {
        !here.namespace.ok(&["get", "persistentvolumes", "--output=name"]).contains(&here.namespace.name)
    });
    let _volume = here.cluster.volume(&claim);

    create(&here, &saved);
    let restored = here.get(&claim_object, ".metadata.uid");
    here.wait_for(TESTNET, "condition=Accepted=false");
    // From then on, the claim is deleted together with its StatefulSet.
    until("the restored set owns the claim", PATIENCE, || {
        here.get(&claim_object, ".metadata.ownerReferences[*].kind") == "StatefulSet"
    });
    let message = here.message(TESTNET, "Ready");
    assert!(message.contains("keeps the nodes' volumes"), "{message}");
    let command = message.split('`').find_map(|part| part.strip_prefix("kubectl "));
    let words: Vec<&str> = command.expect("the message has a command").split(' ').collect();
    here.cluster.ok(here.cluster.kubectl(&words));
    here.wait_for(TESTNET, "condition=Ready");

    assert_eq!(here.get(&claim_object, ".metadata.uid"), restored);
    assert_eq!(here.get(&claim_object, ".metadata.deletionTimestamp"), "");
    let log = here.namespace.ok(&["logs", POD, "--container=node"]);
    assert!(height_at(here.address(POD)) >= Some(kept), "the chain began again:\n{log}");
    let shown: u64 = here.get(TESTNET, ".status.finalHeight").parse().expect("a height");
    assert!(shown >= kept, "the status shows {shown}, as if blocks up to {kept} were lost");
    let owner = here.get("statefulset/quickstart-validator", ".metadata.ownerReferences[0].uid");
    assert_eq!(owner, here.get(TESTNET, ".metadata.uid"));
    here.namespace.apply(&experiment("after", "expect: [{progress: {within: 1m}}]"));
    let (phase, status) = here.verdict("after");
    assert_eq!(phase, "Passed", "{status}");
}

#[test]
fn what_had_finished_stays_finished() {
    let here = Installed::shared("finished");
    here.namespace.apply(&testnet("quickstart", 2, ""));
    here.wait_for(TESTNET, "condition=Ready");
    here.assert_chain_makes_progress("earlier");
    let mut finished = status(&here, "experiment/earlier");
    // This simulates an experiment whose time to live had been changed.
    finished["observedGeneration"] = 3.into();

    let cut = "faults: [{at: 0s, for: 1h, cut: {from: [validator-0], to: [validator-1]}}]";
    here.namespace.apply(&manual_fault("cut", cut));
    here.until_fault_is("cut", "proven");
    let stalled = here.height();
    write_status(&here, "experiment/cut", &finished);
    here.until_event("it had finished");
    until("the cut is healed", PATIENCE, || here.height() > stalled + 2);
    finished["observedGeneration"] = 1.into();
    assert_eq!(status(&here, "experiment/cut"), finished);

    // Clients still find the verdict after the one change that is allowed.
    here.namespace.ok(&[
        "patch",
        "experiment/cut",
        "--type=merge",
        r#"--patch={"spec":{"ttlSecondsAfterFinished":999}}"#,
    ]);
    assert_eq!(here.verdict("cut").0, "Passed");

    // A testnet's outdated status is replaced immediately, without waiting for the next write of its height.
    write_status(&here, TESTNET, &json!({ "phase": "Degraded", "nodes": 2, "ready": 1 }));
    until("the status is true again", AT_ONCE, || status(&here, TESTNET)["phase"] == "Running");
}

//! Scenarios in which a user edits a testnet's objects directly.

use std::time::{Duration, Instant};

use netsplit_e2e::{Cluster, until};

use crate::installed::{Installed, PATIENCE, testnet};

/// A time that is far longer than the operator needs to revert a change.
const LEFT_ALONE: Duration = Duration::from_secs(10);

/// Unless the testnet is paused, the operator reverts each change, and an event says what was changed and by
/// whom.
#[test]
fn manual_changes_to_a_testnets_objects_are_reverted() {
    let here = Installed::shared("edited");
    here.namespace.apply(&testnet("net", 2, ""));
    here.wait_for("testnet/net", "condition=Ready");
    let replicas = || here.get("statefulset/net-validator", ".spec.replicas");

    here.namespace.ok(&["annotate", "testnet/net", "netsplit.dev/paused=true"]);
    here.wait_for("testnet/net", "condition=Paused");
    here.namespace.ok(&["scale", "statefulset/net-validator", "--replicas=1"]);
    here.wait_for("testnet/net", "jsonpath={.status.ready}=1");
    let began = Instant::now();
    until("the operator had time to revert it", PATIENCE, || {
        replicas() != "1" || began.elapsed() > LEFT_ALONE
    });
    assert_eq!(replicas(), "1");
    here.namespace.ok(&["annotate", "testnet/net", "netsplit.dev/paused-"]);
    until("it is reverted", PATIENCE, || replicas() == "2");
    here.until_event("StatefulSet net-validator was changed by kubectl");

    let data = || here.get("configmap/net", ".data");
    let genesis = data();
    let patch = |object: &str, patch: &str| {
        let patch = format!("--patch={patch}");
        here.namespace.ok(&["patch", object, "--type=merge", "--field-manager=somebody", &patch]);
    };
    patch("service/net", "{\"spec\":{\"selector\":{\"netsplit.dev/testnet\":\"another\"}}}");
    patch("configmap/net", "{\"data\":{\"genesis.json\":\"nonsense\"}}");
    here.namespace.ok(&["delete", "secret/net-validator"]);
    until("everything is as it was", PATIENCE, || {
        here.get("service/net", ".spec.selector.netsplit\\.dev/testnet") == "net"
            && data() == genesis
            && !here.namespace.ok(&["get", "secret/net-validator", "--ignore-not-found"]).is_empty()
    });
    // An event may omit the user's name if other changes are being reverted at the same time.
    for object in ["Service net was changed", "ConfigMap net was changed", "Secret net-validator was deleted"]
    {
        here.until_event(object);
    }
    patch("service/net", "{\"spec\":{\"publishNotReadyAddresses\":false}}");
    here.until_event("Service net was changed by somebody");
    here.wait_for("testnet/net", "condition=Ready");

    // If a change cannot be applied, all nodes keep running as before, and the testnet is not ready.
    patch("secret/net-validator", "{\"immutable\":true}");
    patch("testnet/net", "{\"spec\":{\"retention\":{\"blocks\":500}}}");
    here.wait_for("testnet/net", "condition=Ready=false");
    let message = here.message("testnet/net", "Ready");
    assert!(message.contains("cannot apply the Secret net-validator"), "{message}");
    patch("testnet/net", "{\"spec\":{\"retention\":null}}");
    here.wait_for("testnet/net", "condition=Ready");
    if Cluster::is_ours_or("its last step reads the audit log") {
        unchanged_objects_are_not_listed(&here);
    }
}

/// Each annotation makes the operator reconcile the testnet, as each write of its status does.
fn unchanged_objects_are_not_listed(here: &Installed<'_>) {
    let request = format!("/namespaces/{}/configmaps?", here.namespace.name);
    let mut last_list = (0, Instant::now());
    until("the operator no longer lists the objects", PATIENCE, || {
        let annotation = format!("touched={}", last_list.1.elapsed().as_secs());
        here.namespace.ok(&["annotate", "--overwrite", "testnet/net", &annotation]);
        let log = std::fs::read_to_string(here.cluster.audit_log()).expect("the cluster has an audit log");
        let lists = log.matches(&request).count();
        if lists != last_list.0 {
            last_list = (lists, Instant::now());
        }
        lists > 0 && last_list.1.elapsed() > LEFT_ALONE
    });
}

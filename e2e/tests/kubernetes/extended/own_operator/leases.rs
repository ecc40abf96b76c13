//! Faults stay while an operator renews their lease, and expire without one.

use std::{net::SocketAddr, process::Command, thread, time::Duration};

use netsplit_e2e::{process_of_pod, until, until_some};

use crate::{
    everywhere::{Place as _, clocks::Witness, node_faults},
    installed::{
        Installed, PATIENCE, SHORT_LEASE, SHORT_LEASE_OVER, checked_output, manual_fault, partition,
    },
    namespaced::{API_PORT, Namespaced},
};

/// A fault lease that is long enough for another operator to take over before it expires, and short enough to
/// wait for.
const LEASE: Duration = Duration::from_secs(20);
/// A time within which the shim would start its node if no fault kept it down.
const NODE_START: Duration = Duration::from_secs(4);

#[test]
fn a_fault_expires_after_its_operator_is_uninstalled() {
    let here = Installed::own("uninstalled", &[SHORT_LEASE]);
    let certificate = || here.get("secret/netsplit-tables-tls", ".metadata.uid");
    let before = certificate();
    // An operator with another service account keeps the certificate by which agents recognize it.
    here.helm("upgrade", &[SHORT_LEASE, "serviceAccount.name=renamed"]);
    here.quickstart();
    here.namespace.apply(&partition("cut", "1h"));
    here.until_fault_is("cut", "proven");
    assert_eq!(certificate(), before);
    // One block whose votes were on their way may still become final.
    let stalled = here.height();
    here.cluster.ok(here.cluster.helm(&["uninstall", "netsplit", "--namespace", &here.namespace.name]));
    until("blocks become final again", SHORT_LEASE_OVER, || here.height() > stalled + 2);
    // The operator's own objects are deleted with it.
    until("nothing of the operator is left", PATIENCE, || {
        let own = [
            "get",
            "secret/netsplit-tables-tls",
            "lease/netsplit-operator",
            "--ignore-not-found",
            "--output=name",
        ];
        here.namespace.ok(&own).is_empty()
    });
    here.namespace.ok(&["delete", "experiment/cut", "testnet/quickstart", "--timeout=10s"]);
    here.nothing_is_left();
}

/// The offset stays while any leader and agent renew its lease. Without renewal the node resets its clock.
#[test]
fn a_clock_offset_survives_a_new_pod_and_a_new_leader_and_expires_with_its_lease() {
    let Some(place) = Namespaced::with_own_operator("skewed", &["operator.faultLease=20s"]) else { return };
    let witness = Witness::new();
    let here = &place.here;
    here.quickstart();
    let pod = "quickstart-validator-1";
    let api = || SocketAddr::new(here.address(pod).ip(), API_PORT);
    let before = api();
    here.namespace
        .apply(&manual_fault("skewed", "faults: [{at: 0s, for: 1h, clock: [validator-1], offset: -3s}]"));
    here.until_fault_is("skewed", "proven");
    assert!(witness.is_at(before, -3_000), "{:?}", witness.lead_ms(before));

    // The operator and the pod's agent are killed: their successors renew the lease, and the offset stays.
    let processes = [here.process(&here.leader(), "netsplit"), here.process(pod, "netsplit")];
    for process in processes {
        checked_output(Command::new("kill").args(["-KILL", &process.to_string()]));
    }
    let second = Duration::from_secs(1);
    for _ in 0..(LEASE + Duration::from_secs(5)).as_secs() {
        assert!(witness.is_at(before, -3_000), "{:?}", witness.lead_ms(before));
        thread::sleep(second);
    }
    here.until_fault_is("skewed", "proven");

    let uid = here.uid(pod);
    here.namespace.ok(&["delete", "pod", pod, "--wait=false"]);
    until_some("another pod runs the node", PATIENCE, || {
        let uid = here.uid(pod).filter(|now| Some(now) != uid.as_ref())?;
        process_of_pod(&uid, "netsplit-node")
    });
    let after = api();
    until("its clock is off, too", PATIENCE, || witness.is_at(after, -3_000));
    here.until_fault_is("skewed", "proven");

    here.cluster.ok(here.cluster.helm(&["uninstall", "netsplit", "--namespace", &here.namespace.name]));
    let agent = here.process(pod, "netsplit").to_string();
    checked_output(Command::new("kill").args(["-STOP", &agent]));
    until("the node resets its clock", 2 * LEASE, || witness.is_at(after, 0));
    checked_output(Command::new("kill").args(["-KILL", &agent]));
    here.namespace.ok(&["delete", "experiment/skewed", "testnet/quickstart", "--timeout=10s"]);
    here.nothing_is_left();
}

/// A fault still applies to its node in a new pod. When its lease is not renewed, the node shim ends it.
#[test]
fn node_faults_survive_a_new_pod_and_expire_with_their_lease() {
    let Some(place) = Namespaced::with_own_operator("held", &[SHORT_LEASE]) else { return };
    let here = &place.here;
    let process = |node: &str| place.find_process("quickstart", node);
    here.quickstart();
    here.namespace.apply(&manual_fault(
        "held",
        "faults: [{at: 0s, for: 1h, pause: [validator-1]}, {at: 0s, for: 1h, kill: [validator-2]}]",
    ));
    here.until_fault_is("held", "proven proven");
    let paused = process("validator-1").expect("a paused node has a process");
    assert_eq!(node_faults::is_stopped(paused), Some(true));
    assert_eq!(process("validator-2"), None);
    let ready = here.message("testnet/quickstart", "Ready");
    assert!(ready.contains("except those suspended by a fault: validator-1, validator-2"), "{ready}");

    let pod = "quickstart-validator-2";
    let before = here.uid(pod);
    here.namespace.ok(&["delete", "pod", pod, "--wait=false"]);
    until_some("another pod keeps the node", PATIENCE, || {
        let uid = here.uid(pod).filter(|uid| Some(uid) != before.as_ref())?;
        process_of_pod(&uid, "netsplit-keeper")
    });
    thread::sleep(NODE_START);
    assert_eq!(process("validator-2"), None, "the fault still holds it down");
    assert_eq!(here.get("experiment/held", ".status.faults[*].state"), "proven proven");

    here.cluster.ok(here.cluster.helm(&["uninstall", "netsplit", "--namespace", &here.namespace.name]));
    until("the nodes run again", SHORT_LEASE_OVER, || {
        process("validator-2").is_some() && node_faults::is_stopped(paused) == Some(false)
    });
    here.namespace.ok(&["delete", "experiment/held", "testnet/quickstart", "--timeout=10s"]);
    here.nothing_is_left();
}

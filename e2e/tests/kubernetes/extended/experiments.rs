//! Testnets and experiments as objects of a cluster.

use std::process::Command;

use netsplit_e2e::{Cluster, Edit as _, programs, until};

use crate::installed::{
    Installed, PATIENCE, QUICKSTART, SHORT_SPLIT, experiment, partition, quickstart, split_brain,
};

#[test]
fn a_cut_that_is_removed_is_noticed_and_one_that_is_deleted_is_healed() {
    let here = Installed::shared("removed");
    here.quickstart();
    if Cluster::is_ours_or("its first half enters the network of a pod") {
        a_cut_that_is_removed_from_outside_makes_the_run_invalid(&here);
    }
    a_deleted_fault_is_healed(&here);
}

fn a_cut_that_is_removed_from_outside_makes_the_run_invalid(here: &Installed<'_>) {
    here.namespace.apply(&split_brain(SHORT_SPLIT));
    here.until_fault_is("split-brain", "proven");
    let pid = here.process("quickstart-validator-0", "netsplit-node");
    let sabotage = Command::new(programs().join("netsplit-saboteur")).arg(pid.to_string()).output();
    let sabotage = sabotage.expect("netsplit-saboteur can be started");
    assert!(sabotage.status.success(), "{}", String::from_utf8_lossy(&sabotage.stderr));
    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Invalid", "{status}");
    assert!(status.contains("fault `split` was not as configured"), "{status}");
}

fn a_deleted_fault_is_healed(here: &Installed<'_>) {
    here.namespace.apply(&partition("cut", "1h"));
    here.until_fault_is("cut", "proven");
    // The testnet stays ready during the fault, but its status does not claim any progress.
    until("the status says that the chain stands still", PATIENCE, || {
        here.message("testnet/quickstart", "Ready").contains("no block has become final")
    });
    here.wait_for("testnet/quickstart", "condition=Ready");
    let highest = here.heights(&["quickstart-validator-0", "quickstart-validator-2"]).into_iter().max();
    assert!(here.get("testnet/quickstart", ".status.finalHeight").parse().ok() >= highest);
    // The experiment is deleted and immediately applied again. The end of the old object must not affect the
    // new one.
    for _ in 0..3 {
        here.namespace.ok(&["delete", "experiment/cut"]);
        here.namespace.apply(&partition("cut", "1h"));
        here.until_fault_is("cut", "proven");
    }
    here.namespace.ok(&["delete", "experiment/cut"]);
    here.assert_chain_makes_progress("after");

    // When its testnet is deleted the fault is healed, and the experiment is aborted with a reason.
    here.namespace.apply(&partition("last", "1h"));
    here.until_fault_is("last", "proven");
    here.namespace.ok(&["delete", "testnet/quickstart"]);
    let (phase, status) = here.verdict("last");
    assert!(phase == "Aborted" && status.contains("its object was deleted"), "{status}");
}

#[test]
fn the_status_has_the_last_lines_of_a_node_that_was_killed() {
    if !Cluster::is_ours_or("it kills a process in a pod") {
        return;
    }
    let here = Installed::shared("crashed");
    here.quickstart();
    let spec = "faults: [{at: 0s, for: 10s, pause: [full-1]}]\n  expect: [{agreement: {}}]";
    here.namespace.apply(&experiment("crash", spec));
    here.until_fault_is("crash", "proven");
    let pid = here.process("quickstart-full-0", "netsplit-node");
    assert!(Command::new("kill").args(["-KILL", &pid.to_string()]).status().unwrap().success());
    let (phase, status) = here.verdict("crash");
    assert!(phase == "Failed" && status.contains("peakMemoryBytes"), "{status}");
    let summary = here.get("experiment/crash", ".status.summary");
    assert!(
        summary.lines().any(|line| line.starts_with("full-0 (") && line.ends_with("logged:")),
        "{summary}"
    );
}

/// Where no pod may have NET_ADMIN, a testnet runs without faults, and one with faults says what to do.
#[test]
fn a_restricted_namespace_takes_a_testnet_without_faults() {
    let here = Installed::shared("restricted");
    let enforce = "pod-security.kubernetes.io/enforce=restricted";
    here.cluster.ok(here.cluster.kubectl(&["label", "namespace", &here.namespace.name, enforce]));
    here.namespace.apply(QUICKSTART);
    here.wait_for("testnet/quickstart", "condition=LinksSupported=false");
    let why = here.message("testnet/quickstart", "LinksSupported");
    assert!(
        why.contains("set `faults: off` and no `links` in the testnet, or allow them with `kubectl label"),
        "{why}"
    );
    here.namespace.ok(&["delete", "testnet/quickstart"]);
    here.nothing_is_left();

    here.namespace.apply(&quickstart().edited("  load:", "  faults: off\n  load:"));
    here.wait_for("testnet/quickstart", "condition=Ready");
    here.namespace.apply(&partition("cut", "5s"));
    here.wait_for("experiment/cut", "condition=Accepted=false");
    let why = here.message("experiment/cut", "Accepted");
    assert!(why.contains("faults: off"), "{why}");
}

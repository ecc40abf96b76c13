//! Testnets and experiments as objects of a cluster, with the operator installed as users install it.

use std::{
    process::Command,
    time::{Duration, SystemTime},
};

use netsplit_e2e::{Cluster, programs, until};

use crate::installed::{
    Installed, PATIENCE, QUICKSTART, SHORT_LEASE, SHORT_LEASE_OVER, SPLIT_BRAIN, demand, partition,
    quickstart, split_brain,
};

/// How much longer than configured a fault may last when its operator is killed a second before its end. With
/// Chaos Mesh 2.8.3 it was 19 to 30 s.
const LATE: Duration = Duration::from_secs(3);
/// Long enough to act while the split is proven, and for `stall` to see four block times.
const SHORT_SPLIT: Duration = Duration::from_secs(6);

#[test]
fn the_examples_run_to_a_verdict() {
    let here = Installed::new("examples");
    here.namespace.apply(QUICKSTART);
    here.wait_for("testnet/quickstart", "condition=Ready");
    // The same file as for `netsplit run`.
    here.namespace.apply(SPLIT_BRAIN);
    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Passed", "{status}");
    assert_eq!(here.get("exp/split-brain", ".status.faults[*].state"), "open", "{status}");
    assert!(status.contains("\"links\":18"), "{status}");
    assert_eq!(here.get("exp/split-brain", ".status.conditions[?(@.type==\"Passed\")].status"), "True");
    let table = here.namespace.ok(&["get", "tn,exp"]);
    assert!(table.contains("Running") && table.contains("Passed"), "{table}");

    // An experiment that has run cannot be changed.
    let patch = |experiment: &str, patch: &str| {
        let arguments = ["patch", experiment, "--type=merge", &format!("--patch={{\"spec\":{patch}}}")];
        let patched = here.namespace.kubectl(&arguments).output().expect("kubectl can be started");
        assert!(!patched.status.success(), "{experiment} took {patch}");
        String::from_utf8_lossy(&patched.stderr).into_owned()
    };
    let said = patch("experiment/split-brain", r#"{"settle":"9s"}"#);
    assert!(said.contains("cannot be changed"), "{said}");

    // Errors that only the operator can find become a condition and an event, and the experiment ends.
    here.namespace.apply(&partition("typo", "1h").replace("validator-3", "validator-9"));
    let (phase, status) = here.verdict("typo");
    assert_eq!(phase, "Invalid", "{status}");
    for condition in ["Accepted", "Passed"] {
        let why = here.message("experiment/typo", condition);
        assert!(why.contains("the last of group `validator` is `validator-3`"), "{condition}: {why}");
    }
    until("an event says so too", PATIENCE, || {
        here.namespace.ok(&["get", "events"]).contains("the last of group `validator` is `validator-3`")
    });

    // Corrected, it runs.
    here.namespace.apply(&partition("typo", "1h"));
    here.until_fault_is("typo", "proven");
    here.wait_for("experiment/typo", "condition=Complete=false");
    here.namespace.ok(&["delete", "experiment/typo"]);

    let other = QUICKSTART.replace("  consensus:", "  chain: {cometbft: {}}\n  consensus:");
    here.namespace.apply(&other.replace("name: quickstart", "name: other"));
    here.wait_for("testnet/other", "condition=Accepted=false");
    let why = here.message("testnet/other", "Accepted");
    assert!(why.contains("pods need `image` in the Chain `cometbft`"), "{why}");

    // The chart's PodMonitor selects these labels and this port.
    let nodes = ["get", "pods", "--selector=app.kubernetes.io/name=netsplit-node"];
    let ports =
        here.namespace
            .ok(&[&nodes[..], &["--output=jsonpath={.items[*].spec.containers[*].ports[*].name}"]].concat());
    assert_eq!(ports.split(' ').filter(|port| *port == "http").count(), 6, "{ports}");
    // The operator's rights end here.
    assert_eq!(
        (here.may("list", "secrets", &here.namespace.name), here.may("list", "secrets", "default")),
        ("yes".to_owned(), "no".to_owned())
    );

    // All objects of a testnet are deleted with it.
    here.namespace.ok(&["delete", "testnet/quickstart", "testnet/other"]);
    here.nothing_is_left();
}

#[test]
fn a_deleted_fault_is_healed() {
    let here = Installed::new("deleted");
    here.quickstart();
    here.namespace.apply(&partition("cut", "1h"));
    here.until_fault_is("cut", "proven");
    // The fault leaves the testnet ready, whose status claims no progress.
    until("the status says that the chain stands still", PATIENCE, || {
        here.message("testnet/quickstart", "Ready").contains("no block has become final")
    });
    here.wait_for("testnet/quickstart", "condition=Ready");
    let highest = here.heights(&["quickstart-validator-0", "quickstart-validator-2"]).into_iter().max();
    assert!(here.get("testnet/quickstart", ".status.finalHeight").parse().ok() >= highest);
    // Deleted and applied at once: the end of the old object must not affect the new one.
    for _ in 0..3 {
        here.namespace.ok(&["delete", "experiment/cut"]);
        here.namespace.apply(&partition("cut", "1h"));
        here.until_fault_is("cut", "proven");
    }
    here.namespace.ok(&["delete", "experiment/cut"]);
    here.the_chain_lives("after");

    // When its testnet is deleted the fault is healed, and the experiment is aborted with a reason.
    here.namespace.apply(&partition("last", "1h"));
    here.until_fault_is("last", "proven");
    here.namespace.ok(&["delete", "testnet/quickstart"]);
    let (phase, status) = here.verdict("last");
    assert!(phase == "Aborted" && status.contains("its object was deleted"), "{status}");
}

#[test]
fn a_cut_that_is_removed_from_outside_makes_the_run_invalid() {
    if !Cluster::is_ours_or("it enters the network of a pod") {
        return;
    }
    let here = Installed::new("sabotaged");
    here.quickstart();
    here.namespace.apply(&split_brain(SHORT_SPLIT));
    here.until_fault_is("split-brain", "proven");
    let pid = here.process("quickstart-validator-0", "netsplit-node");
    let sabotage = Command::new(programs().join("netsplit-saboteur")).arg(pid.to_string()).output();
    let sabotage = sabotage.expect("netsplit-saboteur can be started");
    assert!(sabotage.status.success(), "{}", String::from_utf8_lossy(&sabotage.stderr));
    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Invalid", "{status}");
    assert!(status.contains("fault `split` was not as configured"), "{status}");
    here.the_chain_lives("after");
}

/// Parses a time as the API server writes it.
fn unix_time(text: &str) -> Duration {
    let printed = demand(Command::new("date").args(["--date", text, "+%s.%N"]));
    Duration::from_secs_f64(printed.trim().parse().unwrap_or_else(|_| panic!("{text:?} is no time")))
}

#[test]
fn another_operator_adopts_the_fault_of_a_killed_one() {
    let here = Installed::new("killed");
    here.quickstart();
    here.namespace.apply(&split_brain(SHORT_SPLIT));
    here.until_fault_is("split-brain", "proven");
    let at =
        |field: &str| unix_time(&here.get("experiment/split-brain", &format!(".status.faults[0].{field}")));
    let ends = at("appliedAt") + SHORT_SPLIT;
    until("the fault is about to end", PATIENCE, || {
        SystemTime::UNIX_EPOCH.elapsed().expect("it is past 1970") + Duration::from_secs(1) >= ends
    });
    let operator = "--selector=app.kubernetes.io/name=netsplit";
    here.namespace.ok(&["delete", "pods", operator, "--force", "--grace-period=0"]);
    let (phase, status) = here.verdict("split-brain");
    assert_eq!(phase, "Passed", "{status}");
    let late = at("healedAt").saturating_sub(ends);
    assert!(late < LATE, "the fault lasted {late:?} too long");
    let events = here.namespace.ok(&["get", "events"]);
    assert!(events.contains("another operator began it"), "{events}");
}

#[test]
fn a_fault_expires_after_its_operator_is_uninstalled() {
    let here = Installed::with("uninstalled", &[SHORT_LEASE]);
    let certificate = || here.get("secret/netsplit-tables-tls", ".metadata.uid");
    let before = certificate();
    // An operator with another account keeps its certificate, by which agents know it.
    here.helm("upgrade", &[SHORT_LEASE, "serviceAccount.name=renamed"]);
    here.quickstart();
    here.namespace.apply(&partition("cut", "1h"));
    here.until_fault_is("cut", "proven");
    assert_eq!(certificate(), before);
    // One block whose votes were on their way may still become final.
    let stalled = here.height();
    here.cluster.ok(here.cluster.helm(&["uninstall", "netsplit", "--namespace", &here.namespace.name]));
    until("blocks become final again", SHORT_LEASE_OVER, || here.height() > stalled + 2);
    // Its own objects are deleted with it.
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

/// Where no pod may have NET_ADMIN, a testnet runs without faults, and one with faults says what to do.
#[test]
fn a_restricted_namespace_takes_a_testnet_without_faults() {
    let here = Installed::new("restricted");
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

    here.namespace.apply(&quickstart().replace("  load:", "  faults: off\n  load:"));
    here.wait_for("testnet/quickstart", "condition=Ready");
    here.namespace.apply(&partition("cut", "5s"));
    here.wait_for("experiment/cut", "condition=Accepted=false");
    let why = here.message("experiment/cut", "Accepted");
    assert!(why.contains("faults: off"), "{why}");
}

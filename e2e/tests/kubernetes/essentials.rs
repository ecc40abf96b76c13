//! The essential Kubernetes scenarios, which `make test` runs: an installation and a split, a shaped link, and
//! a takeover.

use std::{thread::sleep, time::Duration};

use netsplit_e2e::{Edit as _, Lab, until};

use crate::installed::{Installed, PATIENCE, QUICKSTART, SHORT_SPLIT, partition, split_brain};

/// The steps share one testnet, because pods are slow to start.
#[test]
fn an_installed_operator_splits_and_shapes_a_testnet_and_is_replaced() {
    let here = Installed::own("essentials", &[]);
    here.quickstart();
    a_split_passes(&here);
    errors_become_conditions(&here);
    a_link_is_shaped_and_measured(&here);
    another_operator_adopts_a_fault(&here);

    // The chart's PodMonitor selects these labels and this port.
    let nodes = ["get", "pods", "--selector=app.kubernetes.io/name=netsplit-node"];
    let ports =
        here.namespace
            .ok(&[&nodes[..], &["--output=jsonpath={.items[*].spec.containers[*].ports[*].name}"]].concat());
    assert_eq!(ports.split(' ').filter(|port| *port == "http").count(), 6, "{ports}");
    // The operator's permissions are limited to its own namespace.
    assert_eq!(
        (here.may("list", "secrets", &here.namespace.name), here.may("list", "secrets", "default")),
        ("yes".to_owned(), "no".to_owned())
    );

    // All objects of a testnet are deleted with it.
    here.namespace.ok(&["delete", "testnet/quickstart", "testnet/other"]);
    here.nothing_is_left();
}

fn a_split_passes(here: &Installed<'_>) {
    here.namespace.apply(&split_brain(SHORT_SPLIT));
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
}

fn errors_become_conditions(here: &Installed<'_>) {
    // Errors that only the operator can find become a condition and an event, and the experiment ends.
    here.namespace.apply(&partition("typo", "1h").edited("validator-3", "validator-9"));
    let (phase, status) = here.verdict("typo");
    assert_eq!(phase, "Invalid", "{status}");
    for condition in ["Accepted", "Passed"] {
        let why = here.message("experiment/typo", condition);
        assert!(why.contains("the last of group `validator` is `validator-3`"), "{condition}: {why}");
    }
    until("an event says so too", PATIENCE, || {
        here.namespace.ok(&["get", "events"]).contains("the last of group `validator` is `validator-3`")
    });

    // The experiment runs once it is corrected.
    here.namespace.apply(&partition("typo", "1h"));
    here.until_fault_is("typo", "proven");
    here.wait_for("experiment/typo", "condition=Complete=false");
    here.namespace.ok(&["delete", "experiment/typo"]);

    let other = QUICKSTART.edited("  blockTime:", "  chain: {cometbft: {}}\n  blockTime:");
    here.namespace.apply(&other.edited("name: quickstart", "name: other"));
    here.wait_for("testnet/other", "condition=Accepted=false");
    let why = here.message("testnet/other", "Accepted");
    assert!(why.contains("pods need `image` in the Chain `cometbft`"), "{why}");
}

/// The delay is long enough for a busy machine, which may add a fifth to it.
fn a_link_is_shaped_and_measured(here: &Installed<'_>) {
    let lab = Lab::on(here.cluster, &here.namespace.name);
    let link = ["validator-0", "validator-1", "--one-way", "-t", "quickstart"];
    let printed = lab.ok(&[&["link", "--latency", "300ms"], &link[..]].concat());
    assert!(printed.contains("1 directed links changed, proven"), "{printed}");
    until("the status has the measured latency", PATIENCE, || {
        lab.links("quickstart").into_iter().any(|link| {
            let measured = link.measured.and_then(|measured| measured.latency_ms);
            (link.from.as_str(), link.to.as_str()) == ("validator-0", "validator-1")
                && measured.is_some_and(|ms| (285.0..375.0).contains(&ms))
        })
    });
    let healed = lab.ok(&[&["heal"], &link[..]].concat());
    assert!(healed.starts_with("healed link-"), "{healed}");
}

/// The operator is killed early in a split, which lasts long enough for another one to start.
fn another_operator_adopts_a_fault(here: &Installed<'_>) {
    let experiment = split_brain(Duration::from_secs(25)).edited("name: split-brain", "name: adopted");
    here.namespace.apply(&experiment);
    here.until_fault_is("adopted", "proven");
    // A block that was in flight may come until the limit of `stall`, and a successor could not tell its time. The
    // operator stores its state at least every two seconds.
    sleep(Duration::from_secs(4));
    here.kill_operator();
    let (phase, status) = here.verdict("adopted");
    assert_eq!(phase, "Passed", "{status}");
    here.until_event("another operator began it");
}

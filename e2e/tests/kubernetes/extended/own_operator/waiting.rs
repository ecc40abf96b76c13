//! A testnet that cannot start immediately reports what it needs, and starts once that is available.

use netsplit_e2e::{Claim, Cluster, Lab, exit, until};
use nix::sys::signal::Signal;

use crate::installed::{Installed, PATIENCE, testnet};

#[test]
fn a_testnet_that_cannot_start_says_what_it_needs() {
    if !Cluster::is_ours_or("it makes a volume on its node") {
        return;
    }
    let here = Installed::own("waiting", &[]);
    let elsewhere = here.cluster.namespace("nobody");
    let lab = Lab::on(here.cluster, &elsewhere.name);
    let wrong = format!("no operator manages namespace {}, but one manages", elsewhere.name);
    let names_both = |text: &str| text.contains(&wrong) && text.contains(&here.namespace.name);
    let doctor = lab.run(&["doctor"]);
    assert!(doctor.code == Some(exit::USAGE) && names_both(&doctor.stdout), "{doctor:#?}");
    let up = lab.run(&["up", "-f", &lab.write("net.yaml", &testnet("net", 1, "")), "--detach"]);
    assert!(up.code == Some(exit::USAGE) && names_both(&up.stderr), "{up:#?}");
    assert_eq!(
        elsewhere.ok(&["get", "testnets", "--output=name"]),
        "",
        "`up` made a testnet that no operator serves"
    );

    // Ctrl-C deletes a testnet that `up` still waits for.
    drop(lab);
    let lab = Lab::on(here.cluster, &here.namespace.name);
    let file = lab.write("never.yaml", &testnet("never", 1, "  nodeSelector: {nowhere: \"true\"}\n"));
    let up = lab.start(&["up", "-f", &file]);
    let testnets = || here.namespace.ok(&["get", "testnets", "--output=name"]);
    until("`up` has made it", PATIENCE, || !testnets().is_empty());
    up.signal(Signal::SIGINT);
    assert_eq!((up.wait(PATIENCE).code, testnets()), (Some(exit::INVALID), String::new()));

    // This quota is too small for the node's volume.
    here.namespace.ok(&["create", "quota", "few", "--hard=requests.storage=10Mi"]);
    here.namespace.apply(&testnet("net", 1, "  storage: 64Mi\n"));
    here.wait_for(
        "testnet/net",
        "jsonpath={.status.conditions[?(@.type==\"Stalled\")].reason}=QuotaExceeded",
    );
    let why = here.message("testnet/net", "Stalled");
    assert!(why.contains("gets no volume") && why.contains("less `spec.storage`"), "{why}");
    let claim = Claim {
        namespace: &here.namespace.name,
        name: "data-net-validator-0",
        class: "standard",
        size: "64Mi",
    };
    let _volume = here.cluster.volume(&claim);
    here.namespace.ok(&["delete", "quota", "few"]);
    here.wait_for("testnet/net", "condition=Ready");
    here.wait_for("testnet/net", "condition=Stalled=false");

    // Neither node is ready without the other, and a StatefulSet alone would wait for the first pod that it
    // replaces.
    here.namespace.apply(&testnet("far", 2, "  nodeSelector: {nowhere: \"true\"}\n"));
    here.wait_for("testnet/far", "jsonpath={.status.conditions[?(@.type==\"Ready\")].reason}=Unschedulable");
    let why = here.message("testnet/far", "Ready");
    assert!(why.contains("`spec.nodeSelector`"), "{why}");
    here.namespace.ok(&[
        "patch",
        "testnet/far",
        "--type=merge",
        "--patch={\"spec\":{\"nodeSelector\":null}}",
    ]);
    here.wait_for("testnet/far", "condition=Ready");
}

//! Tests the oldest Kubernetes and Helm that the docs name. That API server estimates the cost of a
//! definition's validation rules far higher than later ones do.

use std::time::Duration;

use netsplit_e2e::{Cluster, Lab, exit, until};

use crate::{
    alone,
    extended::{limits, own_operator::admission},
    installed::{Installed, PATIENCE, experiment, split_brain, testnet},
};

/// The slot of a cluster that no other test uses.
const SLOT: u8 = 11;

#[test]
fn the_chart_installs_and_an_experiment_passes_on_1_29_with_helm_3() {
    if !Cluster::is_ours_or("it brings up one of its own") {
        return;
    }
    let alone = alone();
    let Some(cluster) = Cluster::oldest(SLOT) else { return };
    let cluster = cluster.unwrap_or_else(|why| panic!("{why}"));
    let version = cluster.ok(cluster.kubectl(&["get", "--raw", "/version"]));
    assert!(version.contains("\"v1.29."), "{version}");
    assert!(cluster.ok(cluster.helm(&["version", "--short"])).starts_with("v3."));

    let here = Installed::on(&cluster, alone, "oldest", &[]);
    here.quickstart();
    let lab = Lab::on(&cluster, &here.namespace.name);
    lab.passes(&lab.write("split.yaml", &split_brain(Duration::from_secs(6))));
    lab.ok(&["down"]);

    older_definitions_weaken_no_run(&here, &lab);
    drop(lab);
    admission::refuses_invalid_objects(&cluster);
    limits::accepts_documents_at_their_limits(&cluster);
}

/// Simulates the definitions that remain after Helm 4 has installed an older chart in another namespace. No
/// other scenario may see these definitions, so this needs a cluster of its own.
fn older_definitions_weaken_no_run(here: &Installed<'_>, lab: &Lab) {
    const UPDATE: &str = "kubectl apply --server-side";
    const FIELD: &str = "ttlSecondsAfterFinished";
    let cluster = here.cluster;
    let path = format!("/spec/versions/0/schema/openAPIV3Schema/properties/spec/properties/{FIELD}");
    let older = format!("--patch=[{{\"op\":\"remove\",\"path\":\"{path}\"}}]");
    let of = "customresourcedefinition/experiments.netsplit.dev";
    cluster.ok(cluster.kubectl(&["patch", of, "--type=json", "--field-manager=helm", &older]));
    until("doctor names the missing field", PATIENCE, || lab.run(&["doctor"]).stdout.contains(FIELD));
    let with_field = experiment("strict", &format!("{FIELD}: 60\n  expect: [{{agreement: {{}}}}]"));
    let file = lab.write("strict.yaml", &format!("{}---\n{with_field}", testnet("quickstart", 1, "")));
    let refused = lab.run(&["run", &file]);
    let says = |text: &str| refused.stderr.contains(text);
    assert!(refused.code == Some(exit::USAGE) && says("unknown field") && says(UPDATE), "{refused:#?}");
    here.namespace.apply(&experiment("applied", "expect: [{agreement: {}}]"));
    let (phase, status) = here.verdict("applied");
    assert!(phase == "Invalid" && status.contains(FIELD) && status.contains(UPDATE), "{status}");
    admission::install_definitions(cluster);
    until("doctor is content", PATIENCE, || lab.run(&["doctor"]).stdout.contains("every command works"));
}

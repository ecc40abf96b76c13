//! One operator for all namespaces of a shared cluster.

use std::process::Command;

use netsplit_e2e::Cluster;

use super::monitors;
use crate::{
    alone,
    extended::chart,
    installed::{Installed, Neighbour, testnet},
};

/// The slot of a cluster that no other test uses, because there must be no other operator on it.
const SLOT: u8 = 12;

/// OpenShift runs the pods of each namespace as a user of its own, which no image has in /etc/passwd.
const UNKNOWN_USER: &str = "podSecurityContext.runAsUser=1000690000";

fn is_refused(mut install: Command) {
    let ended = install.output().expect("helm can be started");
    let said = String::from_utf8_lossy(&ended.stderr).into_owned();
    assert!(!ended.status.success() && said.contains("both would manage the same testnets"), "{said}");
}

#[test]
fn a_cluster_wide_operator_serves_every_namespace_and_is_the_only_one() {
    if !Cluster::is_ours_or("it brings up one of its own") {
        return;
    }
    let alone = alone();
    let cluster = Cluster::up(SLOT).unwrap_or_else(|why| panic!("{why}"));
    let here = Installed::on(&cluster, alone, "operator", &["scope=cluster", UNKNOWN_USER]);
    let elsewhere = here.cluster.namespace("elsewhere");
    let neighbour = Neighbour::create(&elsewhere);
    elsewhere.apply(&testnet("net", 1, ""));
    elsewhere.ok(&["wait", "testnet/net", "--for=condition=Ready", "--timeout=120s"]);
    assert_eq!(here.may("list", "secrets", &elsewhere.name), "yes");
    is_refused(cluster.helm_chart("install", &elsewhere.name, &[]));

    // The last line of the chart's notes is a command that must work as printed.
    let notes = cluster.ok(cluster.helm(&["get", "notes", "netsplit", "--namespace", &here.namespace.name]));
    let words: Vec<&str> = notes.trim().lines().last().unwrap_or_default().split_whitespace().collect();
    let ["kubectl", clean_up @ ..] = words.as_slice() else { panic!("no command ends these notes: {notes}") };
    cluster.ok(cluster.kubectl(clean_up));
    let left = ["get", "testnets.netsplit.dev", "--all-namespaces", "--output=name"];
    assert_eq!(cluster.ok(cluster.kubectl(&left)), "");
    neighbour.is_unchanged();

    // An operator is deleted with its namespace; its cluster-wide roles are not.
    cluster.ok(cluster.kubectl(&["delete", "namespace", &here.namespace.name, "--timeout=60s"]));
    cluster.ok(cluster.helm_chart("install", &elsewhere.name, &["replicas=0"]));
    let mut second = cluster.helm(&["install", "second", "--namespace", &elsewhere.name]);
    second.arg(chart::path());
    is_refused(second);

    // This runs here because no other scenario may see the kinds that it adds.
    monitors::get_the_labels_that_prometheus_selects(&cluster);
}

//! The genesis time and the connections of a declared chain, in pods.

use netsplit_e2e::until;

use crate::{
    everywhere::lifecycle::Lifecycle,
    installed::{Installed, PATIENCE},
    namespaced::Namespaced,
};

fn run(namespace: &str, scenario: impl FnOnce(Lifecycle<'_>, &Installed<'_>)) {
    let Some(place) = Namespaced::new(namespace) else { return };
    let image = place.here.cluster.image_of("/usr/bin/perl".as_ref(), "1234:1234");
    scenario(Lifecycle { place: &place, perl: "/perl", image: &image }, &place.here);
}

#[test]
fn the_genesis_time_is_shared_awaited_and_kept() {
    run("genesis", |scenarios, here| {
        scenarios.the_genesis_time_is_shared_awaited_and_kept(|| {
            let left = here.namespace.ok(&[
                "get",
                "pods,configmaps",
                "--selector=netsplit.dev/genesis-of=life",
                "--output=name",
            ]);
            assert!(left.lines().count() == 1 && left.starts_with("configmap/"), "{left}");
            here.namespace.ok(&["delete", "secret/life-a", "pod/life-a-0"]);
            until("the pod is replaced", PATIENCE, || {
                here.namespace.ok(&["get", "pods", "--output=name"]).contains("life-a-0")
            });
            here.wait_for("pod/life-a-0", "condition=Ready");
        });
    });
}

#[test]
fn a_node_that_is_late_for_the_genesis_makes_the_run_invalid() {
    run("late", |scenarios, _| scenarios.a_node_that_is_late_for_the_genesis_makes_the_run_invalid());
}

#[test]
fn peers_are_connected_again_after_a_heal_and_after_restarts() {
    run("reconnect", |scenarios, _| scenarios.peers_are_connected_again_after_a_heal_and_after_restarts());
}

#[test]
fn a_node_that_hangs_after_a_restart_fails_recover() {
    run("hang", |scenarios, _| scenarios.a_node_that_hangs_after_a_restart_fails_recover());
}

//! Checks that the commands have the same output and exit codes on a cluster as on one machine.

use netsplit_e2e::{Claim, Edit as _, Experiment, Testnet, exit};
use nix::sys::signal::Signal;

use crate::{
    everywhere::{Place as _, by_hand, discovery, topologies, verdicts},
    installed::PATIENCE,
    namespaced::Namespaced,
};

#[test]
fn a_testnet_by_hand() {
    let Some(place) = Namespaced::new("verbs") else { return };
    let lab = place.lab();
    let doctor = lab.ok(&["doctor"]);
    assert!(doctor.contains("leads") && doctor.contains("every command works"), "{doctor}");
    let _volumes = by_hand::NODES.map(|node| {
        let namespace = place.here.namespace.name.as_str();
        let name = format!("data-hand-{node}");
        place.here.cluster.volume(&Claim { namespace, name: &name, class: "standard", size: "64Mi" })
    });
    let before = by_hand::is_brought_up_once(&place);
    by_hand::a_split_stops_finality_until_healed(&place);
    by_hand::a_split_ends_by_itself(&place);
    by_hand::a_one_way_cut_differs_from_a_two_way_cut(&place);
    by_hand::wrong_arguments_are_usage_errors(&place);
    by_hand::transfers_become_final(&place);
    by_hand::a_command_runs_at_a_node(&place);
    // Older versions are affected by kubernetes/kubernetes#89899.
    if place.here.cluster.minor_version() > 29 {
        by_hand::a_command_reads_its_input_to_the_end(&place);
    }
    let ended = lab.run(&["exec", "full-0", "--", "sh"]);
    assert!(ended.stderr.contains("/netsplit-node and no shell"), "{ended:#?}");
    verdicts::a_split_brain_passes(&place);
    verdicts::a_stall_that_does_not_happen_fails(&place);
    verdicts::a_chain_that_does_not_recover_fails(&place);
    by_hand::a_node_comes_back_with_its_data(&place);
    let after = lab.status("hand");
    assert_eq!(after.node("validator-3").address, before.node("validator-3").address, "it is the same pod");
    assert!(!lab.ok(&["logs", "validator-3"]).contains("node stops"), "it was stopped in order");
    by_hand::is_taken_down(&place);
}

#[test]
fn a_run_brings_its_testnet_and_takes_it_away() {
    let Some(place) = Namespaced::new("run") else { return };
    let lab = place.lab();
    let experiment = Experiment { lasts: 60, ..Experiment::halves("brought").expect_all() };
    let file = lab.write("long.yaml", &experiment.with(&Testnet::new("brought")));
    let mut run = lab.start(&["run", &file]);
    run.wait_for("fault-proven", PATIENCE);
    run.signal(Signal::SIGINT);
    let ended = run.wait(PATIENCE);
    assert_eq!(ended.code, Some(exit::INVALID), "{ended:#?}");
    place.nothing_left();

    let testnet = lab.write("testnet.yaml", &Testnet { load: 50, ..Testnet::new("brought") }.yaml());
    let mut up = lab.start(&["up", "-f", &testnet]);
    up.wait_for("Ctrl-C takes it down", PATIENCE);
    by_hand::a_load_by_hand_goes_first(&place, "brought");
    // Without `storage`, the node's data would be deleted with its pod.
    let ended = lab.run(&["restart", "validator-0"]);
    assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains("`storage: 1Gi`"), "{ended:#?}");
    up.signal(Signal::SIGINT);
    let ended = up.wait(PATIENCE);
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    place.nothing_left();

    topologies::a_ring_splits_and_heals(&place);
}

#[test]
fn nodes_find_each_other_by_the_headless_service() {
    let Some(place) = Namespaced::new("discovery") else { return };
    let testnet =
        discovery::EXAMPLE.edited("full, count: 4", "full, count: 1").edited("count: 3", "count: 1");
    discovery::the_network_is_found_and_outlives_its_seed(&place, &testnet);
}

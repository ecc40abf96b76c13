//! Crashes before a disk call, on this machine.

use netsplit_e2e::{Lab, document, exit};
use serde_json::json;

use crate::{
    chains::{passes, read},
    everywhere::crash_points::{self, Crashing},
    here::Here,
};

fn on(place: &Here) -> Crashing<'_> {
    Crashing { place, perl: "perl", image: "unused" }
}

#[test]
fn an_ordinary_user_crashes_the_built_in_chain_in_each_phase() {
    crash_points::the_built_in_chain_survives_a_crash_in_each_phase(&Lab::unprivileged());
}

#[test]
fn etcd_survives_the_crashes_of_the_example() {
    let outcome = passes(&Lab::new(), &read("examples/crash-points.yaml"));
    assert_eq!(outcome.faults.iter().filter(|fault| fault.evidence.contains("crashed before")).count(), 3);
}

#[test]
fn a_sound_node_survives_the_points_that_reveal_the_defects() {
    on(&Here::new()).a_sound_node_survives_the_points_that_reveal_the_defects();
}

#[test]
fn a_window_of_one_call_is_hit() {
    on(&Here::new()).a_window_of_one_call_is_hit();
}

#[test]
fn a_defect_of_the_first_start_fails_the_run() {
    on(&Here::new()).a_defect_of_the_first_start_fails_the_run();
}

#[test]
fn a_point_that_does_not_come_makes_the_run_invalid() {
    on(&Here::new()).a_point_that_does_not_come_makes_the_run_invalid();
}

#[test]
fn the_points_of_each_phase_are_listed() {
    on(&Here::new()).the_points_of_each_phase_are_listed();
}

#[test]
fn a_sidecar_has_points_of_its_own() {
    on(&Here::new()).a_sidecar_has_points_of_its_own();
}

/// etcd creates its log before it writes its members there (etcd-io/etcd#2877).
#[test]
fn etcd_hangs_after_a_crash_in_its_first_start() {
    let testnet = json!({ "chain": { "name": "etcd" }, "blockTime": "200ms", "nodes": [{ "name": "m" }] });
    let before = json!({ "call": "write", "path": "*/wal/*.wal", "phase": "first-start" });
    let faults = json!([{ "kill": ["m-0"], "for": "2s", "before": before }]);
    let spec = json!({ "testnet": "new", "faults": faults, "expect": [{ "recover": { "within": "2s" } }] });
    let lab = Lab::new();
    let file = lab
        .write("new.yaml", &(document("Testnet", "new", &testnet) + &document("Experiment", "new", &spec)));
    let (code, outcome) = lab.experiment(&file);
    assert!(code == exit::FAILED && outcome.words().contains("m-0 hung"), "{}", outcome.words());
}

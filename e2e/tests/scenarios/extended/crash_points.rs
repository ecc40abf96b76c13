//! Crashes before a disk call, on this machine.

use std::time::Duration;

use netsplit_e2e::{Edit as _, Lab, document, exit};
use serde_json::{Value, json};

use crate::{
    chains::{passes, read},
    everywhere::{
        Place as _,
        crash_points::{self, Crashing},
    },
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

/// Runs a search for crash points on the testnet in `points.yaml`, and returns its exit code and its result.
fn explore(lab: &Lab, options: &str) -> (Option<i32>, Value) {
    let command =
        format!("explore points.yaml --kinds kill-points,power-off-points --json --report out {options}");
    let ended = lab.start(&command.split(' ').collect::<Vec<_>>()).wait(Duration::from_mins(8));
    lab.assert_nothing_left();
    (ended.code, serde_json::from_str(&ended.stdout).unwrap_or_else(|_| panic!("{ended:#?}")))
}

#[test]
fn a_search_finds_a_window_of_one_call_and_passes_once_that_is_known() {
    let place = Here::new();
    let lab = place.lab();
    lab.write("points.yaml", &on(&place).testnet("remove-first"));
    let (code, search) = explore(lab, "--for 2m");
    let finding = &search["findings"][0];
    assert_eq!(
        (code, &finding["faults"][0]["before"]["path"]),
        (Some(exit::FAILED), &json!("data/checkpoint"))
    );
    assert!(finding["rate"]["failed"].as_u64() > Some(1) && !lab.work().join("out/findings/1/data").exists());
    let (code, outcome) = lab.experiment("out/findings/1/experiment.yaml");
    assert!(
        code == exit::FAILED && outcome.words().contains("the checkpoint is missing"),
        "{}",
        outcome.words()
    );

    let written = std::fs::read_to_string(lab.work().join("out/findings/known.yaml")).unwrap();
    let any = "- {reason: NodeExited, message: 'exited*', phase: '*', folder: data}\n- {reason: Fork}\n";
    lab.write("known.yaml", &(written + any));
    let (code, resumed) = explore(lab, "--for 20s --known known.yaml");
    assert_eq!(
        (code, &resumed["unmatched"]),
        (Some(exit::PASSED), &json!([{ "reason": "Fork" }])),
        "{resumed:#}"
    );
    let crashes = |search: &Value| search["crashPoints"]["counts"]["crashes"].as_u64().unwrap();
    assert!(crashes(&resumed) > crashes(&search) && resumed["known"][0]["number"] == 1, "{resumed:#}");
}

#[test]
fn a_check_of_the_chain_covers_each_block_of_the_run_but_only_if_it_is_listed() {
    let place = Here::new();
    let checks = json!({
        "early": { "eachBlock": true, "holds": "get('/block/' ~ height) != 'id-50'" },
        "all": { "eachBlock": true, "holds": "get('/block/' ~ height) == 'id-' ~ height" },
    });
    let testnet =
        on(&place).testnet("none").edited(r#""command":"#, &format!(r#""checks":{checks},"command":"#));
    for (name, expected) in [("all", exit::PASSED), ("early", exit::FAILED)] {
        let fault = json!({ "height": 60, "for": "1s", "kill": ["v-0"] });
        let expect =
            json!([{ "recover": { "within": "1m" } }, { "check": { "name": name, "within": "2s" } }]);
        let spec = json!({ "testnet": "points", "faults": [fault], "expect": expect });
        let file =
            place.lab().write("check.yaml", &(testnet.clone() + &document("Experiment", "check", &spec)));
        let (code, outcome) = place.lab().experiment(&file);
        assert!(
            code == expected && outcome.words().contains(&format!("check `{name}`")),
            "{}",
            outcome.words()
        );
    }
}

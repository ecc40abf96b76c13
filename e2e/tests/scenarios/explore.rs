//! Short real searches on a node with a planted defect. `make soak` has the long ones.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::time::Duration;

use netsplit_e2e::{Edit as _, Lab, exit, until};
use nix::sys::signal::Signal;
use serde_json::{Value, json};

/// A search makes about ten runs, one after the other.
const LIMIT: Duration = Duration::from_mins(8);

/// Returns a testnet whose chain forks when any node except the first is killed.
fn torn(lab: &Lab) -> String {
    lab.write("flawed.py", include_str!("../../chains/flawed.py"));
    include_str!("../../chains/flawed.yaml").edited("--defect=none", "--defect=torn")
}

#[test]
fn a_search_goes_on_after_ctrl_c_and_leaves_a_file_that_fails_by_its_one_fault() {
    let lab = Lab::new();
    lab.write("flawed.yaml", &torn(&lab));
    let explore_until = |text: &str| {
        let options =
            "explore flawed.yaml --seed 2 --kinds kill,pause --lengths 1s --for 1h --json --report out";
        let mut search = lab.start(&options.split(' ').collect::<Vec<_>>());
        search.wait_for(text, LIMIT);
        until("the supervisors of earlier runs are reaped", LIMIT, || search.children() == 1);
        search.signal(Signal::SIGINT);
        let ended = search.wait(LIMIT);
        assert_eq!(ended.code, Some(exit::FAILED), "{ended:#?}");
        lab.assert_nothing_left();
        serde_json::from_str::<Value>(&ended.stdout).unwrap()
    };
    let first = explore_until("finding 1: ");
    let second = explore_until("finding 1 failed in ");
    assert!(second["lastedMs"].as_u64() > first["lastedMs"].as_u64(), "{first:#}{second:#}");
    let [finding] = second["findings"].as_array().unwrap().as_slice() else { panic!("{second:#}") };
    assert_eq!((&finding["reason"], &finding["stage"]), (&json!("Fork"), &json!("done")), "{finding:#}");
    let [fault] = finding["faults"].as_array().unwrap().as_slice() else { panic!("{finding:#}") };
    assert_eq!(fault["kill"].as_array().map(Vec::len), Some(1), "{finding:#}");
    assert!(lab.work().join("out/findings/1/report/node-logs/n-1.log").exists());
    let report = std::fs::read_to_string(lab.work().join("out/findings/1/report.md")).unwrap();
    let rate = format!("failed in {} of {} runs", finding["rate"]["failed"], finding["rate"]["runs"]);
    for part in ["with SIGKILL", "python3 flawed.py --bind", "netsplit run experiment.yaml", &rate] {
        assert!(report.contains(part), "{part}: {report}");
    }

    std::fs::remove_file(lab.work().join("flawed.py")).unwrap();
    let (code, outcome) = lab.experiment("out/findings/1/experiment.yaml");
    assert!(code == exit::FAILED && outcome.words().contains("agreement: Failed"), "{}", outcome.words());
}

#[test]
fn a_sweep_gives_each_run_its_value() {
    let lab = Lab::new();
    let experiment = "---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: crash}\n\
                      spec: {testnet: flawed, faults: [{at: 1s, for: 1s, kill: [n]}], expect: [{recover: {within: 1m}}]}\n";
    lab.write("crash.yaml", &(torn(&lab) + experiment));
    let swept = lab.json(&["sweep", "crash.yaml", "--vary", "spec.nodes[n].count=1..2", "--repeat", "1"]);
    assert_eq!(swept["shape"], json!({ "kind": "edge", "below": "1", "above": "2", "passesBelow": true }));
}

mod extended {
    use super::*;

    #[test]
    fn a_search_of_one_node_passes_and_measures_its_pace() {
        let lab = Lab::new();
        lab.write("one.yaml", &torn(&lab).edited("count: 3", "count: 1"));
        let search = lab.json(&["explore", "one.yaml", "--kinds", "kill", "--lengths", "1s", "--for", "1s"]);
        assert_eq!(search["phase"], "Passed", "{search:#}");
        assert!(search["pace"].as_object().unwrap().values().all(Value::is_u64), "{search:#}");
    }

    #[test]
    fn a_node_that_hangs_after_a_restart_is_named() {
        let lab = Lab::new();
        let experiment = "---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: crash}\n\
                          spec: {testnet: flawed, faults: [{at: 1s, for: 1s, kill: [n-2]}], expect: [agreement]}\n";
        lab.write("crash.yaml", &(torn(&lab).edited("[--defect=torn]}", "[--defect=frozen]}") + experiment));
        let ended = lab.start(&["run", "crash.yaml", "--json"]).wait(LIMIT);
        let outcome: Value = serde_json::from_str(&ended.stdout).unwrap();
        assert_eq!(ended.code, Some(exit::INVALID), "{ended:#?}");
        assert_silent(&outcome, "n-2");
    }

    fn assert_silent(outcome: &Value, node: &str) {
        let [hang] = outcome["hangs"].as_array().unwrap().as_slice() else { panic!("{outcome:#}") };
        assert_eq!(json!([hang["node"], hang["silent"], hang["starved"]]), json!([node, true, false]));
    }

    #[test]
    fn a_node_that_hangs_at_the_start_is_named() {
        let lab = Lab::new();
        let silent = "{% if node.index == 2 %} python3 -c 'import signal; signal.pause()' {% endif %} python3 flawed.py";
        let experiment = "---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: idle}\n\
                          spec: {testnet: flawed, expect: [{agreement: {}}]}\n";
        lab.write("idle.yaml", &(torn(&lab).edited("python3 flawed.py", silent) + experiment));
        let ended = lab.start(&["run", "idle.yaml", "--timeout", "25s", "--json"]).wait(LIMIT);
        let outcome: Value = serde_json::from_str(&ended.stdout).unwrap();
        assert_eq!(outcome["verdict"]["reasonCodes"], json!(["TestnetNotStarted", "NodeHung"]), "{ended:#?}");
        assert_silent(&outcome, "n-2");
    }
}

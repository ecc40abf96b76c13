//! Scenarios with chains that are declared in YAML, using both real nodes and a node with planted defects.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{fs, path::Path};

use netsplit_e2e::{
    Edit as _, Kind, Lab, Outcome, PATIENCE, Testnet, exit, kill, until, with_generous_limits,
};
use nix::sys::signal::Signal;

pub fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap()
}

/// Runs an example with generous limits.
pub fn passes(lab: &Lab, text: &str) -> Outcome {
    let outcome = lab.passes(&lab.write("run.yaml", &with_generous_limits(text)));
    assert!(outcome.faults.iter().all(|fault| fault.proven), "{:?}", outcome.faults);
    lab.assert_nothing_left();
    outcome
}

#[test]
fn etcd_goes_on_without_its_leader() {
    // Each transfer is a block, and a busy machine may not let netsplit read twenty of them a second.
    let example = read("examples/etcd.yaml").edited("transfersPerSecond: 20", "transfersPerSecond: 1");
    let calls = "background: [{name: compaction, every: 500ms}, {name: defragmentation}]\n  load:";
    let outcome = passes(&Lab::new(), &example.edited("load:", calls));
    assert_eq!(outcome.faults.len(), 3);
    let compactions = &outcome.background["compaction"];
    assert!(compactions["calls"].as_u64() > compactions["errors"].as_u64(), "{compactions}");
}

/// Writes a testnet of three nodes that each run e2e/chains/node.py under a start script, and an experiment
/// that cuts off the last one. Returns the file's name.
pub fn planted(lab: &Lab, defect: &str) -> String {
    lab.write("node.py", &read("e2e/chains/node.py"));
    lab.write("start.sh", "#!/bin/sh\npython3 node.py \"$@\"\nexit $?\n");
    let text = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: planted}
spec:
  files:
    node.py: {from: node.py}
    start.sh: {executable: true, from: start.sh}
  command: >-
    ./start.sh --name {{ node.name }} --bind {{ node.bind }} --defect {{ 'DEFECT' if node.index == 2 else 'none' }}
    {% if node.index > 0 %} --leader {{ nodes[0].host | at(26600) }} {% endif %}
  height: get('/height/0')
  block: {get: "get('/block/' ~ height)", id: it.hash, state: it.state}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: planted}
spec:
  chain: {name: planted}
  consensus: {bft: {blockTime: 200ms}}
  nodes: [{name: n, role: validator, count: 3}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: cut}
spec:
  testnet: planted
  faults: [{at: 1s, for: 4s, partition: [[n-0, n-1], [n-2]]}]
  expect: [{recover: {within: 1m}}, {agreement: {}}, {validity: {}}]
"#;
    lab.write("planted.yaml", &text.replace("DEFECT", defect))
}

/// Runs the planted node with a defect. `recovery` is generous, unless the defect keeps the node from ever
/// recovering.
fn assert_verdict(defect: &str, recovery: &str, expected: i32, words: &str) {
    let lab = Lab::new();
    let file = planted(&lab, defect);
    let limit = format!("spec.expect[0].recover.within={recovery}");
    let (code, outcome) = lab.start(&["run", &file, "--set", &limit, "--json"]).verdict();
    assert!(code == expected && outcome.words().contains(words), "{defect}: {code}, {}", outcome.words());
    lab.assert_nothing_left();
}

#[test]
fn the_planted_node_passes_without_a_defect() {
    assert_verdict("none", "1m", exit::PASSED, "blocks compared");
}

#[test]
fn chain_check_shows_the_commands_and_calls_of_a_chain() {
    let lab = Lab::new();
    let text = fs::read_to_string(lab.work().join(planted(&lab, "none"))).unwrap();
    let (chain, _) = text.split_once("---").unwrap();
    let checked = lab.json(&["chain", "check", &lab.write("chain.yaml", chain)]);
    assert_eq!(checked["commands"][3]["words"][2], "validator-3", "{checked}");
    assert_eq!(checked["values"][0]["calls"][0]["request"], "GET /height/0", "{checked}");
}

#[test]
fn a_testnet_is_up_only_when_each_node_has_the_blocks_of_prepare() {
    let lab = Lab::new();
    let text = fs::read_to_string(lab.work().join(planted(&lab, "none"))).unwrap();
    // The call fails until the first node has that block.
    let text = text.edited("  height: get", "  prepare: get('/block/12')\n  height: get");
    lab.ok(&["up", "-f", &lab.write("planted.yaml", &text), "--detach"]);
    let lowest = lab.status("planted").floor();
    assert!(lowest >= 12, "a node is at height {lowest}");
}

#[test]
fn a_running_or_stopped_testnet_cannot_get_a_topology_that_its_chain_ignores() {
    let lab = Lab::new();
    let file = planted(&lab, "none");
    let assert_refused = || {
        let ended = lab.run(&["up", "-f", &file, "--detach", "--set", "spec.topology=star"]);
        assert!(ended.code == Some(exit::USAGE) && ended.stderr.contains("would ignore"), "{ended:#?}");
    };
    lab.ok(&["up", "-f", &file, "--detach"]);
    assert_refused();
    assert!(lab.status("planted").floor() > 0, "the testnet keeps running");
    lab.ok(&["stop", "planted"]);
    assert_refused();
}

#[test]
fn a_node_below_a_start_script_is_paused_killed_and_swept_with_it() {
    let lab = Lab::new();
    let file = planted(&lab, "none");
    let pythons = || {
        let all = lab.processes().into_iter().filter(|process| process.command.contains("node.py"));
        all.map(|process| (process.node.unwrap_or_default(), process.pid)).collect::<Vec<_>>()
    };
    lab.ok(&["up", "-f", &file, "--detach"]);
    assert_eq!(pythons().len(), 3);
    let refused = lab.run(&["load"]);
    assert!(refused.code == Some(exit::USAGE) && refused.stderr.contains("needs `send`"), "{refused:#?}");

    lab.ok(&["pause", "n-1"]);
    let (_, paused) = pythons().into_iter().find(|(node, _)| node == "n-1").unwrap();
    assert!(fs::read_to_string(format!("/proc/{paused}/status")).unwrap().contains("State:\tT"));
    lab.ok(&["kill", "n-2"]);
    assert!(pythons().iter().all(|(node, _)| node != "n-2"), "{:?}", pythons());

    kill(lab.processes_of(Kind::Sandbox)[0].pid, Signal::SIGKILL);
    until("no node is left", PATIENCE, || pythons().is_empty());
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn a_missing_program_is_reported_with_a_hint() {
    let mut lab = Lab::new();
    let missing = lab.work().join("cometbft");
    lab.set("NETSPLIT_COMETBFT", &missing);
    let testnet = Testnet { chain: "{cometbft: {}}", ..Testnet::new("missing") };
    let file = lab.write("missing.yaml", &testnet.yaml());
    let ended = lab.run(&["up", "-f", &file]);
    assert_eq!(ended.code, Some(exit::USAGE), "{ended:#?}");
    for words in ["cannot start", missing.to_str().unwrap(), "make cometbft"] {
        assert!(ended.stderr.contains(words), "{words}: {ended:#?}");
    }
    let doctor = lab.ok(&["doctor"]);
    assert!(doctor.contains("limited  absent; needed only for `chain: {name: cometbft}`"), "{doctor}");

    fs::write(&missing, "#!/no/such/interpreter\n").unwrap();
    fs::set_permissions(&missing, std::os::unix::fs::PermissionsExt::from_mode(0o755)).unwrap();
    let doctor = lab.ok(&["doctor"]);
    assert!(doctor.contains("limited  broken; needed only for `chain: {name: cometbft}`"), "{doctor}");
}

mod extended {
    use super::*;

    #[test]
    fn planted_forks_fail() {
        assert_verdict("fork", "1m", exit::FAILED, "n-0 and n-1 against n-2");
        assert_verdict("swap", "1m", exit::FAILED, "agreement: Failed");
        assert_verdict("rewrite", "1m", exit::FAILED, "at height 2 ");
    }

    #[test]
    fn a_planted_node_that_is_stuck_with_a_changed_block_fails_long_before_its_limit() {
        assert_verdict("wedge", "1h", exit::FAILED, "at height 2 ");
    }

    #[test]
    fn a_planted_loss_of_blocks_a_wrong_state_and_a_crash_fail() {
        assert_verdict("fall", "1m", exit::FAILED, "final height then fell to 1");
        assert_verdict("state", "1m", exit::FAILED, "validity: Failed");
        assert_verdict("crash", "1m", exit::FAILED, "n-2");
    }

    #[test]
    fn a_planted_node_that_hides_its_blocks_makes_the_run_invalid() {
        assert_verdict("hide", "1m", exit::INVALID, "does not show the block");
        assert_verdict("null", "4s", exit::INVALID, "`it.hash`: it gives null, not an id; `GET /block/");
    }

    #[test]
    fn a_planted_node_with_slow_or_huge_answers_makes_the_run_invalid() {
        assert_verdict("slow", "4s", exit::INVALID, "n-2");
        assert_verdict("huge", "4s", exit::INVALID, "is larger than 16 MiB");
    }
}

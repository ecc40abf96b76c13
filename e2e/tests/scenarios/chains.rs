//! Chains from YAML alone: real nodes, the tutorial, and a node with planted defects.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{fs, path::Path, time::Duration};

use netsplit_e2e::{Kind, Lab, Outcome, exit, kill, until};
use nix::sys::signal::Signal;

const LIMIT: Duration = Duration::from_secs(30);

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file)).unwrap()
}

fn passes(lab: &Lab, text: &str) -> Outcome {
    let (code, outcome) = lab.decided(&lab.write("run.yaml", text));
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    assert!(outcome.faults.iter().all(|fault| fault.proven), "{:?}", outcome.faults);
    lab.assert_nothing_left();
    outcome
}

#[test]
fn a_split_forks_litecoin_and_the_report_draws_it() {
    let lab = Lab::new();
    passes(&lab, &read("examples/litecoin.yaml"));
    let report = lab.report("report.html");
    let height = |rest: &str| rest.split(',').next().unwrap().parse::<u64>().unwrap();
    let lowest_fork = report.split("a fork after block ").skip(1).map(height).min();
    assert!(lowest_fork >= Some(150), "only the split forks it, after `prepare`: {lowest_fork:?}");
}

#[test]
fn etcd_goes_on_without_its_leader() {
    let outcome = passes(&Lab::new(), &read("examples/etcd.yaml"));
    assert_eq!(outcome.faults.len(), 3);
}

#[test]
fn a_ceremony_makes_the_genesis_and_a_node_joins_with_it() {
    passes(&Lab::with_cometbft(), &read("examples/ceremony.yaml"));
}

#[test]
fn the_tutorial_works_as_it_is_written_and_a_mistake_is_named_with_its_line() {
    let lab = Lab::new();
    let page = read("docs/bring-your-own-node.md");
    let parts: Vec<&str> =
        page.split("```yaml\n").skip(1).map(|rest| rest.split("```").next().unwrap()).collect();
    let [chain, rest] = parts.as_slice() else { panic!("{parts:?}") };
    let checked = lab.json(&["chain", "check", &lab.write("mine.yaml", chain)]);
    assert_eq!(checked["commands"][3]["words"][2], "validator-3", "{checked}");
    assert_eq!(checked["values"][0]["calls"][0]["request"], "POST /v3/maintenance/status {}", "{checked}");

    let wrong = lab.write("mine.yaml", &chain.replace("it.value", "it.hash"));
    let ended = lab.run(&["chain", "check", &wrong, "--timeout", "8s"]);
    assert_eq!(ended.code, Some(exit::FAILED), "{ended:#?}");
    let line = chain.lines().position(|line| line.contains("it.value")).unwrap() + 1;
    assert!(ended.stdout.contains(&format!("mine.yaml:{line}: Chain/mine: spec.block.id")), "{ended:#?}");
    passes(&lab, &format!("{chain}{rest}"));
}

/// Three nodes of e2e/chains/node.py, each below a start script. The last one is cut off.
fn planted(lab: &Lab, defect: &str) -> String {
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
  expect: [{recover: {within: 4s}}, {agreement: {}}, {validity: {}}]
"#;
    lab.write("planted.yaml", &text.replace("DEFECT", defect))
}

#[test]
fn each_planted_defect_gets_its_verdict() {
    let lab = Lab::new();
    for (defect, expected, words) in [
        ("none", exit::PASSED, "blocks compared"),
        ("fork", exit::FAILED, "n-0 and n-1 against n-2"),
        ("swap", exit::FAILED, "agreement: Failed"),
        ("rewrite", exit::FAILED, "at height 2 "),
        ("fall", exit::FAILED, "final height then fell to 1"),
        ("hide", exit::INVALID, "does not show the block"),
        ("state", exit::FAILED, "validity: Failed"),
        ("crash", exit::FAILED, "n-2"),
        ("null", exit::INVALID, "`it.hash`: it gives null, not an id; `GET /block/"),
        ("slow", exit::INVALID, "n-2"),
        ("huge", exit::INVALID, "is larger than 16 MiB"),
    ] {
        let (code, outcome) = lab.decided(&planted(&lab, defect));
        assert!(code == expected && outcome.words().contains(words), "{defect}: {code}, {}", outcome.words());
        lab.assert_nothing_left();
    }
}

#[test]
fn a_testnet_is_up_only_when_each_node_has_the_blocks_of_prepare() {
    let lab = Lab::new();
    let text = fs::read_to_string(lab.work().join(planted(&lab, "none"))).unwrap();
    // The call fails until the first node has that block.
    let text = text.replace("  height: get", "  prepare: get('/block/12')\n  height: get");
    lab.ok(&["up", "-f", &lab.write("planted.yaml", &text), "--detach"]);
    let lowest = lab.status("planted").floor();
    assert!(lowest >= 12, "a node is at height {lowest}");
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
    until("no node is left", LIMIT, || pythons().is_empty());
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

//! What a Chain declares about its validators, on the small test node: evidence against them, their voting
//! power, and the faults that they do not support. Also whether the built-in chain's validators sign again.

use netsplit_e2e::{Edit as _, Lab, exit};

use crate::chains::read;

/// The node has neither evidence nor voting power of its own, so the expressions make them up.
const SPEC: &str = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: voters}
spec:
  files: {flawed.py: {from: flawed.py}}
  command: >-
    python3 flawed.py --bind {{ node.bind }} --defect=none
    {% if node.index > 0 %} --leader {{ nodes[0].host | at(26600) }} {% endif %}
  quorum: 1/2
  votingPower: "10"
  unsupported: {faults: {kill: it keeps no log}}
  height: get('/height/0')
  block:
    id: get('/block/' ~ height).hash
    misbehaviour:
      evidence: "[]"
      accused: item.index
      kind: item.type
      validatorIds: "[2 * node.index, 2 * node.index + 1]"
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: voters}
spec: {chain: {name: voters}, blockTime: 100ms, nodes: [{name: n, count: 2}]}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: watch}
spec: {testnet: voters, baseline: 1s, settle: 1s, expect: [{progress: {within: 1m}}, {agreement: {}}]}
"#;

fn lab() -> Lab {
    let lab = Lab::new();
    lab.write("flawed.py", &read("e2e/chains/flawed.py"));
    lab
}

#[test]
fn evidence_against_a_node_fails_the_run() {
    let lab = lab();
    let spec = SPEC.edited("[]", "[{'index': 3, 'type': 'double vote'}] if height == 2 else []");
    let (code, outcome) = lab.experiment(&lab.write("voters.yaml", &spec));
    let said = "block 2 has evidence against n-1 (validator 3): double vote";
    assert!(code == exit::FAILED && outcome.words().contains(said), "{}", outcome.words());
    lab.assert_nothing_left();
}

/// The validator returns with another key. It follows the chain, and the other three have a quorum.
#[test]
fn a_validator_that_never_signs_again_has_not_recovered() {
    let spec = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: silent}
spec:
  consensus: {bft: {blockTime: 200ms, timeouts: {propose: 300ms}}}
  nodes: [{name: v, count: 4}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: silent}
spec:
  testnet: silent
  baseline: 1s
  faults: [{at: 1s, for: 4s, kill: [v-3]}]
  expect:
    - script: {at: 1s, in: [v-3], run: cp node.key validator.key}
    - recover: {within: 1m}
    - check: {name: voting, within: 5s}
";
    let lab = Lab::new();
    let (code, outcome) = lab.experiment(&lab.write("silent.yaml", spec));
    assert!(code == exit::FAILED && outcome.words().contains("false on v-3"), "{}", outcome.words());
    lab.assert_nothing_left();
}

#[test]
fn another_voting_power_is_noted_and_passes_without_a_fault() {
    let lab = lab();
    let spec = SPEC.edited(r#""10""#, "10 + node.index");
    let (code, outcome) = lab.experiment(&lab.write("voters.yaml", &spec.edited("settle: 1s", "settle: 2s")));
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    let said = "n-1 has the voting power 11 for a stake of 1";
    assert!(
        outcome.timeline.iter().any(|event| event["text"].as_str().is_some_and(|text| text.contains(said)))
    );
    lab.assert_nothing_left();
}

#[test]
fn an_unsupported_manual_fault_is_refused_and_the_sound_testnet_passes() {
    let lab = lab();
    let file = lab.write("voters.yaml", SPEC);
    lab.ok(&["up", "-f", &file, "--detach"]);
    for command in [&["kill", "n-1"][..], &["restart", "n-1", "--kill"]] {
        let ended = lab.run(command);
        assert!(ended.stderr.contains("does not support `kill` (it keeps no log)"), "{}", ended.stderr);
    }
    lab.passes(&file);
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

//! Nodes whose transactions have different results, and a chain without a first block, on the small test node.

use netsplit_e2e::{Edit as _, Lab, exit};

use crate::chains::read;

/// The expressions make up the transactions and their results. `n-1` keeps no results.
const SPEC: &str = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: results}
spec:
  files: {flawed.py: {from: flawed.py}}
  command: >-
    python3 flawed.py --bind {{ node.bind }} --defect=none
    {% if node.index > 0 %} --leader {{ nodes[0].host | at(26600) }} {% endif %}
  height: get('/height/0')
  block:
    id: get('/block/' ~ height).hash
    transactions: "['a' ~ height, 'b' ~ height]"
    results: none if node.index == 1 else [0, 5]
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: results}
spec: {chain: {name: results}, blockTime: 100ms, nodes: [{name: n, count: 3}]}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: watch}
spec: {testnet: results, baseline: 1s, settle: 1s, expect: [{agreement: {}}]}
"#;

fn ends(spec: &str, expected: i32, said: &str) {
    let lab = Lab::new();
    lab.write("flawed.py", &read("e2e/chains/flawed.py"));
    let (code, outcome) = lab.experiment(&lab.write("results.yaml", spec));
    assert!(code == expected && outcome.words().contains(said), "{}", outcome.words());
    lab.assert_nothing_left();
}

#[test]
fn a_node_without_results_passes() {
    ends(SPEC, exit::PASSED, "blocks compared");
}

#[test]
fn another_result_in_a_single_block_fails_the_run() {
    let spec = SPEC.edited("[0, 5]", "[node.index if height == 3 else 0, 5]");
    ends(&spec, exit::FAILED, "block 3 have failed: 1 of 2 on n-0; 2 of 2 on n-2");
}

#[test]
fn a_chain_without_a_first_block_cannot_start() {
    let spec = SPEC.edited(".hash", ".hash if height > 3 else none").edited("count: 3", "count: 1");
    ends(
        &spec,
        exit::INVALID,
        "cannot start: the answer of node `n-0` cannot be used for block.id: the node has no block 1",
    );
}

#[test]
fn a_single_node_that_changes_a_final_state_fails_without_validity() {
    let state = "state: \"'s' ~ get('/height/0')\"\n    results:";
    let spec = SPEC.edited("results:", state).edited("count: 3", "count: 1");
    ends(&spec.edited("agreement: {}", "progress: {within: 10s}"), exit::FAILED, "`block.state` was s");
}

#[test]
fn a_difference_in_a_single_block_from_before_the_run_fails_it() {
    let differs = "~ ('!' if height == 1 and node.index == 2 else '')";
    ends(&SPEC.edited(".hash", &format!(".hash {differs}")), exit::FAILED, "fork: at height 1 ");
    let spec =
        SPEC.edited("results:", &format!("state: get('/block/' ~ height).hash {differs}\n    results:"));
    ends(&spec.edited("agreement", "validity"), exit::FAILED, "after height 1 the state");
}

#[test]
fn too_many_results_are_unusable() {
    ends(&SPEC.edited("[0, 5]", "[0, 5, 5]"), exit::INVALID, "3 results for 2 transactions");
}

#[test]
fn an_implementation_without_any_usable_results_cannot_pass() {
    let (chain, _) = SPEC.split_once("---").unwrap();
    let other = chain.edited("name: results", "name: other");
    let spec = SPEC.edited("count: 3}", "count: 1}, {name: o, count: 1, chain: {name: other}}");
    ends(&format!("{other}---{spec}"), exit::INVALID, "no node of the Chain `other` has shown the results");
}

//! Runs a setup ceremony with each kind of step, on the small test node.

use std::fs;

use netsplit_e2e::Lab;
use serde_json::{Value, json};

use crate::chains::read;

const SPEC: &str = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: prepared}
spec:
  parameters: {genesis: {type: string, example: "{}"}}
  env: {NETWORK: "{{ testnet }}", OWN: "{{ node.name }}"}
  files: {flawed.py: {from: flawed.py}}
  setup:
    commands:
      - printenv NETWORK
      - {write: "{{ parameters.genesis }}", to: shared/genesis.json}
      - {in: validators, patch: {file: ../shared/genesis.json, add: {validators.-: "{{ node.name }}"}}}
      - {in: nodes, copy: ../shared, to: config}
  patches: [{file: config/genesis.json, set: {ofChain: 1, ofGroup: 1}}]
  command: python3 flawed.py --bind {{ node.bind }} --defect=none
  height: get('/height/0')
  block: {id: "get('/block/' ~ height).hash"}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: prepared}
spec:
  chain: {name: prepared, parameters: {genesis: {from: genesis.json}}}
  blockTime: 100ms
  nodes: [{name: n, patches: [{file: config/genesis.json, set: {ofGroup: 2}}]}]
"#;

#[test]
fn a_node_gets_the_patched_result_of_the_ceremony() {
    let lab = Lab::new();
    lab.write("flawed.py", &read("e2e/chains/flawed.py"));
    lab.write("genesis.json", r#"{"ofChain": 0, "ofGroup": 0}"#);
    lab.ok(&["up", "-f", &lab.write("prepared.yaml", SPEC), "--detach"]);
    let genesis = fs::read_to_string(lab.state().join("prepared/nodes/n-0/config/genesis.json")).unwrap();
    assert_eq!(genesis.parse::<Value>().unwrap(), json!({"ofChain": 1, "ofGroup": 2, "validators": ["n-0"]}));
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

mod extended {
    use netsplit_e2e::Edit as _;

    use super::*;

    /// The path is relative, because netsplit repeats a ceremony that changes a file with an absolute path.
    const COUNT: &str = r#"sh -c 'echo "$NETWORK" >> ../../counted'"#;
    const EXPERIMENT: &str = "---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: calm}\n\
                              spec: {testnet: prepared, baseline: 1s, settle: 0s, expect: [{progress: {}}]}\n";

    /// Returns how often the ceremony runs during a command.
    #[allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]
    fn ceremonies_of(command: &str) -> usize {
        let lab = Lab::new();
        lab.write("flawed.py", &read("e2e/chains/flawed.py"));
        lab.write("genesis.json", r#"{"ofChain": 0, "ofGroup": 0}"#);
        let spec = SPEC.edited("printenv NETWORK", COUNT);
        lab.write("calm.yaml", &(spec + EXPERIMENT));
        lab.ok(&command.split(' ').collect::<Vec<_>>());
        let counted = lab.state().join("counted");
        let count = fs::read_to_string(&counted).unwrap().lines().count();
        fs::remove_file(counted).unwrap();
        lab.assert_nothing_left();
        count
    }

    #[test]
    fn the_runs_of_a_search_share_one_ceremony() {
        assert_eq!(ceremonies_of("shrink calm.yaml --report out"), 1);
    }

    #[test]
    fn a_sweep_repeats_its_ceremony_only_with_fresh_setup() {
        let sweep = "sweep calm.yaml --vary spec.blockTime=100ms..101ms --repeat 1";
        assert_eq!(ceremonies_of(sweep), 1);
        assert!(ceremonies_of(&format!("{sweep} --fresh-setup")) > 1);
    }
}

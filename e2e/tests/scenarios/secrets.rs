//! Checks that nodes get their own secrets but not those of the shell, and that reports get neither.

use std::{fs, path::Path};

use netsplit_e2e::Lab;

use crate::chains::read;

/// Each kind of process checks its variables, and exits if they are wrong.
const SPEC: &str = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: private}
spec:
  env: {API_TOKEN: HIDDEN}
  files:
    flawed.py: {from: flawed.py}
    key: {from: key, secret: true}
    checked: {text: '[ -z "$CI_JOB_TOKEN" ] && [ "$API_TOKEN" = "$(cat key)" ] && exec "$@"'}
  setup: {commands: [{in: nodes, run: sh checked true}]}
  init: [sh checked true]
  sidecars: [{name: app, command: sh checked sleep 600}]
  command: sh checked python3 flawed.py --bind {{ node.bind }} --defect=none
  height: get('/height/0')
  block: {id: "get('/block/' ~ height).hash"}
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: private}
spec:
  chain: {name: private}
  blockTime: 100ms
  secrets: [WORD]
  nodes: [{name: n, env: {WORD: HIDDEN1}}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: rotate}
spec:
  testnet: private
  faults: [{at: 1s, upgrade: [n], to: {env: {WORD: HIDDEN2}}}]
  settle: 0s
  expect: [{recover: {within: 1m}}]
"#;

#[test]
fn a_report_has_no_secret_and_its_run_can_be_repeated() {
    let mut lab = Lab::new();
    lab.set("CI_JOB_TOKEN", Path::new("HIDDEN3"));
    lab.write("flawed.py", &read("e2e/chains/flawed.py"));
    lab.write("key", "HIDDEN");
    let set = "--set=spec.nodes[n].env.DB_PASSWORD=HIDDEN4";
    let ended = lab.run(&["run", &lab.write("private.yaml", SPEC), set, "--json", "--report", "out"]);
    assert_eq!(ended.code, Some(0), "{ended:#?}");
    let files = ["report.html", "report.json", "junit.xml", "repeat/spec.yaml"];
    let written = files.map(|name| fs::read_to_string(lab.work().join("out").join(name)).unwrap());
    for text in written.iter().chain([&ended.stdout, &ended.stderr]) {
        assert!(!text.contains("HIDDEN"), "{text}");
    }

    let refused = lab.run(&["run", "out/repeat/spec.yaml"]);
    assert!(refused.code == Some(2) && refused.stderr.contains("DB_PASSWORD=VALUE"), "{refused:#?}");
    lab.ok(&["run", "out/repeat/spec.yaml", set]);
}

//! Custom checks on this machine.

use std::{fs, os::unix::fs::PermissionsExt as _};

use netsplit_e2e::{Lab, exit};

use crate::{
    everywhere::{Place as _, checks},
    here::Here,
};

/// A script that queries a node, and leaves behind a process in a separate session.
const SCRIPT: &str = r#"#!/bin/bash
setsid sleep 600 &
exec 3<>"/dev/tcp/${NETSPLIT_METRICS_VALIDATOR_0/://}"
printf 'GET /ready HTTP/1.0\r\n\r\n' >&3
echo "<$NETSPLIT_NODES> $(head -n1 <&3)"
"#;

fn write_program(lab: &Lab, name: &str, text: &str) {
    fs::set_permissions(lab.work().join(lab.write(name, text)), fs::Permissions::from_mode(0o755))
        .expect("the lab owns it");
}

#[test]
fn each_check_gets_its_result() {
    let here = Here::new();
    write_program(here.lab(), "ask.sh", SCRIPT);
    write_program(here.lab(), "broken.sh", "#!/no/such/shell\n");
    let scripts = [
        ["script: {run: ./ask.sh, at: 2s}", "Passed", "<validator-0 validator-1 full-0> HTTP/1.0 200"],
        ["script: {run: \"sh -c 'yes | head -c 9000000; echo why >&2; exit 7'\"}", "Failed", "code 7: why"],
        ["script: {run: \"sh -c './ask.sh; sleep 600'\", within: 1s}", "Failed", "was killed"],
        ["script: {run: ./broken.sh}", "Invalid", "cannot start `./broken.sh`"],
    ];
    checks::each_check_gets_its_result(
        &here,
        "run: \"sh -c 'echo load for $NETSPLIT_TESTNET; sleep 600'\"",
        &scripts,
    );
    let report = here.lab().report("report.html");
    assert!(report.contains("earlier bytes are left out") && report.contains("load for checks"));
}

fn forgetful(lab: &Lab, defect: &str, checks: &str) -> String {
    lab.write("node.py", include_str!("../../chains/forgetful.py"));
    let text = r#"apiVersion: netsplit.dev/v1alpha1
kind: Chain
metadata: {name: forgetful}
spec:
  files: {node.py: {from: node.py}}
  command: python3 node.py {{ node.bind }} DEFECT
  height: get('/height/0')
  block: {get: "get('/block/' ~ height)", id: it.id, transactions: it.transactions}
  send: get('/send/t' ~ unique)
---
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: forgetful}
spec:
  chain: {name: forgetful}
  consensus: {bft: {blockTime: 100ms}}
  nodes: [{name: n, role: validator}]
  load: {transfersPerSecond: 30}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: crash}
spec:
  testnet: forgetful
  settle: 1s
  faults: [{at: 3s, for: 1s, kill: [n-0]}]
  expect: [CHECKS]
"#;
    lab.write("forgetful.yaml", &text.replace("DEFECT", defect).replace("CHECKS", checks))
}

#[test]
fn durability_finds_a_transaction_that_is_lost_or_repeated() {
    let lab = Lab::new();
    for (defect, words) in
        [("lose", "the chain of n-0 is missing 1 of"), ("repeat", "the chain of n-0 repeats 1 of")]
    {
        let (code, outcome) = lab.experiment(&forgetful(
            &lab,
            defect,
            // `recover` makes the other checks wait until the node has started again.
            "durability, query: {holds: \"get('/height/0') > 5\", within: 1m}, log: {never: a}, recover: {within: 1m}",
        ));
        assert!(
            code == exit::FAILED && outcome.words().contains(words),
            "{defect}: {code}, {}",
            outcome.words()
        );
        assert_eq!(outcome.verdict.expectations[1].outcome, "Passed", "{}", outcome.words());
        assert!(
            outcome.words().contains("Invalid, lines of n-0 may be lost: it has never written"),
            "{}",
            outcome.words()
        );
    }
    lab.assert_nothing_left();
}

#[test]
fn a_wrong_expression_or_program_is_found_before_the_start() {
    let lab = Lab::new();
    let file = forgetful(
        &lab,
        "none",
        "query: {holds: 1 == 1}, query: {holds: gte('/')}, script: {run: ./node.py}, script: {run: ./no}",
    );
    for command in ["run", "validate"] {
        let ended = lab.run(&[command, &file]);
        assert_eq!(ended.code, Some(exit::USAGE), "{ended:#?}");
        for words in [
            "[0].query.holds: does not query a node",
            "[1].query.holds: `gte` is not known here",
            &format!("[2].script.run: {}/node.py may not be run", lab.work().display()),
            "[3].script.run: there is no program",
        ] {
            assert!(
                ended.stderr.contains(&format!("forgetful.yaml:27: Experiment/crash: spec.expect{words}")),
                "{ended:#?}"
            );
        }
    }
}

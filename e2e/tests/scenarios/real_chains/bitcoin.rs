//! Runs the bundled chains `bitcoin` and `btcd` with real programs.

use netsplit_e2e::{Lab, PATIENCE, bitcoind, btcd};

use super::local_commands;

#[test]
fn the_commands_of_the_guide_pass_and_btcd_stays_in_its_folder() {
    let mut lab = Lab::new();
    lab.set("NETSPLIT_BITCOIND", &bitcoind());
    lab.set("NETSPLIT_BTCD", &btcd());
    for command in local_commands("docs/guides/implementations.md") {
        println!("{}", lab.ok(&command.split_whitespace().collect::<Vec<_>>()));
    }
    assert!(lab.report("report.html").contains("by-implementation"));

    lab.ok(&["up", "-f", "bitcoin.yaml", "--detach"]);
    lab.above("bitcoin", 150, PATIENCE);
    lab.ok(&["exec", "btcd-0", "--", "test", "-d", ".btcd"]);
    lab.ok(&["down", "bitcoin"]);
    lab.assert_nothing_left();
}

#[test]
fn btcd_keeps_its_blocks_across_a_restart_in_simnet() {
    let mut lab = Lab::new();
    lab.set("NETSPLIT_BTCD", &btcd());
    let file = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: simnet}
spec: {chain: {name: btcd-simnet}, blockTime: 200ms, nodes: [{name: miner}]}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: restart}
spec:
  testnet: simnet
  faults: [{at: 1s, for: 1s, restart: [miner]}]
  expect: [{recover: {within: 1m}}, {log: {seen: 'Chain state .height [1-9]', within: 1m}}]
";
    lab.passes(&lab.write("simnet.yaml", file));
    lab.assert_nothing_left();
}

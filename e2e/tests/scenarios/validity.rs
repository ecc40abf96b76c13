//! Scenarios in which a node computes a different state from the same block than the others do.

use std::path::Path;

use netsplit_core::{decode, encode, ledger::Account};
use netsplit_e2e::{Edit as _, Experiment, Lab, PATIENCE, Testnet, exit};
use netsplit_store::{Batch, Column, RocksStore, Store as _};

#[test]
fn a_node_that_stopped_at_another_state_before_the_run_misses_validity() {
    let lab = Lab::new();
    lab.write("flawed.py", include_str!("../../chains/flawed.py"));
    let testnet = include_str!("../../chains/flawed.yaml")
        .edited("get('/height/0')", "\"[get('/height/0') | number, 1 if node.index == 2 else 9999] | min\"")
        .edited("state: it.state", "state: \"('odd' if node.index == 2 else '') ~ it.state\"");
    let experiment = "---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {name: idle}\n\
                      spec: {testnet: flawed, expect: [validity]}\n";
    let (code, outcome) = lab.experiment(&lab.write("stopped.yaml", &(testnet + experiment)));
    let words = outcome.words();
    assert_eq!(code, exit::FAILED, "{words}");
    assert!(words.contains("after height 1 ") && words.contains(" of n-2 is odd"), "{words}");
}

fn add_to_each_balance(database: &Path) {
    let store = RocksStore::open(database).expect("the node is down, so its store is free");
    let mut batch = Batch::default();
    for (key, value) in store.scan(Column::State, b"a", b"b", usize::MAX).expect("the store can be read") {
        let mut account: Account = decode("account", &value).expect("these keys are those of accounts");
        account.balance += 1;
        batch.put(Column::State, key.to_vec(), encode(&account));
    }
    store.commit(batch).and_then(|()| store.sync()).expect("the store can be written");
}

#[test]
fn implementations_are_compared_and_a_failure_names_them() {
    crate::everywhere::implementations::implementations_are_compared_and_a_failure_names_them(
        &crate::here::Here::new(),
        "perl",
        "unused",
    );
}

#[test]
fn pruned_blocks_are_left_out_and_a_lost_one_fails_the_run() {
    crate::everywhere::pruning::pruned_blocks_are_left_out_and_a_lost_one_fails_the_run(
        &crate::here::Here::new(),
        "perl",
        "unused",
    );
}

mod extended {
    use super::*;

    /// The damage shows only when a block touches one of the damaged accounts.
    #[test]
    fn a_node_whose_balances_were_damaged_misses_validity() {
        let lab = Lab::new();
        let testnet = lab.write("testnet.yaml", &Testnet { full: 1, ..Testnet::new("damaged") }.yaml());
        lab.ok(&["up", "-f", &testnet, "--detach"]);
        lab.ok(&["kill", "full-0"]);
        add_to_each_balance(&lab.state().join("damaged/nodes/full-0/data/db"));
        lab.ok(&["heal"]);

        let fault = "cut: {from: [validator-0], to: [validator-1]}".to_owned();
        let experiment =
            Experiment { fault, lasts: 60, ..Experiment::halves("damaged") }.expect("validity: {}");
        let mut run = lab.start(&["run", &lab.write("validity.yaml", &experiment.yaml()), "--json"]);
        run.wait_for("every node finalizes blocks", PATIENCE);
        lab.ok(&["load", "--rate", "20/s", "--for", "1s"]);
        let (code, outcome) = run.verdict();
        let words = outcome.words();
        assert_eq!(code, exit::FAILED, "{words}");
        assert!(
            words.contains("different states: after height ") && words.contains(" of full-0 is "),
            "{words}"
        );
    }
}

//! What people do with the chain.

use std::process::Command;

use netsplit_e2e::{Lab, observe_script, programs};

use crate::{
    everywhere::{Place as _, wallet},
    here::Here,
};

#[test]
fn people_trade_and_call_contracts_beside_a_mixed_load() {
    let here = Here::new();
    wallet::people_trade_and_call_contracts_beside_a_mixed_load(&here);
    observe_script("explorer.py", &[here.lab().json(&["page"])["url"].as_str().unwrap()]);
}

#[test]
fn a_partition_a_dead_node_or_a_late_party_in_a_swap_costs_nobody_money() {
    let lab = Lab::new();
    let path = format!("{}:{}", programs().display(), std::env::var("PATH").unwrap());
    let mut script = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/swap.sh"));
    assert!(script.env("PATH", path).env("NETSPLIT_STATE_DIR", lab.state()).status().unwrap().success());
    lab.assert_nothing_left();
}

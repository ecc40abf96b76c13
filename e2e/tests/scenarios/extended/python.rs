//! Programs in Python that use netsplit from outside.

use std::{path::Path, process::Command};

use netsplit_e2e::{Lab, PATIENCE, observe_script, until};

use crate::{
    everywhere::{Place as _, wallet},
    here::Here,
};

/// The check uses a third-party JSON Schema validator, as an editor would.
#[test]
fn the_schema_takes_every_example_and_refuses_typos() {
    let lab = Lab::new();
    lab.ok(&["examples", "--all"]);
    observe_script("schema.py", &[&lab.work().to_string_lossy()]);
}

#[test]
fn the_explorer_shows_a_market_and_a_client_in_python_sends_to_it() {
    let here = Here::new();
    wallet::people_trade_and_call_contracts_beside_a_mixed_load(&here);
    observe_script("explorer.py", &[here.lab().json(&["page"])["url"].as_str().unwrap()]);
    a_client_in_python_signs_and_sends(here.lab());
}

fn a_client_in_python_signs_and_sends(lab: &Lab) {
    let client = |key: &str, transfer: &[&str]| {
        let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
        let mut python = Command::new(folder.join("tools/python.sh"));
        python.arg(folder.join("../examples/transfer.py")).arg(lab.state().join(key)).args(transfer);
        let ended = python.output().expect("python.sh can be started");
        assert!(ended.status.success(), "{ended:?}");
        String::from_utf8_lossy(&ended.stdout).trim().to_owned()
    };
    let sender = client("sender.key", &[]);
    let receiver = client("receiver.key", &[]);
    lab.ok(&["wallet", "send", &sender, "1000"]);
    let height = lab.status("market").top();
    // validator-0 has been cut off.
    until("the node has the block", PATIENCE, || {
        lab.status("market").node("validator-1").final_height > height
    });
    let status = lab.status("market");
    let node = status.node("validator-1");
    let coins = |address: &str| lab.json(&["wallet", "balance", address])["balances"][0]["units"].as_u64();
    assert!(client("sender.key", &[&node.api, &receiver, "500"]).contains("is final in block"));
    assert_eq!([coins(&sender), coins(&receiver)], [Some(499), Some(500)]);
}

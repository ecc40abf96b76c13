//! Runs the bundled chain `cosmos` with real programs.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

use std::{env, fs, path::Path};

use netsplit_e2e::{Edit as _, Lab, PATIENCE, exit, until, wasmd};
use serde_json::Value;

use crate::chains::read;

fn lab() -> Lab {
    let mut lab = Lab::new();
    let path = format!("{}:{}", wasmd().parent().unwrap().display(), env::var("PATH").unwrap());
    lab.set("PATH", Path::new(&path));
    lab
}

/// The guide runs both examples unchanged: the split under signed load, and the validator that goes on alone.
#[test]
fn the_commands_of_the_cosmos_guide_pass() {
    let lab = lab();
    let guide = read("docs/guides/cosmos.md");
    let commands: Vec<_> = guide.lines().filter_map(|line| line.strip_prefix("    netsplit ")).collect();
    assert!(commands.contains(&"run cosmos.yaml") && commands.contains(&"run cosmos-stake.yaml"));
    for command in commands {
        println!("{}", lab.ok(&command.split_whitespace().collect::<Vec<_>>()));
    }
    lab.assert_nothing_left();
}

#[test]
fn voting_power_that_differs_from_the_stakes_makes_the_run_invalid() {
    let lab = lab();
    // The SDK rounds down to millions, so the stakes 10 and 1 become the powers 15 and 1.
    let spec = read("examples/cosmos-stake.yaml")
        .edited("denom: stake", "denom: stake, tokensPerStake: 1500000")
        .edited("for: 20s", "for: 11s");
    let (code, outcome) = lab.experiment(&lab.write("rounded.yaml", &spec));
    assert!(code == exit::INVALID && outcome.words().contains("voting power 15"), "{}", outcome.words());
}

#[test]
fn another_program_runs_with_its_own_prefix_denomination_and_genesis() {
    let lab = lab();
    let mut init = lab.command(&wasmd().with_file_name("otherd"));
    init.args(["init", "own", "--home", "own", "--default-denom", "ucoin"]).env("HOME", lab.work());
    assert!(init.output().unwrap().status.success());
    let genesis = fs::read_to_string(lab.work().join("own/config/genesis.json")).unwrap();
    lab.write("genesis.json", &genesis.edited(r#""max_entries": 7"#, r#""max_entries": 9"#));
    let testnet = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: other}
spec:
  chain:
    name: cosmos
    parameters:
      {binary: absent, addressPrefix: other, denom: ucoin, chainId: other-7, fee: 2000, genesis: {from: genesis.json}}
  blockTime: 500ms
  nodes:
    - {name: full, role: full, program: otherd}
    - {name: large, stake: 5, program: otherd}
    - {name: small, program: otherd, patches: [{file: config/app.toml, set: {minimum-gas-prices: 0.01ucoin}}]}
  load: {transfersPerSecond: 10, accounts: 20}
";
    lab.ok(&["up", "-f", &lab.write("other.yaml", testnet), "--detach"]);
    until("transfers are final", PATIENCE, || {
        lab.status("other").load.is_some_and(|load| load.committed > 40)
    });
    let home = lab.work().join("own");
    let ask = |node: &str, words: &[&str]| -> Value {
        let otherd = ["exec", node, "--", "otherd", "--home", home.to_str().unwrap()];
        lab.ok(&[&otherd, words, &["--output", "json"]].concat()).parse().unwrap()
    };
    assert_eq!(ask("full-0", &["query", "staking", "params"])["params"]["max_entries"], 9);
    for (node, power) in [("full-0", "0"), ("large-0", "5000"), ("small-0", "1000")] {
        assert_eq!(ask(node, &["status"])["validator_info"]["voting_power"], power, "{node}");
    }
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

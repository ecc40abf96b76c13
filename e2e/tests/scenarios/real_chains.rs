//! Runs the bundled chain `cosmos` with real programs.

#![allow(clippy::unwrap_used, reason = "test helpers are not inside a test function")]

mod bitcoin;

mod ethereum;

use std::{
    env, fs,
    path::{Path, PathBuf},
};

use netsplit_e2e::{Edit as _, Lab, PATIENCE, exit, until, wasmd};
use serde_json::Value;

use crate::chains::read;

fn lab() -> Lab {
    let mut lab = Lab::new();
    let path = format!("{}:{}", wasmd().parent().unwrap().display(), env::var("PATH").unwrap());
    lab.set("PATH", Path::new(&path));
    lab
}

/// Returns the arguments of each `netsplit` command in a guide, except the commands for a cluster.
fn local_commands(guide: &str) -> Vec<String> {
    let text = read(guide);
    let commands = text.lines().filter_map(|line| line.strip_prefix("    netsplit "));
    commands.filter(|command| !command.starts_with("--on kubernetes")).map(str::to_owned).collect()
}

/// Asserts that the verdict names a height and two hashes, and that each node has logged its hash there.
fn assert_names_both_app_hashes(lab: &Lab, printed: &str) {
    let verdict = printed.lines().find_map(|line| line.strip_prefix("different states: after height "));
    let words: Vec<_> = verdict.expect(printed).split([' ', ',']).collect();
    let height = format!(" height={} ", words[0]);
    let sides: Vec<_> = words.windows(3).filter(|words| words[1] == "is").collect();
    assert!(sides.len() == 2 && sides[0][2] != sides[1][2], "{printed}");
    assert!(sides.iter().any(|side| side[0] == "v-3"), "{printed}");
    for side in sides {
        let log = lab.report(&format!("node-logs/{}.log", side[0]));
        let hash = format!("executed block app_hash={}", side[2]);
        assert!(log.lines().any(|line| line.contains(&hash) && line.contains(&height)), "{printed}");
    }
}

/// The guide runs all its examples unchanged. Its commands for a cluster have their own scenario.
#[test]
fn the_commands_of_the_cosmos_guide_end_as_it_says() {
    let lab = lab();
    let commands = local_commands("docs/guides/cosmos.md");
    for example in
        ["cosmos", "cosmos-stake", "cosmos-upgrade", "cosmos-faulty", "cosmos-pruning", "cosmos-state-sync"]
    {
        assert!(commands.iter().any(|command| command.starts_with(&format!("run {example}.yaml"))));
    }
    for command in commands {
        let ended = lab.run(&command.split_whitespace().collect::<Vec<_>>());
        println!("{}{}", ended.stderr, ended.stdout);
        if command.starts_with("run cosmos-faulty.yaml") {
            assert_eq!(ended.code, Some(exit::FAILED));
            assert_names_both_app_hashes(&lab, &ended.stdout);
        } else {
            assert_eq!(ended.code, Some(exit::PASSED), "{command}");
        }
    }
    lab.assert_nothing_left();
}

/// The image is made as for the cluster's scenario.
#[test]
fn the_cosmos_example_runs_from_its_image_and_survives_a_power_loss() {
    const IMAGE: &str = "registry.example/wasmd:v1";
    const POWER: &str = "
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: power}
spec:
  testnet: ours
  faults: [{at: 5s, for: 3s, powerOff: [v-0]}]
  settle: 10s
  expect: [{recover: {within: 1m}}, agreement, validity, durability]
";
    let lab = Lab::new().with_images();
    let names = ["wasmd".to_owned(), format!("libwasmvm.{}.so", env::consts::ARCH)];
    let paths = names.clone().map(|name| wasmd().with_file_name(name));
    let files: Vec<_> = paths.iter().map(PathBuf::as_path).zip(names).collect();
    lab.load_image(IMAGE, &files, "1025:1025");
    let example = read("examples/cosmos.yaml").edited("count: 4", &format!("count: 4, image: '{IMAGE}'"));
    let example = lab.write("cosmos.yaml", &example);
    for (file, losses) in [(example, 0), (lab.write("power.yaml", POWER), 1)] {
        assert_eq!(lab.passes(&file).power_losses.len(), losses);
        let report: Value = lab.report("report.json").parse().unwrap();
        assert_eq!(report["software"][0]["image"], IMAGE, "{file}");
        lab.assert_nothing_left();
    }
}

#[test]
fn a_wrong_address_prefix_names_the_parameter() {
    let lab = lab();
    let spec = read("examples/cosmos.yaml").edited("binary: wasmd", "binary: wasmd, addressPrefix: osmo");
    let ended = lab.run(&["run", &lab.write("wrong.yaml", &spec)]);
    assert_ne!(ended.code, Some(exit::PASSED));
    // The SDK checks its modules in a random order, and each has its own words for such an address.
    for part in
        ["look like osmo1", "remove `chain.parameters.addressPrefix`", "error validating genesis file"]
    {
        assert!(ended.stdout.contains(part), "{ended:#?}");
    }
}

/// A full node gets the key of `signer-0`. The two have different mempools, so each proposes its own block,
/// and the latency lets it vote for that block before it hears of the other.
#[test]
fn a_real_double_vote_fails_the_run() {
    let lab = lab();
    let spec = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: twins}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  nodes:
    # Two nodes that dial each other at once may stay unconnected, and this one has to hear both votes.
    - name: witness
      args: [--p2p.persistent_peers=]
      patches: [{file: config/config.toml, set: {mempool.broadcast: false}}]
    - {name: signer, patches: [{file: config/config.toml, set: {mempool.broadcast: false}}]}
    - name: twin
      role: full
      patches:
        - {file: config/config.toml, set: {mempool.broadcast: false}}
        - file: config/priv_validator_key.json
          set: {priv_key.value: '{{ nodes[1].keys.validator.pair | unhex | base64 }}'}
  links: {latency: 200ms}
  load: {transfersPerSecond: 20, accounts: 30}
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: watch}
spec: {testnet: twins, settle: 2m, expect: [agreement]}
";
    let (code, outcome) = lab.experiment(&lab.write("twins.yaml", spec));
    let words = outcome.words();
    assert_eq!(code, exit::FAILED, "{words}");
    assert!(words.contains("against signer-0") && words.contains("double vote at height "), "{words}");
}

#[test]
fn a_delegation_during_a_split_changes_no_verdict() {
    let lab = lab();
    let spec = r#"
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: power}
spec:
  chain: {name: cosmos, parameters: {binary: wasmd, denom: stake}}
  blockTime: 500ms
  consensus: {bft: {timeouts: {propose: 1s}}}
  nodes: [{name: v, count: 4}]
---
apiVersion: netsplit.dev/v1alpha1
kind: Experiment
metadata: {name: delegate}
spec:
  testnet: power
  faults: [{at: 1s, for: 15s, partition: [[v-0, v-1, v-2], [v-3]]}]
  expect:
    - script:
        at: 3s
        in: [v-0]
        run: >-
          sh -c 'wasmd tx staking delegate $(wasmd keys show v-0 --bech val -a --home . --keyring-backend test) 8000000000stake
          --gas 400000 --from v-0 --chain-id power --home . --keyring-backend test --yes | grep "^code: 0"'
    - query: {holds: "rpc('validators').validators[0].voting_power | number == 9000"}
    - progress: {within: 20s}
    - recover: {within: 60s}
"#;
    let (code, outcome) = lab.experiment(&lab.write("power.yaml", spec));
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
}

#[test]
fn a_node_with_a_minimum_price_gets_a_fee_and_each_kind_of_a_mix() {
    let lab = lab();
    let price = "patches: [{file: config/app.toml, set: {minimum-gas-prices: 0.5stake}}]";
    let spec = read("examples/cosmos-state-sync.yaml").edited("count: 2,", &format!("count: 2, {price},"));
    let (code, outcome) = lab.experiment(&lab.write("priced.yaml", &spec));
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    let (load, calls) = (&outcome.load, &outcome.background);
    let counts = &load["transactions"];
    assert!(counts["failed"] == 0 && counts["refused"] == 0, "{load}");
    assert!(counts["failedAsIntended"].as_u64() > Some(0), "{load}");
    assert_eq!(load["kinds"].as_object().unwrap().len(), 3, "{load}");
    for name in ["queries", "simulations", "emptying accounts"] {
        assert!(
            calls[name]["calls"].as_u64() > calls[name]["errors"].as_u64().map(|errors| 4 * errors),
            "{calls}"
        );
    }
}

#[test]
fn a_testnet_with_background_calls_can_be_checked() {
    let lab = lab();
    lab.ok(&["chain", "check", &lab.write("own.yaml", &read("examples/cosmos-state-sync.yaml"))]);
}

#[test]
fn state_sync_without_snapshots_is_refused() {
    let lab = lab();
    let spec = read("examples/cosmos-state-sync.yaml").edited("snapshotInterval: 10", "pruning: nothing");
    let ended = lab.run(&["run", &lab.write("none.yaml", &spec)]);
    assert!(
        ended.code == Some(exit::USAGE) && ended.stderr.contains("no other node takes snapshots"),
        "{ended:#?}"
    );
}

#[test]
fn another_program_runs_with_its_own_prefix_denomination_and_genesis() {
    let lab = lab();
    let mut init = lab.command(&wasmd().with_file_name("otherd"));
    init.args(["init", "own", "--home", "own", "--default-denom", "ucoin"]).env("HOME", lab.work());
    assert!(init.output().unwrap().status.success());
    let genesis = fs::read_to_string(lab.work().join("own/config/genesis.json")).unwrap();
    let mut genesis: Value = genesis.parse().unwrap();
    genesis["genesis_time"] = "2099-01-01T00:00:00Z".into();
    genesis["app_state"]["staking"]["params"]["max_entries"] = 9.into();
    genesis["app_state"]["staking"]["params"]["min_commission_rate"] = "0.250000000000000000".into();
    lab.write("genesis.json", &genesis.to_string());
    let testnet = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: other}
spec:
  chain:
    name: cosmos
    parameters:
      {binary: absent, denom: ucoin, chainId: other-7, fee: 2000, gentxFee: 77, genesis: {from: genesis.json}}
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
    let genesis = lab.ok(&["exec", "full-0", "--", "cat", "config/genesis.json"]).parse::<Value>().unwrap();
    assert_eq!(
        genesis["app_state"]["genutil"]["gen_txs"][0]["auth_info"]["fee"]["amount"][0]["amount"],
        "77"
    );
    let slashing = ask("full-0", &["query", "slashing", "params"]);
    assert_eq!(slashing["params"]["min_signed_per_window"], "0.000000000000000000", "downtime must not jail");
    for (node, power) in [("full-0", "0"), ("large-0", "5000"), ("small-0", "1000")] {
        assert_eq!(ask(node, &["status"])["validator_info"]["voting_power"], power, "{node}");
    }
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

/// Each file shows a bug of this release. The override avoids the bug, so the same check must then pass.
#[test]
fn the_checks_of_cosmos_fail_only_for_a_damaged_node() {
    let lab = lab();
    for (name, check, harmless) in [
        ("wasmd-stops-pruning.yaml", "pruning", "spec.nodes[late].chain.parameters.sync=blocks"),
        ("wasmd-loses-its-index.yaml", "transactions", "spec.faults[0].before.path=data/blockstore.db/*.log"),
    ] {
        let file = lab.write(name, &read(&format!("docs/reference/findings/{name}")));
        let (code, outcome) = lab.experiment(&file);
        let words = outcome.words();
        assert!(code == exit::FAILED && words.contains(check) && words.contains("false on"), "{words}");
        let (code, outcome) = lab.start(&["run", &file, "--set", harmless, "--json"]).verdict();
        assert_eq!(code, exit::PASSED, "{}", outcome.words());
    }
    lab.assert_nothing_left();
}

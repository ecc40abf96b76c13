//! Runs the bundled chains `ethereum-devnet` with geth, reth and Prysm, and `ethereum` with geth and Lodestar.

use std::time::Duration;

use netsplit_e2e::{Lab, document, exit, geth, lodestar, prysm, reth, until};
use serde_json::{Value, json};

use super::local_commands_in;
use crate::chains::read;

const RUN_LIMIT: Duration = Duration::from_mins(8);

fn lab() -> Lab {
    let mut lab = Lab::new();
    lab.set("NETSPLIT_GETH", &geth());
    lab.set("NETSPLIT_LODESTAR", &lodestar());
    lab
}

/// Returns the guide's commands for `ethereum-devnet`, and those for `ethereum`.
fn guide() -> [Vec<String>; 2] {
    let text = read("docs/guides/ethereum.md");
    <[&str; 2]>::from(text.split_once("## The older chain").unwrap()).map(local_commands_in)
}

fn lab_with_prysm() -> Option<Lab> {
    let prysm = prysm()?;
    let mut lab = Lab::new();
    lab.set("NETSPLIT_GETH", &geth());
    for (variable, path) in prysm {
        lab.set(variable, &path);
    }
    Some(lab)
}

#[test]
fn geth_and_reth_agree_after_a_split_and_a_restart_of_all_nodes() {
    let Some((variable, reth)) = reth() else { return };
    let Some(mut lab) = lab_with_prysm() else { return };
    lab.set(variable, &reth);
    let testnet = json!({
        "chain": { "name": "ethereum-devnet" },
        "blockTime": "2s",
        "nodes": [{ "name": "a" }, { "name": "b", "chain": { "parameters": { "execution": "reth" } } }],
        "load": { "transfersPerSecond": 5, "accounts": 40, "mix": { "transfers": 5, "calls": 2, "failures": 1 } },
    });
    let experiment = json!({
        "testnet": "mixed",
        "faults": [
            { "at": "0s", "for": "10s", "partition": [["a"], ["b"]] },
            { "at": "30s", "for": "4s", "restart": ["a", "b"] },
        ],
        "expect": [{ "recover": { "within": "4m" } }, { "agreement": {} }, { "validity": {} }, { "durability": {} }],
    });
    let both = document("Testnet", "mixed", &testnet) + &document("Experiment", "mixed", &experiment);
    let ended = lab.start(&["run", &lab.write("mixed.yaml", &both)]).wait(RUN_LIMIT);
    println!("{}{}", ended.stderr, ended.stdout);
    assert_eq!(ended.code, Some(exit::PASSED));
    assert!(ended.stdout.contains("Geth/v") && ended.stdout.contains("reth/v"));
    lab.assert_nothing_left();
}

/// The node follows the chain in both runs, and the other validator finalizes it alone.
#[test]
fn a_killed_validator_client_passes_and_one_that_no_longer_votes_fails() {
    let Some(lab) = lab_with_prysm() else { return };
    // If an epoch's last block is missing, only the votes of six of its eight slots are included in time. With an
    // eighth of the stake offline, those can be less than two thirds, which delays finality by an epoch.
    let testnet = json!({
        "chain": { "name": "ethereum-devnet" },
        "blockTime": "2s",
        "nodes": [{ "name": "small", "stake": 1 }, { "name": "large", "stake": 15 }],
    });
    let testnet = lab.write("votes.yaml", &document("Testnet", "votes", &testnet));
    assert_eq!(lab.start(&["up", "-f", &testnet, "--detach"]).wait(RUN_LIMIT).code, Some(exit::PASSED));
    let run = |name: &str, fault: Value, other: Value| {
        let expect = [json!({ "recover": { "within": "1m" } }), other];
        let experiment = json!({ "testnet": "votes", "faults": [fault], "expect": expect });
        let file = lab.write(&format!("{name}.yaml"), &document("Experiment", name, &experiment));
        let ended = lab.start(&["run", &file]).wait(RUN_LIMIT);
        println!("{}{}", ended.stderr, ended.stdout);
        assert!(ended.stdout.contains("check `voting`"));
        ended
    };
    let kill = json!({ "at": "0s", "for": "50s", "kill": ["small"], "process": "validator" });
    assert_eq!(run("killed", kill, json!({ "progress": { "within": "25s" } })).code, Some(exit::PASSED));

    let to = json!({ "args": ["--beacon-rest-api-provider=http://127.0.0.1:1"] });
    let upgrade = json!({ "at": "0s", "upgrade": ["small"], "process": "validator", "to": to });
    let mute = run("mute", upgrade, json!({ "check": { "name": "voting", "within": "40s" } }));
    assert!(mute.code == Some(exit::FAILED) && mute.stdout.contains("false on small-0"));
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

#[test]
fn the_commands_for_the_devnet_end_as_the_guide_says() {
    let Some(lab) = lab_with_prysm() else { return };
    let [commands, _] = guide();
    assert_eq!(commands.iter().filter(|command| command.starts_with("run ethereum-devnet")).count(), 5);
    for command in commands {
        let ended = lab.start(&command.split_whitespace().collect::<Vec<_>>()).wait(RUN_LIMIT);
        println!("{}{}", ended.stderr, ended.stdout);
        if command == "run ethereum-devnet-slashing.yaml" {
            assert_eq!(ended.code, Some(exit::FAILED));
            assert!(ended.stdout.contains("against careless-0 (validator "));
        } else {
            assert_eq!(ended.code, Some(exit::PASSED), "{command}");
        }
    }
    lab.assert_nothing_left();
}

/// The guide runs all three examples unchanged, on one testnet.
#[test]
fn the_commands_of_the_ethereum_guide_end_as_it_says() {
    let lab = lab();
    let [_, commands] = guide();
    assert_eq!(commands.iter().filter(|command| command.starts_with("run ethereum")).count(), 3);
    for command in commands {
        let ended = lab.start(&command.split_whitespace().collect::<Vec<_>>()).wait(RUN_LIMIT);
        println!("{}{}", ended.stderr, ended.stdout);
        if command == "run ethereum-slashing.yaml" {
            assert_eq!(ended.code, Some(exit::FAILED));
            assert!(ended.stdout.contains("against n-3 (validator 15): two blocks for slot 1"));
        } else {
            assert_eq!(ended.code, Some(exit::PASSED), "{command}");
        }
    }
    lab.assert_nothing_left();
}

/// The generator marks its state, which shows that the beacon node has not computed its own. The load has every
/// kind of transaction.
#[test]
fn a_node_starts_from_the_genesis_of_another_generator_and_reads_keystores() {
    let lab = lab();
    let generator = r#"
NODE_BACKEND=js MODULES/../runtime/node --input-type=module - "$@" <<'END'
import fs from "node:fs";
import {createIChainForkConfig} from "MODULES/@lodestar/config/lib/index.js";
import {initDevState} from "MODULES/@lodestar/beacon-node/lib/node/utils/state.js";
const [folder, time, count] = process.argv.slice(2);
const eth1BlockHash = Buffer.from(JSON.parse(fs.readFileSync(folder + "/lodestar.json")).genesisEth1Hash.slice(2), "hex");
const config = createIChainForkConfig({ALTAIR_FORK_EPOCH: 0, BELLATRIX_FORK_EPOCH: 0, CAPELLA_FORK_EPOCH: 0});
const {state} = initDevState(config, Number(count), {eth1BlockHash, genesisTime: Number(time)});
state.genesisValidatorsRoot = Buffer.alloc(32, 0x77);
fs.writeFileSync(folder + "/genesis.ssz", state.serialize());
END
"#;
    let modules = lodestar().with_file_name("node_modules");
    lab.write("generator.sh", &generator.replace("MODULES", modules.to_str().unwrap()));
    let testnet = "
apiVersion: netsplit.dev/v1alpha1
kind: Testnet
metadata: {name: own}
spec:
  chain: {name: ethereum, parameters: {generator: {from: generator.sh}, keysPerNode: 8, chainId: 77, keystores: true, waitForPeers: false}}
  blockTime: 1s
  nodes: [{name: n}]
  load: {transfersPerSecond: 10, accounts: 4, mix: {transfers: 1, calls: 3, accounts: 3, failures: 1}}
";
    lab.ok(&["up", "-f", &lab.write("own.yaml", testnet), "--detach"]);
    let genesis =
        lab.ok(&["exec", "n-0", "--", "curl", "-sS", "http://127.0.0.1:9596/eth/v1/beacon/genesis"]);
    assert!(genesis.contains(&"77".repeat(32)), "{genesis}");
    until("transfers are final", Duration::from_mins(1), || {
        lab.status("own").load.is_some_and(|load| load.committed > 20)
    });
    let load = &lab.ok(&["status", "--json"]).parse::<Value>().unwrap()["load"];
    assert!(load["failed"] == 0 && load["failedAsIntended"].as_u64() > Some(0), "{load}");
    lab.ok(&["exec", "n-0", "--", "test", "-f", "keystores/7.json.lock"]);
    lab.ok(&["down"]);
    lab.assert_nothing_left();
}

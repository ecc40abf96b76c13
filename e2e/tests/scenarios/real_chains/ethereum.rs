//! Runs the bundled chain `ethereum-devnet` with geth, reth and Prysm, and its genesis and load with geth alone.

use std::{path::PathBuf, time::Duration};

use netsplit_e2e::{Edit as _, Lab, document, exit, geth, prysm, released_prysm, reth};
use serde_json::{Value, json};

use super::local_commands;
use crate::chains::read;

const RUN_LIMIT: Duration = Duration::from_mins(8);

fn lab() -> Lab {
    let mut lab = Lab::new();
    lab.set("NETSPLIT_GETH", &geth());
    lab
}

fn lab_with(prysm: [(&'static str, PathBuf); 2]) -> Lab {
    let mut lab = lab();
    for (variable, path) in prysm {
        lab.set(variable, &path);
    }
    lab
}

/// Returns the chain with short epochs.
fn minimal() -> Value {
    json!({ "name": "ethereum-devnet", "parameters": { "preset": "minimal", "keysPerStake": 8 } })
}

#[test]
fn geth_and_reth_agree_after_a_split_and_a_restart_of_all_nodes() {
    let Some((variable, reth)) = reth() else { return };
    let Some(mut lab) = prysm().map(lab_with) else { return };
    lab.set(variable, &reth);
    let testnet = json!({
        "chain": minimal(),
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
    let Some(lab) = prysm().map(lab_with) else { return };
    // If an epoch's last block is missing, only the votes of six of its eight slots are included in time. With an
    // eighth of the stake offline, those can be less than two thirds, which delays finality by an epoch.
    let testnet = json!({
        "chain": minimal(),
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

/// The second validator client begins to sign with the run's last fault, so the evidence is final only after the recovery.
#[test]
fn a_double_vote_after_the_last_fault_fails_the_run() {
    let Some(lab) = prysm().map(lab_with) else { return };
    let twin = "validator --accept-terms-of-use --datadir data/twin --chain-config-file genesis/config.yaml --graffiti twin \
                --wallet-dir validator-keys/prysm --wallet-password-file validator-keys/password.txt \
                --disable-monitoring --disable-ephemeral-log-file --beacon-rpc-provider=127.0.0.1:1";
    let testnet = json!({
        "chain": minimal(),
        "blockTime": "2s",
        "nodes": [{ "name": "careful", "stake": 3 }, { "name": "careless", "sidecars": [{ "name": "twin", "command": twin }] }],
    });
    let to = json!({ "args": ["--beacon-rpc-provider=127.0.0.1:4000"] });
    let experiment = json!({
        "testnet": "twin",
        "faults": [{ "at": "0s", "upgrade": ["careless"], "process": "twin", "to": to }],
        "expect": [{ "recover": { "within": "2m" } }],
    });
    let both = document("Testnet", "twin", &testnet) + &document("Experiment", "twin", &experiment);
    let ended = lab.start(&["run", &lab.write("twin.yaml", &both)]).wait(RUN_LIMIT);
    println!("{}{}", ended.stderr, ended.stdout);
    assert!(ended.code == Some(exit::FAILED) && ended.stdout.contains("against careless-0 (validator "));
    lab.assert_nothing_left();
}

#[test]
fn the_commands_for_the_devnet_end_as_the_guide_says() {
    let Some(lab) = released_prysm().map(lab_with) else { return };
    let commands = local_commands("docs/guides/ethereum.md");
    assert_eq!(commands.iter().filter(|command| command.starts_with("run ethereum-devnet")).count(), 5);
    for command in commands {
        let ended = lab.start(&command.split_whitespace().collect::<Vec<_>>()).wait(4 * RUN_LIMIT);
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

/// geth stops at the fork if a system contract is missing, and transactions fail if the load's gas is too little.
#[test]
fn geth_runs_each_kind_of_a_mix_from_a_genesis_at_fulu_and_after_gloas() {
    let lab = lab();
    lab.write("engine.py", &read("e2e/chains/engine.py"));
    let amsterdam = "'blockAccessListHash' in rpc('eth_getBlockByNumber', 'latest', false)";
    let experiment = json!({
        "testnet": "geth",
        "faults": [
            { "at": "2s", "for": "4s", "partition": [["leader"], ["follower"]] },
            { "at": "12s", "for": "2s", "restart": ["follower"] },
        ],
        "settle": "10s",
        "expect": [
            { "recover": { "within": "1m" } },
            { "agreement": {} },
            { "validity": {} },
            { "durability": {} },
            { "query": { "holds": amsterdam } },
        ],
    });
    let chain = read("e2e/chains/geth.yaml")
        .edited("chain: {name: geth}", "chain: {name: geth, parameters: {gloasEpoch: 1}}");
    let (code, outcome) =
        lab.experiment(&lab.write("geth.yaml", &(chain + &document("Experiment", "fork", &experiment))));
    assert_eq!(code, exit::PASSED, "{}", outcome.words());
    let (load, counts) = (&outcome.load, &outcome.load["transactions"]);
    assert!(counts["failed"] == 0 && counts["failedAsIntended"].as_u64() > Some(0), "{load}");
    assert!(counts["final"].as_u64() > Some(50) && load["kinds"].as_object().unwrap().len() == 3, "{load}");
    lab.assert_nothing_left();
}

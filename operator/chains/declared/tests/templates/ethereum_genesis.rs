//! Tests the step `ethereumGenesis`, from the YAML to the nodes' files.

use std::{io, path::Path};

use async_trait::async_trait;
use netsplit_ceremony::{CeremonyJob, CommandRunner};
use netsplit_chain_api::{ArtifactFile, CeremonyCommand, Chain as _};
use netsplit_declared::Declared;
use netsplit_plan::plan_testnet;
use serde_json::Value;

use super::configuration::testnet;

const START: &str = "start: {within: 5s}";
/// The documented expression for the index of a node's first validator.
const FIRST_INDEX: &str =
    "8 * validators | selectattr('index', 'lt', node.index) | map(attribute='stake') | sum";

struct NoCommands;

#[async_trait]
impl CommandRunner for NoCommands {
    async fn run(&mut self, _: &CeremonyCommand, _: &Path) -> io::Result<()> {
        unreachable!()
    }
}

/// Renders the ceremony of a full node, two validators with the default stake, and one with the stake 2.
fn job(fields: &str, step: &str, genesis_time: u64) -> Result<CeremonyJob, String> {
    let chain = format!(
        "staked: true, quorum: 2/3, parameters: {{empty: {{type: string, default: ''}}}}, {fields}, \
         setup: {{commands: [{{ethereumGenesis: {step}}}, \
         {{in: validators, to: first, write: \"{{{{ {FIRST_INDEX} }}}}\"}}, \
         {{in: nodes, to: load.json, write: '{{{{ loadAccounts | tojson }}}}'}}]}}"
    );
    let plan = plan_testnet(&testnet(&chain, "", "stake: 2")?).with_genesis_time(genesis_time);
    let chain = Declared::new(&plan, None).unwrap();
    chain.validate().map_err(|error| error.to_string())?;
    Ok(chain.sample_ceremony().unwrap().unwrap())
}

fn with_transfers() -> String {
    format!("{START}, transfers: {{ethereum: {{chainId: 7}}}}")
}

fn find<'a>(files: &'a [ArtifactFile], path: &str) -> &'a ArtifactFile {
    files.iter().find(|file| file.path == Path::new(path)).unwrap()
}

#[tokio::test]
async fn all_nodes_get_one_genesis_that_funds_the_load_and_validators_get_keys_by_stake() {
    let step = "{chainId: 7, preset: '{{ parameters.empty }}', forks: {fulu: 2, gloas: never}, config: 'A: 1', \
                accounts: '{\"0x1111111111111111111111111111111111111111\": {\"balance\": 5} }'}";
    // A pod gets the job in this encoding.
    let job = CeremonyJob::decode(&job(&with_transfers(), step, 1_000).unwrap().encode().unwrap()).unwrap();
    let root = tempfile::tempdir().unwrap();
    job.run(root.path(), &mut NoCommands).await.unwrap();
    let nodes = job.result(root.path(), usize::MAX).unwrap();

    let keystores = |files: &Vec<ArtifactFile>| {
        files.iter().filter(|file| file.path.parent() == Some(Path::new("validator-keys/keystores"))).count()
    };
    assert_eq!(nodes.iter().map(keystores).collect::<Vec<_>>(), [0, 8, 8, 16]);
    assert_eq!(find(&nodes[3], "validator-keys/keystores/keystore-16.json").mode, 0o600);
    assert_eq!(find(&nodes[3], "first").bytes, "16");
    assert_eq!(find(&nodes[0], "genesis/genesis.ssz"), find(&nodes[3], "genesis/genesis.ssz"));
    assert!(find(&nodes[0], "genesis/config.yaml").bytes.starts_with(b"A: 1\n"));

    let json = |path| serde_json::from_slice::<Value>(&find(&nodes[0], path).bytes).unwrap();
    let (genesis, load) = (json("genesis/genesis.json"), json("load.json"));
    assert_eq!(genesis["config"]["osakaTime"], 1_000 + 2 * 8);
    assert_eq!(genesis["alloc"]["0x1111111111111111111111111111111111111111"]["balance"], "0x5");
    assert!(load[0].is_object());
    for account in load.as_array().unwrap() {
        let balance: u128 = account["balance"].as_str().unwrap().parse().unwrap();
        assert_eq!(
            genesis["alloc"][account["address"].as_str().unwrap()]["balance"],
            format!("{balance:#x}")
        );
    }
}

#[test]
fn the_fingerprint_changes_with_the_settings() {
    let fingerprint = |step, time| job(START, step, time).unwrap().fingerprint().unwrap();
    let first = fingerprint("{chainId: 7}", 1_000);
    // Clusters store this value, so it must be the same in every release.
    assert_eq!(first, "513ab9a9679eaf998fe6ed0ff2093ae141544e6ede9c115dd4fbb72abd89ce9a");
    assert_ne!(first, fingerprint("{chainId: 7}", 1_001));
    assert_ne!(first, fingerprint("{chainId: 7, preset: mainnet}", 1_000));
}

#[test]
fn a_step_that_cannot_work_is_refused_before_a_node_starts() {
    for (fields, step, error) in [
        ("about: a", "{chainId: 7}", "commands[0].ethereumGenesis: needs a genesis time"),
        (START, "{chainId: 7}, in: nodes", "writes into the folders of all nodes"),
        (START, "{chainId: 7}, run: a", "needs exactly one of"),
        (START, "{}", "chainId"),
        (START, "{chainId: '{{ parameters.empty }}'}", "ethereumGenesis.chainId: is empty"),
        (START, "{chainId: '{{ node.index }}'}", "`node`"),
        (START, "{chainId: 7, preset: gnosis}", "preset: gives `gnosis`: write `minimal` or `mainnet`"),
        (START, "{chainId: 7, keysPerStake: 1}", "keysPerStake: gives 4 validator keys"),
        (START, "{chainId: 7, gasLimit: 1e6}", "gasLimit: gives `1e6`"),
        (START, "{chainId: 7, forks: {fulu: soon}}", "forks.fulu: gives `soon`"),
        (START, "{chainId: 7, forks: {gloas: 0}}", "forks: has `gloas` at epoch 0"),
        (START, "{chainId: 7, blobSchedule: '[1]'}", "blobSchedule: cannot be read"),
        (&with_transfers(), "{chainId: 8}", "is 8, but `transfers.ethereum.chainId` is 7"),
    ] {
        let found = job(fields, step, 1_000).unwrap_err();
        assert!(found.contains(error), "{step}: {found}");
    }
}

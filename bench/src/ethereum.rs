//! Measures the start of Ethereum nodes, and what it costs netsplit to observe them.

use std::{
    env, fs,
    process::Command,
    thread,
    time::{Duration, SystemTime},
};

use anyhow::{Context as _, Result, anyhow};
use serde_json::Value;

use crate::{
    cometbft::stdout_of,
    harness::{Harness, NAME, Testnet, processor_seconds},
    report::{Goal, Row, progress},
    scale::process_tree,
};

/// Two whole epochs, because the blocks of an epoch are read all at once.
const OBSERVED: Duration = Duration::from_secs(32);
const SLOTS: &str = "bft: {blockTime: 2s}";
const POLL: Duration = Duration::from_millis(200);
const SHARE: &str = "% of a core";

pub fn rows(harness: &Harness) -> Vec<Row> {
    progress("geth without a beacon node");
    let up = Row::new("`up` of 4 geth nodes to the first block", "s", Goal::AtMost, 20.0);
    let own = Row::new("netsplit's own time while it observes them", SHARE, Goal::AtMost, 5.0);
    fill([up, own], with_driver(harness))
}

pub fn devnet_rows(harness: &Harness) -> Vec<Row> {
    progress("Ethereum with Prysm");
    let wait = Row::new("2 devnet validators: from the last one up to the genesis", "s", Goal::AtMost, 30.0);
    let own = Row::new("2 devnet validators: netsplit's own time", SHARE, Goal::AtMost, 5.0);
    fill([wait, own], with_prysm(harness))
}

fn fill(rows: [Row; 2], measured: Result<[f64; 2]>) -> Vec<Row> {
    match measured {
        Ok(values) => rows.into_iter().zip(values).map(|(row, value)| row.median_of(vec![value])).collect(),
        Err(error) => rows.map(|row| row.failed(&error)).into(),
    }
}

fn built_geth() -> Result<String> {
    let folder = stdout_of(&mut Command::new("scripts/geth.sh"))?;
    Ok(format!("{}/geth", folder.trim()))
}

fn with_driver(harness: &Harness) -> Result<[f64; 2]> {
    let harness = harness.with_env(vec![("NETSPLIT_GETH", built_geth()?)])?;
    // A Testnet finds the Chains of the other files in its folder.
    harness.write("geth.yaml", include_str!("../../e2e/chains/geth.yaml"))?;
    harness.write("engine.py", include_str!("../../e2e/chains/engine.py"))?;
    let nodes = "{name: leader}, {name: follower, role: full, count: 3}";
    let testnet = harness.launch(SLOTS, nodes, "chain: {name: geth}")?;
    Ok([testnet.up.as_secs_f64(), own_share(&testnet)?])
}

fn with_prysm(harness: &Harness) -> Result<[f64; 2]> {
    for variable in ["NETSPLIT_BEACON_CHAIN", "NETSPLIT_VALIDATOR"] {
        env::var_os(variable).with_context(|| format!("skipped without a minimal Prysm: set {variable}"))?;
    }
    let harness = harness.with_env(vec![("NETSPLIT_GETH", built_geth()?)])?;
    let (testnet, all_up) = thread::scope(|scope| {
        let chain = "chain: {name: ethereum-devnet, parameters: {preset: minimal, keysPerStake: 8}}";
        let up = scope.spawn(|| harness.launch(SLOTS, "{name: n, count: 2}", chain));
        while !up.is_finished() && !all_have_answered(&harness) {
            thread::sleep(POLL);
        }
        let all_up = SystemTime::UNIX_EPOCH.elapsed();
        (up.join(), all_up)
    });
    let testnet = testnet.map_err(|_| anyhow!("the thread that runs `up` has panicked"))??;
    Ok([genesis_time(&testnet)?.as_secs_f64() - all_up?.as_secs_f64(), own_share(&testnet)?])
}

/// Returns false, too, while the testnet does not exist yet.
fn all_have_answered(harness: &Harness) -> bool {
    let output = harness.run(&["status", "-t", NAME, "--json"]).ok();
    let status: Option<Value> = output.and_then(|output| serde_json::from_slice(&output.stdout).ok());
    let nodes = status.as_ref().and_then(|status| status["nodes"].as_array());
    // A node's `height` is that of its next block, and 0 until it has answered.
    nodes.is_some_and(|nodes| !nodes.is_empty() && nodes.iter().all(|node| node["height"].as_u64() > Some(0)))
}

/// Returns the time of block 0 since the Unix epoch.
fn genesis_time(testnet: &Testnet<'_>) -> Result<Duration> {
    let file = testnet.node_folder("n-0").join("genesis/genesis.json");
    let genesis: Value = serde_json::from_slice(&fs::read(&file).context("cannot read genesis.json")?)?;
    let digits = genesis["timestamp"].as_str().and_then(|text| text.strip_prefix("0x"));
    Ok(Duration::from_secs(u64::from_str_radix(digits.context("genesis.json has no timestamp")?, 16)?))
}

/// Returns the percentage of a core that netsplit's processes use.
fn own_share(testnet: &Testnet<'_>) -> Result<f64> {
    let supervisor = testnet.supervisor()?;
    // The launchers count, too, so processes are chosen by their program.
    let program = |pid: u32| fs::read_link(format!("/proc/{pid}/exe")).ok();
    let mut own = process_tree(supervisor, &[])?;
    own.retain(|pid| program(*pid) == program(supervisor));
    let used = || own.iter().copied().map(processor_seconds).sum::<Result<f64>>();
    let before = used()?;
    thread::sleep(OBSERVED);
    Ok(100.0 * (used()? - before) / OBSERVED.as_secs_f64())
}

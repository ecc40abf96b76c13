//! Measures netsplit's own share of the wall time of `netsplit run`.
//!
//! Only the time that the experiment asks for is subtracted. The figure is therefore an upper bound, which also
//! contains the time that the nodes take to start and to shut down.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde::Deserialize;

use crate::{
    chains::{BLOCK_MS, clock_chain},
    harness::{Harness, NAME},
    report::{Goal, Row, progress},
};

const BLOCKS: u64 = 100;
const PLANNED_SECONDS: u64 = 4;

/// The output of `netsplit run --json`.
#[derive(Deserialize)]
struct Outcome {
    nodes: Vec<Node>,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Node {
    final_height: u64,
}

pub fn rows(harness: &Harness, runs: usize) -> [Row; 2] {
    let built_in = || {
        let expect = "{agreement: {}}, {validity: {}}, {durability: {}}";
        own_seconds(harness, 20, "load: {transfersPerSecond: 20}", expect)
    };
    // These nodes make blocks slowly, so they start with all of them. Reading those counts as netsplit's time.
    let declared = || own_seconds(harness, BLOCK_MS, &clock_chain(BLOCKS, "")?, "{agreement: {}}");
    [row("built-in", runs, built_in), row("declared", runs, declared)]
}

fn row(chain: &str, runs: usize, measure: impl Fn() -> Result<f64>) -> Row {
    let name = format!("netsplit's share of a run, four {chain} nodes, {BLOCKS} blocks");
    progress(&name);
    let row = Row::new(&name, "s", Goal::AtMost, 2.0);
    match (0..runs).map(|_| measure()).collect::<Result<Vec<f64>>>() {
        Ok(samples) => row.median_of(samples),
        Err(error) => row.failed(&error),
    }
}

fn own_seconds(harness: &Harness, block_ms: u64, rest: &str, expect: &str) -> Result<f64> {
    let rest = format!(
        "{rest}\n---\napiVersion: netsplit.dev/v1alpha1\nkind: Experiment\nmetadata: {{name: calm}}\n\
         spec: {{testnet: {NAME}, baseline: {PLANNED_SECONDS}s, settle: 0s, expect: [{expect}]}}"
    );
    let file =
        harness.write_testnet(&format!("bft: {{blockTime: {block_ms}ms}}"), "{name: n, count: 4}", &rest)?;
    let began = Instant::now();
    let output = harness.run(&["run", &file, "--report", &format!("{file}.report"), "--json"])?;
    let lasted = began.elapsed();
    let outcome: Outcome = serde_json::from_slice(&output.stdout).context("cannot read the verdict")?;
    let blocks = outcome.nodes.iter().map(|node| node.final_height).min().unwrap_or(0);
    ensure!(blocks >= BLOCKS, "the chain made only {blocks} of {BLOCKS} blocks: measure on an idle machine");
    Ok(lasted.as_secs_f64() - PLANNED_SECONDS as f64)
}

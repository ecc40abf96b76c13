//! Compares netsplit's processor time under a mixed load with background calls to that under transfers alone.

use std::time::Instant;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::{seconds_with_children, wasmd, wasmd_chain};
use crate::harness::Harness;

/// The transactions per second, and also the background calls per second.
const RATE: u64 = 200;
const SECONDS: u64 = 15;

pub fn cost_ratio(harness: &Harness) -> Result<f64> {
    let plain = share_of_core(harness, &format!("load: {{transfersPerSecond: {RATE}}}"))?;
    let mixed = format!(
        "load: {{transfersPerSecond: {RATE}, mix: {{transfers: 5, failures: 1, accounts: 2, staking: 2}}}}\n  \
         background: [{{name: queries, every: 10ms}}, {{name: simulations, every: 10ms}}]"
    );
    Ok(share_of_core(harness, &mixed)? / plain)
}

/// Returns netsplit's share of a core while it watches one wasmd validator that gets this traffic.
fn share_of_core(harness: &Harness, traffic: &str) -> Result<f64> {
    let rest = format!("{}\n  {traffic}", wasmd_chain(&wasmd()?));
    let testnet = harness.launch("bft: {blockTime: 500ms}", "{name: v}", &rest)?;
    let fields = format!("baseline: 1s, settle: {SECONDS}s, expect: [progress: {{within: 10s}}]");
    let supervisor = testnet.supervisor()?;
    let (before, began) = (seconds_with_children(supervisor)?, Instant::now());
    let output = testnet.experiment_with(&fields, &["--json"])?;
    let share = (seconds_with_children(supervisor)? - before) / began.elapsed().as_secs_f64();

    let outcome: Value = serde_json::from_slice(&output.stdout).context("the outcome cannot be read")?;
    let number = |value: &Value| value.as_u64().unwrap_or(0);
    let transactions = &outcome["load"]["transactions"];
    let least = RATE * SECONDS * 8 / 10;
    let done = number(&transactions["final"]) + number(&transactions["failedAsIntended"]);
    ensure!(done >= least, "only {done} transactions were final");
    if let Some(calls) = outcome.get("background") {
        let made = number(&calls["queries"]["calls"]) + number(&calls["simulations"]["calls"]);
        ensure!(made >= least, "only {made} background calls were made");
    }
    Ok(share)
}

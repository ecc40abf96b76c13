//! Compares the current node with the node of an earlier commit. The two are measured alternately, because
//! figures from separate benchmark runs are not comparable.

use std::path::Path;

use anyhow::{Context as _, Result};

use crate::harness::Harness;
use crate::report::{Goal, Row, progress, quantile};

/// The goal for the current node's processor time, as a fraction of the earlier node's.
const GOAL: f64 = 0.7;

pub fn row(harness: &Harness, earlier: Option<&Path>, rounds: usize, seconds: u64) -> Row {
    let name = "processor time of a transfer (baseline: the earlier node)";
    let row = Row::new(name, "us", Goal::AtMost, 0.0);
    match run_alternately(harness, earlier, rounds, seconds) {
        Ok([today, before]) => {
            eprintln!("by round: {today:.0?} us today, {before:.0?} us before");
            let baseline = quantile(&before, 0.5);
            Row { baseline, to_reach: GOAL * baseline.unwrap_or_default(), ..row }.median_of(today)
        }
        Err(error) => row.failed(&error),
    }
}

fn run_alternately(
    harness: &Harness,
    earlier: Option<&Path>,
    rounds: usize,
    seconds: u64,
) -> Result<[Vec<f64>; 2]> {
    let earlier = earlier.context("give --old-node; scripts/old-node.sh builds one and prints its path")?;
    let program = format!("program: {}", serde_json::to_string(&std::path::absolute(earlier)?)?);
    let mut today = Vec::new();
    let mut before = Vec::new();
    for _ in 0..rounds {
        progress("transfers on today's node and on the earlier one");
        today.push(micros(harness, "", seconds)?);
        before.push(micros(harness, &program, seconds)?);
    }
    Ok([today, before])
}

/// Returns the processor time per transfer of all four validators together, in microseconds. `fields` are
/// additional fields for their group.
fn micros(harness: &Harness, fields: &str, seconds: u64) -> Result<f64> {
    let group = format!("{{name: validator, role: validator, count: 4, {fields}}}");
    // The earlier node supports only the first revision of the rules.
    let testnet = harness.launch("bft: {blockTime: 100ms}", &group, "rules: 1")?;
    Ok(testnet.saturate(seconds)?.micros)
}

//! Measures how many experiments `netsplit explore` judges in an hour.

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::harness::Harness;
use crate::report::{Goal, Row, progress};

/// The number of parallel runs. A run mostly waits for its faults to end, so two cores are enough for
/// several.
const JOBS: &str = "3";
const HOUR_MS: f64 = 3_600_000.0;

/// The output of `netsplit explore --json`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Search {
    lasted_ms: f64,
    runs: Runs,
}

#[derive(Deserialize)]
struct Runs {
    passed: f64,
}

pub fn row(harness: &Harness, minutes: u32) -> Row {
    let name = format!("`explore --jobs {JOBS}`, four validators: judged");
    progress(&format!("a search of {minutes} min"));
    Row::once(&name, "runs/h", Goal::AtLeast, 600.0, runs_an_hour(harness, minutes).as_ref().copied())
}

fn runs_an_hour(harness: &Harness, minutes: u32) -> Result<f64> {
    let file = harness.write_testnet(
        "bft: {blockTime: 100ms}",
        "{name: validator, role: validator, count: 4}",
        "",
    )?;
    let report = format!("{file}.search");
    let time = format!("{minutes}m");
    let output =
        harness.run(&["explore", &file, "--for", &time, "--jobs", JOBS, "--report", &report, "--json"])?;
    let search: Search =
        serde_json::from_slice(&output.stdout).context("cannot read the result of the search")?;
    Ok(search.runs.passed * HOUR_MS / search.lasted_ms)
}

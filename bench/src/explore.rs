//! Measures how many experiments `netsplit explore` judges in an hour, and how many crash points it tries.

use anyhow::{Context as _, Result};
use serde::Deserialize;

use crate::harness::Harness;
use crate::report::{Goal, Row, progress};

/// The number of parallel runs. A run mostly waits for its faults to end, so two cores are enough for
/// several.
const JOBS: &str = "3";
/// etcd may hang after a crash in its first start. Repeating that finding would take half of the time.
const KNOWN: &str = include_str!("../../scripts/soak/hunts/etcd-known.yaml");
const HOUR_MS: f64 = 3_600_000.0;

/// The output of `netsplit explore --json`.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Search {
    lasted_ms: f64,
    runs: Runs,
    crash_points: CrashPoints,
}

#[derive(Deserialize)]
struct CrashPoints {
    counts: PointCounts,
}

#[derive(Deserialize)]
struct PointCounts {
    crashes: f64,
}

#[derive(Deserialize)]
struct Runs {
    passed: f64,
}

pub fn rows(harness: &Harness, minutes: u32) -> [Row; 2] {
    let name = format!("`explore --jobs {JOBS}`, four validators: judged");
    let runs = search(harness, minutes, "netsplit", 4, &["--jobs", JOBS, "--no-vary"]);
    let runs = runs.map(|search| search.runs.passed * HOUR_MS / search.lasted_ms);
    let points = harness.write("known.yaml", KNOWN).and_then(|known| {
        let options = ["--kinds", "kill-points,power-off-points", "--known", &known];
        search(harness, minutes, "{name: etcd}", 1, &options)
    });
    let points = points.map(|search| search.crash_points.counts.crashes * HOUR_MS / search.lasted_ms);
    [
        Row::once(&name, "runs/h", Goal::AtLeast, 600.0, runs.as_ref().copied()),
        Row::once(
            "`explore`, one member of etcd: crash points",
            "points/h",
            Goal::AtLeast,
            600.0,
            points.as_ref().copied(),
        ),
    ]
}

fn search(harness: &Harness, minutes: u32, chain: &str, nodes: u32, options: &[&str]) -> Result<Search> {
    progress(&format!("a search of {minutes} min"));
    let group = format!("{{name: validator, role: validator, count: {nodes}}}");
    let file = harness.write_testnet("bft: {blockTime: 100ms}", &group, &format!("chain: {chain}"))?;
    let (report, time) = (format!("{file}.search-{nodes}"), format!("{minutes}m"));
    let arguments = [&["explore", &file, "--for", &time, "--report", &report, "--json"], options].concat();
    // A search that has found a bug has still been measured.
    let output = harness.output(&arguments)?;
    let error =
        || format!("cannot read the result of the search: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).with_context(error)
}

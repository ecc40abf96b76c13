//! Measures what netsplit itself costs on a Cosmos SDK chain: the signed load, its mix, and the start of a testnet.

mod mixed;
pub mod node;
mod start;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Instant,
};

use anyhow::{Context as _, Result, ensure};

use crate::{
    cometbft::stdout_of,
    harness::{Harness, processor_seconds},
    report::{Goal, Row, progress},
};

const RATE: u32 = 2_000;
const SECONDS: u64 = 10;

pub fn rows(harness: &Harness) -> Vec<Row> {
    progress("Cosmos SDK");
    let load = Row::new("signing and sending 2,000 transfers/s", "% of a core", Goal::AtMost, 50.0);
    let up = Row::new("time that `up` adds to the ceremony and start of 4 wasmd", "s", Goal::AtMost, 1.0);
    let mixed = Row::new(
        "a mix and 200 background calls/s, against 200 transfers/s",
        "times the processor time",
        Goal::AtMost,
        2.5,
    );
    let of_three = |row: Row, measure: fn(&Harness) -> Result<f64>| match (0..3)
        .map(|_| measure(harness))
        .collect::<Result<Vec<f64>>>()
    {
        Ok(samples) => row.median_of(samples),
        Err(error) => row.failed(&error),
    };
    vec![of_three(load, load_percent), of_three(mixed, mixed::cost_ratio), of_three(up, start::added_seconds)]
}

fn wasmd() -> Result<PathBuf> {
    let programs = stdout_of(&mut Command::new("scripts/wasmd.sh"))?;
    Ok(Path::new(programs.trim()).join("wasmd").canonicalize()?)
}

/// Returns the line of a Testnet that runs this program.
fn wasmd_chain(wasmd: &Path) -> String {
    format!("chain: {{name: cosmos, parameters: {{binary: '{}', denom: stake}}}}", wasmd.display())
}

/// Returns the share of a core that the load needs, including the work to find each transfer in a block.
fn load_percent(harness: &Harness) -> Result<f64> {
    let rest = format!("chain: {{name: accepting}}\n---\n{}", node::chain()?);
    let testnet = harness.launch(&format!("bft: {{blockTime: {}ms}}", node::BLOCK_MS), "{name: n}", &rest)?;
    let supervisor = testnet.supervisor()?;
    let before = seconds_with_children(supervisor)?;
    let began = Instant::now();
    let committed = testnet.load(RATE, SECONDS)?.committed as f64;
    let used = seconds_with_children(supervisor)? - before;
    let seconds_of_load = committed / f64::from(RATE);
    ensure!(
        seconds_of_load >= 0.95 * SECONDS as f64,
        "only {committed} transfers were final after {:.1?}",
        began.elapsed()
    );
    Ok(100.0 * used / seconds_of_load)
}

/// Returns the processor time of the supervisor and its children, which include the workers that evaluate
/// expressions, but not the nodes.
fn seconds_with_children(supervisor: u32) -> Result<f64> {
    let is_child = |pid: &u32| {
        let status = fs::read_to_string(format!("/proc/{pid}/status"));
        status.is_ok_and(|status| status.contains(&format!("\nPPid:\t{supervisor}\n")))
    };
    pids()?.filter(is_child).chain([supervisor]).map(processor_seconds).sum()
}

fn pids() -> Result<impl Iterator<Item = u32>> {
    let entries = fs::read_dir("/proc").context("cannot list the processes")?;
    Ok(entries.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok()))
}

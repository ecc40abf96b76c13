//! Measures large testnets whose nodes discover each other from one seed node. They have four validators and
//! make two blocks a second. Each figure comes from one run.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::harness::{Harness, Testnet};
use crate::report::{Goal, Row, progress};

const VALIDATORS: usize = 4;
/// The time allowed for the last handshakes to finish, and also the duration of the measurement that follows.
const IDLE: Duration = Duration::from_secs(10);

pub fn rows(harness: &Harness) -> Vec<Row> {
    let mut rows = vec![start(harness, 100, 5.0)];
    let cpu = Row::new("idle node of 100: processor, mean", "% of a core", Goal::AtMost, 0.3);
    let memory = Row::new("idle node of 100: memory (PSS), mean", "MiB", Goal::AtMost, 12.0);
    rows.extend(match idle(harness, 100) {
        Ok((percent, mib)) => [cpu.median_of(vec![percent]), memory.median_of(vec![mib])],
        Err(error) => [cpu.failed(&error), memory.failed(&error)],
    });
    rows.push(start(harness, 200, 30.0));
    rows
}

fn up(harness: &Harness, nodes: usize) -> Result<Testnet<'_>> {
    progress(&format!("{nodes} nodes from one seed"));
    harness.up_with(VALIDATORS, nodes - VALIDATORS, "500ms", "discovery: {outbound: 4}")
}

/// Measures the time from starting the testnet until every node has a final block. `limit` is the goal in
/// seconds.
fn start(harness: &Harness, nodes: usize, limit: f64) -> Row {
    let row =
        Row::new(&format!("{nodes} nodes from one seed to a final block on all"), "s", Goal::AtMost, limit);
    match up(harness, nodes) {
        Ok(testnet) => row.median_of(vec![testnet.up.as_secs_f64()]),
        Err(error) => row.failed(&error),
    }
}

/// Returns the mean usage of an idle node: its percentage of a core, and its memory in MiB.
fn idle(harness: &Harness, nodes: usize) -> Result<(f64, f64)> {
    let testnet = up(harness, nodes)?;
    sleep(IDLE);
    let (before, began) = (testnet.processor_seconds()?, Instant::now());
    sleep(IDLE);
    let cores = (testnet.processor_seconds()? - before) / began.elapsed().as_secs_f64();
    Ok((100.0 * cores / nodes as f64, testnet.memory_mib()?.iter().sum::<f64>() / nodes as f64))
}

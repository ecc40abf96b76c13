//! Measures the start of four Ethereum nodes, and what it costs netsplit to observe them.

use std::{fs, process::Command, thread, time::Duration};

use anyhow::Result;

use crate::{
    cometbft::stdout_of,
    harness::{Harness, processor_seconds},
    report::{Goal, Row, progress},
    scale::process_tree,
};

/// Two whole epochs, because the blocks of an epoch are read all at once.
const OBSERVED: Duration = Duration::from_secs(32);

pub fn rows(harness: &Harness) -> Vec<Row> {
    progress("Ethereum");
    let up = Row::new("`up` of 4 Ethereum nodes to first finality", "s", Goal::AtMost, 100.0);
    let own = Row::new("netsplit's own time while it observes them", "% of a core", Goal::AtMost, 5.0);
    match measure(harness) {
        Ok((took, percent)) => vec![up.median_of(vec![took.as_secs_f64()]), own.median_of(vec![percent])],
        Err(error) => vec![up.failed(&error), own.failed(&error)],
    }
}

fn measure(harness: &Harness) -> Result<(Duration, f64)> {
    let mut programs = Vec::new();
    for (variable, name) in [("NETSPLIT_GETH", "geth"), ("NETSPLIT_LODESTAR", "lodestar")] {
        let folder = stdout_of(&mut Command::new(format!("scripts/{name}.sh")))?;
        programs.push((variable, format!("{}/{name}", folder.trim())));
    }
    let harness = harness.with_env(programs)?;
    // The default leaves a reserve for a busy host.
    let chain = "chain: {name: ethereum, parameters: {startWithin: 34s}}";
    let testnet = harness.launch("bft: {blockTime: 2s}", "{name: n, count: 4}", chain)?;
    let supervisor = testnet.supervisor()?;
    // The launchers count, too, so processes are chosen by their program.
    let program = |pid: u32| fs::read_link(format!("/proc/{pid}/exe")).ok();
    let mut own = process_tree(supervisor, &[])?;
    own.retain(|pid| program(*pid) == program(supervisor));
    let used = || own.iter().copied().map(processor_seconds).sum::<Result<f64>>();
    let before = used()?;
    thread::sleep(OBSERVED);
    Ok((testnet.up, 100.0 * (used()? - before) / OBSERVED.as_secs_f64()))
}

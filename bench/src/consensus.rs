//! Measures proof-of-work mining and validator elections. Each figure comes from one run.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::harness::{Harness, Testnet, read, wait_until};
use crate::report::{Goal, Row, progress};

const BLOCKS: &str = "netsplit_chain_blocks_total";

pub fn rows(harness: &Harness) -> Vec<Row> {
    // Two blocks compete if the second is found before the first has arrived.
    let theory = 100.0 * (1.0 - (-0.020_f64 / 2.0).exp());
    let (mined, reorganised, lost) = (mine(harness), reorganise(harness), elect(harness));
    let mut stale = Row::once(
        "20 miners: stale blocks (baseline: theory)",
        "%",
        Goal::AtMost,
        theory + 1.0,
        mined.as_ref().map(|mined| mined.0),
    );
    stale.baseline = Some(theory);
    let mut cost = Row::once(
        "their processor time a block (baseline: 20 validators)",
        "s",
        Goal::AtMost,
        1.0,
        mined.as_ref().map(|mined| mined.1),
    );
    cost.baseline = mined.as_ref().ok().map(|mined| mined.2);
    let depth = reorganised.as_ref().map_or(0.0, |done| done.1);
    vec![
        stale,
        cost,
        Row::once(
            &format!("a reorganisation of {depth} blocks, some 1,000 transfers each"),
            "s",
            Goal::AtMost,
            1.0,
            reorganised.as_ref().map(|done| done.0),
        ),
        Row::once(
            "four changes of the validators at 1,000 transfers/s",
            "rounds lost",
            Goal::AtMost,
            0.0,
            lost.as_ref().copied(),
        ),
    ]
}

/// Returns the percentage of stale blocks, the processor seconds per block of the miners, and the processor
/// seconds per block of as many validators.
fn mine(harness: &Harness) -> Result<(f64, f64, f64)> {
    const LINKS: &str = "topology: mesh\n  links: {latency: 20ms}";
    progress("20 validators, then 20 miners for five minutes");
    let voted = cost(&harness.up_with(20, 0, "2s", LINKS)?, 20)?;
    let testnet = harness.launch(
        "pow: {blockTime: 2s, finalDepth: 6}",
        "{name: miner, role: miner, count: 20}",
        LINKS,
    )?;
    let mined = cost(&testnet, 300)?;
    let [stale, blocks] = read(&testnet.metrics_addresses()?, ["netsplit_pow_stale_blocks_total", BLOCKS])?;
    Ok((100.0 * stale / (stale + blocks), mined, voted))
}

fn cost(testnet: &Testnet<'_>, seconds: u64) -> Result<f64> {
    let first = &testnet.metrics_addresses()?[..1];
    let ([blocks], used) = (read(first, [BLOCKS])?, testnet.processor_seconds()?);
    sleep(Duration::from_secs(seconds));
    Ok((testnet.processor_seconds()? - used) / (read(first, [BLOCKS])?[0] - blocks))
}

/// Returns the seconds from the reconnection until the losing miner has fetched and verified the other
/// branch, and the number of blocks that it had to undo.
fn reorganise(harness: &Harness) -> Result<(f64, f64)> {
    progress("two miners apart for 10 s");
    let testnet = harness.launch(
        "pow: {blockTime: 500ms, finalDepth: 30}",
        "{name: miner, role: miner, count: 2}",
        "load: {transfersPerSecond: 2400}",
    )?;
    let nodes = testnet.metrics_addresses()?;
    let undone = || read(&nodes, ["netsplit_pow_reorganisation_blocks_sum"]).map(|[blocks]| blocks);
    testnet.run(&["split", "miner-0", "miner-1"])?;
    sleep(Duration::from_secs(10));
    let before = undone()?;
    testnet.run(&["heal"])?;
    let mut last_disconnected = Instant::now();
    wait_until("a reorganisation", || {
        let now = Instant::now();
        if read(&nodes, ["netsplit_peer_sessions"])?[0] < 1.0 {
            last_disconnected = now;
        }
        Ok(undone()? > before)
    })?;
    Ok((last_disconnected.elapsed().as_secs_f64(), undone()? - before))
}

fn elect(harness: &Harness) -> Result<f64> {
    progress("a candidate that wins and loses its seat twice");
    let nodes = "{name: validator, role: validator, count: 4}, {name: spare, role: validator, stake: 1000}";
    let testnet = harness.launch(
        "dpos: {validators: 4, epoch: 2s, blockTime: 100ms}",
        nodes,
        "load: {transfersPerSecond: 1000}",
    )?;
    let first = &testnet.metrics_addresses()?[..1];
    let lost =
        || read(first, ["netsplit_consensus_rounds_total", BLOCKS]).map(|[rounds, blocks]| rounds - blocks);
    let before = lost()?;
    for change in ["bond", "unbond"].repeat(2) {
        testnet.run(&["stake", change, "spare-0", "1200000"])?;
        sleep(Duration::from_secs(4));
    }
    Ok(lost()? - before)
}

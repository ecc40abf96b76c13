//! Measures how quickly new blocks propagate, and how quickly a node syncs those that it missed. Each figure
//! comes from one run.

use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::Result;

use crate::harness::{Harness, Testnet, read, wait_until};
use crate::report::{Goal, Row, progress};

const NODES: usize = 50;
const DEGREE: usize = 8;
const HEIGHT: &str = "netsplit_chain_height";

pub fn rows(harness: &Harness) -> Vec<Row> {
    let row = Row::once;
    let (spread, blocks, snapshot, headers) =
        (spread(harness), sync(harness, ""), sync(harness, "snapshotLag: 20"), headers(harness));
    vec![
        row(
            "50 nodes, 20 ms links: have a block after 120 ms",
            "%",
            Goal::AtLeast,
            95.0,
            spread.as_ref().map(|spread| spread.0),
        ),
        row(
            "bytes of a block and its votes",
            "% of flooding",
            Goal::AtMost,
            20.0,
            spread.as_ref().map(|spread| spread.1),
        ),
        row("sync of blocks with 1,000 transfers", "blocks/s", Goal::AtLeast, 20.0, blocks.as_ref().copied()),
        row(
            "the same with a snapshot",
            "blocks/s",
            Goal::AtLeast,
            3.0 * blocks.as_ref().unwrap_or(&20.0),
            snapshot.as_ref().copied(),
        ),
        row("light node: headers verified", "/s", Goal::AtLeast, 2000.0, headers.as_ref().copied()),
    ]
}

/// Returns the percentage of blocks that arrive within 120 ms, and the consensus traffic as a percentage of
/// what flooding would send. The figure for flooding is computed: each node sends the whole block, and no
/// votes, to all its neighbours but one.
fn spread(harness: &Harness) -> Result<(f64, f64)> {
    progress("blocks of 50 transfers to 50 nodes");
    let spec = format!("topology: {{regular: {{degree: {DEGREE}}}}}\n  links: {{latency: 20ms}}");
    let testnet = harness.up_with(4, NODES - 4, "2s", &spec)?;
    let series = [
        "netsplit_chain_block_propagation_seconds_bucket{le=\"0.12\"}",
        "netsplit_chain_block_propagation_seconds_count",
        "netsplit_peer_sent_bytes_total{class=\"consensus\"}",
        "netsplit_chain_block_bytes_sum",
    ];
    // The nodes need this time to choose their sources.
    sleep(Duration::from_secs(25));
    let nodes = testnet.metrics_addresses()?;
    let before = read(&nodes, series)?;
    testnet.load(25, 30)?;
    let after = read(&nodes, series)?;
    let [in_time, arrived, sent, block_bytes] = std::array::from_fn(|n| after[n] - before[n]);
    Ok((100.0 * in_time / arrived, 100.0 * sent / (block_bytes * (DEGREE - 1) as f64)))
}

fn sync(harness: &Harness, spec: &str) -> Result<f64> {
    progress("a node that has missed 200,000 transfers");
    let testnet = harness.up_with(1, 1, "200ms", spec)?;
    testnet.run(&["kill", "full"])?;
    let transfers = testnet.load(5000, 40)?.committed;
    Ok(transfers as f64 / 1000.0 / catch_up(&testnet)?.1)
}

fn headers(harness: &Harness) -> Result<f64> {
    progress("a light node that has missed a minute");
    let testnet = harness.up_with_role(4, (1, "light"), "10ms", "")?;
    testnet.run(&["kill", "full"])?;
    let [left_at] = read(&testnet.metrics_addresses()?[..1], [HEIGHT])?;
    sleep(Duration::from_mins(1));
    let (height, seconds) = catch_up(&testnet)?;
    Ok((height - left_at) / seconds)
}

/// Restarts the last node. Returns the height of the first node, and the seconds until the last node reaches
/// that height.
fn catch_up(testnet: &Testnet<'_>) -> Result<(f64, f64)> {
    let nodes = testnet.metrics_addresses()?;
    let ([height], began) = (read(&nodes[..1], [HEIGHT])?, Instant::now());
    testnet.run(&["heal"])?;
    wait_until("the node to catch up", || {
        Ok(read(&nodes[nodes.len() - 1..], [HEIGHT]).is_ok_and(|[reached]| reached >= height))
    })?;
    Ok((height, began.elapsed().as_secs_f64()))
}

//! Measures file sharing. Each figure comes from one run.

use std::io::Read as _;
use std::thread::sleep;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow};

use crate::harness::{Harness, Testnet, read};
use crate::report::{Goal, Row, progress};

pub fn rows(harness: &Harness) -> [Row; 4] {
    let (distribution, large) = (distribution(harness), large(harness));
    let part = |pick: fn(&Large) -> f64| large.as_ref().map(pick);
    let before = part(|large| large.block_ms[0]).ok();
    [
        Row::once(
            "100 MB from one node to 20, links of 100 Mbit/s",
            "s",
            Goal::AtMost,
            1.5 * 8.0,
            distribution.as_ref().copied(),
        ),
        Row::once(
            "a validator serves 1 GB to three: memory above idle",
            "MiB",
            Goal::AtMost,
            64.0,
            part(|large| large.more_mib),
        ),
        Row {
            baseline: before,
            ..Row::once(
                "meanwhile: time between blocks (baseline: before)",
                "ms",
                Goal::AtMost,
                1.1 * before.unwrap_or(0.0),
                part(|large| large.block_ms[1]),
            )
        },
        Row::once("meanwhile: rounds", "lost", Goal::AtMost, 0.0, part(|large| large.rounds_lost)),
    ]
}

fn add(testnet: &Testnet<'_>, bytes: u64) -> Result<String> {
    let mut file = tempfile::NamedTempFile::new()?;
    std::io::copy(&mut std::fs::File::open("/dev/urandom")?.take(bytes), &mut file)?;
    Ok(String::from_utf8(testnet.run(&["files", "add", &file.path().to_string_lossy()])?.stdout)?
        .trim()
        .to_owned())
}

fn distribution(harness: &Harness) -> Result<f64> {
    progress("100 MB to 20 nodes");
    let testnet = harness.up_with(4, 17, "1s", "links: {rate: 100mbit}")?;
    let (id, began) = (add(&testnet, 100_000_000)?, Instant::now());
    testnet.run(&["files", "get", &id])?;
    Ok(began.elapsed().as_secs_f64())
}

struct Large {
    more_mib: f64,
    block_ms: [f64; 2],
    rounds_lost: f64,
}

fn large(harness: &Harness) -> Result<Large> {
    progress("1 GB between four validators, links of 100 Mbit/s");
    let testnet = harness.up_with(4, 0, "500ms", "links: {rate: 100mbit}")?;
    let (idle, nodes) = (testnet.memory_mib()?[0], testnet.metrics_addresses()?);
    let read_counters = || {
        read(
            &nodes[..1],
            [
                "netsplit_chain_block_interval_seconds_sum",
                "netsplit_chain_blocks_total",
                "netsplit_consensus_rounds_total",
            ],
        )
    };
    let (id, first) = (add(&testnet, 1_000_000_000)?, read_counters()?);
    sleep(Duration::from_secs(10));
    let (second, mut most) = (read_counters()?, idle);
    std::thread::scope(|scope| {
        let download = scope.spawn(|| testnet.run(&["files", "get", &id]));
        while !download.is_finished() {
            most = most.max(testnet.memory_mib()?[0]);
            sleep(Duration::from_secs(1));
        }
        download.join().map_err(|_| anyhow!("the download's thread panicked"))?
    })?;
    let third = read_counters()?;
    Ok(Large {
        more_mib: most - idle,
        block_ms: [(first, second), (second, third)]
            .map(|(from, to)| 1e3 * (to[0] - from[0]) / (to[1] - from[1])),
        rounds_lost: (third[2] - third[1]) - (second[2] - second[1]),
    })
}

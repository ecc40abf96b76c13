//! Takes the measurements, in the order of the table's rows.

use std::time::Duration;

use anyhow::Result;
use clap::ValueEnum;

use crate::cometbft::baseline::{self, Baseline, Source};
use crate::cut;
use crate::harness::{Harness, SATURATING};
use crate::kubernetes;
use crate::links;
use crate::peers;
use crate::propagation;
use crate::report::{Goal, Row, progress};

const STEADY: u32 = 2_000;
const NAMESPACES: usize = 100;
const SPLIT: Duration = Duration::from_secs(10);

/// A group of rows that are measured together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Part {
    Up,
    Throughput,
    Comparison,
    Latency,
    Cut,
    Heal,
    Peers,
    Scale,
    #[value(name = "news")]
    Propagation,
    Consensus,
    Ledger,
    Files,
    Chains,
    Etcd,
    Cosmos,
    Ethereum,
    Devnet,
    Interposer,
    Images,
    Logs,
    Explore,
    Overhead,
    Links,
    Kubernetes,
}

/// The number and length of the measurements.
#[derive(Clone, Copy, Debug)]
pub struct Plan {
    ups: usize,
    loads: usize,
    load_seconds: u64,
    heals: usize,
    splits: u32,
    search_minutes: u32,
    links: links::Plan,
    kubernetes: kubernetes::Plan,
}

impl Plan {
    pub fn full() -> Self {
        Self {
            ups: 5,
            loads: 5,
            load_seconds: 15,
            heals: 20,
            splits: 5,
            search_minutes: 3,
            links: links::Plan::FULL,
            kubernetes: kubernetes::Plan::FULL,
        }
    }

    pub fn quick() -> Self {
        Self {
            ups: 3,
            loads: 3,
            load_seconds: 8,
            heals: 3,
            splits: 1,
            search_minutes: 1,
            links: links::Plan::QUICK,
            kubernetes: kubernetes::Plan::QUICK,
        }
    }
}

/// Measures the parts named in `only`, or all parts if it is empty.
pub async fn all(
    harness: &Harness,
    plan: &Plan,
    only: &[Part],
    baseline_source: Option<Source<'_>>,
) -> Vec<Row> {
    let wanted = |part| only.is_empty() || only.contains(&part);
    let mut rows = Vec::new();
    if wanted(Part::Up) {
        rows.push(up(harness, plan, 4, 1.5));
        rows.push(up(harness, plan, 20, 1.0));
    }
    if wanted(Part::Throughput) {
        rows.extend(throughput(harness, plan));
    }
    if wanted(Part::Comparison) && baseline_source.is_some() {
        rows.extend(
            crate::comparison::rows(harness, plan.loads, Duration::from_secs(plan.load_seconds)).await,
        );
    }
    if wanted(Part::Latency) {
        let baseline = baseline_source.and_then(|source| measure_baseline(harness, source, plan, STEADY));
        rows.extend(latency_and_memory(harness, plan, baseline));
    }
    if wanted(Part::Cut) {
        rows.extend(cuts().await);
    }
    if wanted(Part::Heal) {
        rows.push(heal(harness, plan).await);
    }
    if wanted(Part::Peers) {
        rows.extend(peers::rows(harness));
    }
    if wanted(Part::Scale) {
        rows.extend(crate::scale::rows(harness, plan.splits));
    }
    if wanted(Part::Propagation) {
        rows.extend(propagation::rows(harness));
    }
    if wanted(Part::Consensus) {
        rows.extend(crate::consensus::rows(harness));
    }
    if wanted(Part::Ledger) {
        rows.extend(crate::ledger::rows(harness));
    }
    if wanted(Part::Files) {
        rows.extend(crate::files::rows(harness));
    }
    if wanted(Part::Logs) {
        rows.extend(crate::chains::log_rows(harness));
    }
    if wanted(Part::Chains) {
        rows.extend(crate::chains::rows(harness));
    }
    if wanted(Part::Etcd) {
        rows.extend(crate::etcd::rows(harness, plan.loads, plan.load_seconds));
    }
    if wanted(Part::Cosmos) {
        rows.extend(crate::cosmos::rows(harness));
    }
    if wanted(Part::Ethereum) {
        rows.extend(crate::ethereum::rows(harness));
    }
    if wanted(Part::Devnet) {
        rows.extend(crate::ethereum::devnet_rows(harness));
    }
    if wanted(Part::Interposer) {
        rows.extend(crate::interposer::rows(harness, plan.loads, plan.load_seconds));
    }
    if wanted(Part::Images) {
        rows.extend(crate::images::rows(harness, plan.ups));
    }
    if wanted(Part::Explore) {
        rows.extend(crate::explore::rows(harness, plan.search_minutes));
    }
    if wanted(Part::Overhead) {
        rows.extend(crate::overhead::rows(harness, plan.ups));
    }
    if wanted(Part::Links) {
        rows.extend(links::rows(&plan.links).await);
    }
    if wanted(Part::Kubernetes) {
        rows.extend(kubernetes::rows(&plan.kubernetes).await);
    }
    rows
}

fn measure_baseline(harness: &Harness, source: Source<'_>, plan: &Plan, rate: u32) -> Option<Baseline> {
    progress(&format!("CometBFT, {rate} transactions/s offered"));
    match baseline::measure(harness, source, plan.load_seconds, rate) {
        Ok(baseline) => Some(baseline),
        Err(error) => {
            eprintln!("NO BASELINE: {error:#}. It needs Go; --no-baseline leaves it out.");
            None
        }
    }
}

fn up(harness: &Harness, plan: &Plan, nodes: usize, seconds: f64) -> Row {
    let name = format!("`up` to first block final, warm, {nodes} validators");
    progress(&name);
    let row = Row::new(&name, "s", Goal::AtMost, seconds);
    let measure = || -> Result<Vec<f64>> {
        // The first run warms the caches.
        drop(harness.up(nodes, 0)?);
        (0..plan.ups).map(|_| Ok(harness.up(nodes, 0)?.up.as_secs_f64())).collect()
    };
    match measure() {
        Ok(samples) => row.median_of(samples),
        Err(error) => row.failed(&error),
    }
}

fn throughput(harness: &Harness, plan: &Plan) -> [Row; 2] {
    let rate = Row::new(
        &format!("transfers final, 4 validators, 1,000 accounts, {SATURATING}/s offered"),
        "/s",
        Goal::AtLeast,
        12_000.0,
    );
    progress(&rate.measure);
    // Two cores provide 2,000,000 us per second, so each of 12,000 transfers may use 166 us, including the
    // load generator.
    let cost = Row::new("processor time of a transfer, 4 validators together", "us", Goal::AtMost, 130.0);
    let measure = || -> Result<(Vec<f64>, Vec<f64>)> {
        let testnet = harness.up(4, 0)?;
        testnet.load(STEADY, 2)?;
        let (mut rates, mut costs) = (Vec::new(), Vec::new());
        for _ in 0..plan.loads {
            let saturated = testnet.saturate(plan.load_seconds)?;
            rates.push(saturated.per_second);
            costs.push(saturated.micros);
        }
        Ok((rates, costs))
    };
    match measure() {
        Ok((rates, costs)) => [rate.median_of(rates), cost.median_of(costs)],
        Err(error) => [rate.failed(&error), cost.failed(&error)],
    }
}

fn latency_and_memory(harness: &Harness, plan: &Plan, baseline: Option<Baseline>) -> Vec<Row> {
    let name = |what: &str| format!("{what} at {STEADY} transfers/s");
    let mut p50 = Row::new(&name("time to finality, p50 (baseline: mean)"), "ms", Goal::AtMost, 80.0);
    let mut p99 = Row::new(&name("time to finality, p99 (baseline: worst)"), "ms", Goal::AtMost, 180.0);
    let mut idle = Row::new("memory (PSS) of the largest node, idle", "MiB", Goal::AtMost, 16.0);
    let mut after = Row::new("memory (PSS) of the largest node, after that load", "MiB", Goal::AtMost, 44.6);
    if let Some(baseline) = baseline {
        p50.baseline = Some(baseline.latency_mean);
        p99.baseline = Some(baseline.latency_worst);
        idle.baseline = Some(baseline.idle_mib);
        after.baseline = Some(baseline.loaded_mib);
    }
    progress(&name("latency and memory"));
    let measure = || -> Result<[Vec<f64>; 4]> {
        let testnet = harness.up(4, 0)?;
        let resting = vec![testnet.largest_memory_mib()?];
        let (mut middle, mut worst) = (Vec::new(), Vec::new());
        for _ in 0..plan.loads {
            let load = testnet.load(STEADY, plan.load_seconds)?;
            middle.push(load.latency_ms.p50);
            worst.push(load.latency_ms.p99);
        }
        Ok([middle, worst, resting, vec![testnet.largest_memory_mib()?]])
    };
    match measure() {
        Ok([middle, worst, resting, loaded]) => vec![
            p50.median_of(middle),
            p99.median_of(worst),
            idle.median_of(resting),
            after.median_of(loaded),
        ],
        Err(error) => [p50, p99, idle, after].map(|row| row.failed(&error)).into(),
    }
}

async fn cuts() -> Vec<Row> {
    let name = |what: &str| format!("half/half cut of {NAMESPACES} namespaces: {what}");
    let set_up = Row::new(&name("set-up"), "ms", Goal::AtMost, 1000.0);
    let apply = Row::new(&name("apply"), "ms", Goal::AtMost, 20.0);
    let heal = Row::new(&name("heal"), "ms", Goal::AtMost, 20.0);
    let proven = Row::new(&name("proven on every crossing link"), "ms", Goal::AtMost, 1000.0);
    progress(&name("set-up, apply, heal, proof"));
    match cut::half_half(NAMESPACES).await {
        Ok(times) => vec![
            set_up.median_of(vec![times.set_up]),
            apply.median_of(times.apply),
            heal.median_of(times.heal),
            proven.median_of(vec![times.proven]),
        ],
        Err(error) => [set_up, apply, heal, proven].map(|row| row.failed(&error)).into(),
    }
}

async fn heal(harness: &Harness, plan: &Plan) -> Row {
    let name = format!("heal of a {} s split to the next block final, p95", SPLIT.as_secs());
    progress(&name);
    let row = Row::new(&name, "s", Goal::AtMost, 1.5);
    match heals(harness, plan.heals).await {
        Ok(samples) => row.quantile_of(samples, 0.95),
        Err(error) => row.failed(&error),
    }
}

async fn heals(harness: &Harness, count: usize) -> Result<Vec<f64>> {
    let testnet = harness.up(4, 0)?;
    let mut samples = Vec::with_capacity(count);
    for _ in 0..count {
        samples.push(testnet.heal_to_final(SPLIT).await?.as_secs_f64());
    }
    Ok(samples)
}

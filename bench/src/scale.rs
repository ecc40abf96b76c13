//! Finds the largest testnet on which a split passes, and measures netsplit's own cost there. Each testnet
//! has four validators, many full nodes, the default topology, and a load of 5 transfers a second.

use std::fs;
use std::time::Instant;

use anyhow::Result;

use crate::harness::{Harness, processor_seconds, pss_mib};
use crate::report::{Goal, Row, progress};

const FEW: u32 = 30;
/// The larger sizes, which are tested in this order until a run does not pass.
const MORE: [u32; 5] = [60, 100, 150, 200, GOAL];
const GOAL: u32 = 300;
/// The factor by which netsplit's own cost per node may be higher on a large testnet than on a small one.
const GROWTH: f64 = 1.2;
const SPLIT: &str = "faults: [{at: 5s, for: 10s, partition: [[validator-0, validator-1, left], [validator-2, validator-3, right]]}], \
                     expect: [{stall: {within: 3s}}, {recover: {within: 10s}}, agreement]";

/// The size of a testnet on which all runs passed, and the resource usage of netsplit's own processes on it.
#[derive(Clone, Copy)]
struct Passed {
    nodes: u32,
    percent: f64,
    mib: f64,
}

pub fn rows(harness: &Harness, count: u32) -> Vec<Row> {
    let name = format!("largest testnet on which {count} of {count} splits pass");
    let size = Row::new(&name, "nodes", Goal::AtLeast, GOAL.into());
    let few = match runs(harness, FEW, count) {
        Ok(few) => few,
        Err(error) => return vec![size.failed(&error)],
    };
    let passed = |nodes| runs(harness, nodes, count).inspect_err(|error| eprintln!("{error:#}")).ok();
    let most = MORE.into_iter().map_while(passed).last().unwrap_or(few);
    let growth = |what: &str, unit, figure: fn(Passed) -> f64| {
        let name = format!("netsplit's own {what} there (baseline: {FEW} nodes)");
        let limit = GROWTH * figure(few) * f64::from(most.nodes) / f64::from(FEW);
        Row { baseline: Some(figure(few)), ..Row::new(&name, unit, Goal::AtMost, limit) }
            .median_of(vec![figure(most)])
    };
    vec![
        size.median_of(vec![most.nodes.into()]),
        Row::new("netsplit's own time there", "% of a core", Goal::AtMost, 25.0)
            .median_of(vec![most.percent]),
        growth("time", "% of a core", |passed| passed.percent),
        growth("memory", "MiB", |passed| passed.mib),
    ]
}

fn runs(harness: &Harness, nodes: u32, count: u32) -> Result<Passed> {
    progress(&format!("splits of {nodes} nodes"));
    let half = (nodes - 4) / 2;
    let groups = format!(
        "{{name: validator, role: validator, count: 4}}, {{name: left, role: full, count: {half}}}, {{name: right, role: full, count: {half}}}"
    );
    let testnet = harness.launch("bft: {blockTime: 500ms}", &groups, "load: {transfersPerSecond: 5}")?;
    let own = process_tree(testnet.supervisor()?, &testnet.pids()?)?;
    let sum = |figure: fn(u32) -> Result<f64>| own.iter().copied().map(figure).sum::<Result<f64>>();
    let before = sum(processor_seconds)?;
    let began = Instant::now();
    for _ in 0..count {
        testnet.experiment(SPLIT)?;
    }
    let percent = 100.0 * (sum(processor_seconds)? - before) / began.elapsed().as_secs_f64();
    Ok(Passed { nodes, percent, mib: sum(pss_mib)? })
}

/// Returns a process and all its descendants, except the nodes.
pub fn process_tree(root: u32, nodes: &[u32]) -> Result<Vec<u32>> {
    let mut all = vec![root];
    for thread in fs::read_dir(format!("/proc/{root}/task"))? {
        for child in fs::read_to_string(thread?.path().join("children"))?.split_whitespace() {
            let child = child.parse()?;
            if !nodes.contains(&child) {
                all.extend(process_tree(child, nodes)?);
            }
        }
    }
    Ok(all)
}

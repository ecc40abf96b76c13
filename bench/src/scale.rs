//! A split of many nodes: four validators and full nodes, default topology, 5 transfers a second.

use std::fs;
use std::time::Instant;

use anyhow::Result;

use crate::lab::{Lab, processor_seconds, pss_mib};
use crate::report::{Goal, Row, progress};

const FEW: usize = 30;
const MANY: usize = 300;
/// How much more netsplit itself may take for the many.
const GROWTH: f64 = 12.0;
const SPLIT: &str = "faults: [{at: 5s, for: 10s, partition: [[validator-0, validator-1, left], [validator-2, validator-3, right]]}], \
                     expect: [{stall: {within: 3s}}, {recover: {within: 10s}}, agreement]";

/// Of the runs on one testnet; the costs are those of netsplit's own processes.
struct Runs {
    passed: u32,
    percent: f64,
    mib: f64,
}

pub fn rows(lab: &Lab, count: u32) -> Vec<Row> {
    let few = runs(lab, FEW, 1);
    let many = runs(lab, MANY, count);
    let name = |what: &str| format!("split of {MANY} nodes: {what}");
    let growth = |what: &str, unit, figure: fn(&Runs) -> f64| {
        let name = name(&format!("netsplit's own {what} (baseline: {FEW} nodes)"));
        let baseline = few.as_ref().ok().map(figure);
        let measured = few.as_ref().and(many.as_ref()).map(figure);
        Row {
            baseline,
            ..Row::once(&name, unit, Goal::AtMost, GROWTH * baseline.unwrap_or_default(), measured)
        }
    };
    vec![
        Row::once(
            &name("passed"),
            "runs",
            Goal::AtLeast,
            count.into(),
            many.as_ref().map(|runs| runs.passed.into()),
        ),
        Row::once(
            &name("netsplit's own time"),
            "% of a core",
            Goal::AtMost,
            25.0,
            many.as_ref().map(|runs| runs.percent),
        ),
        growth("time", "% of a core", |runs| runs.percent),
        growth("memory", "MiB", |runs| runs.mib),
    ]
}

fn runs(lab: &Lab, nodes: usize, count: u32) -> Result<Runs> {
    progress(&format!("splits of {nodes} nodes"));
    let half = (nodes - 4) / 2;
    let groups = format!(
        "{{name: validator, role: validator, count: 4}}, {{name: left, role: full, count: {half}}}, {{name: right, role: full, count: {half}}}"
    );
    let testnet = lab.launch("bft: {blockTime: 500ms}", &groups, "load: {transfersPerSecond: 5}")?;
    let own = family(testnet.supervisor()?, &testnet.pids()?)?;
    let sum = |figure: fn(u32) -> Result<f64>| own.iter().copied().map(figure).sum::<Result<f64>>();
    let before = sum(processor_seconds)?;
    let began = Instant::now();
    let mut passed = 0;
    for _ in 0..count {
        match testnet.experiment(SPLIT) {
            Ok(()) => passed += 1,
            Err(error) => eprintln!("{error:#}"),
        }
    }
    let percent = 100.0 * (sum(processor_seconds)? - before) / began.elapsed().as_secs_f64();
    Ok(Runs { passed, percent, mib: sum(pss_mib)? })
}

/// A process and all below it, without the nodes.
fn family(root: u32, nodes: &[u32]) -> Result<Vec<u32>> {
    let mut all = vec![root];
    for thread in fs::read_dir(format!("/proc/{root}/task"))? {
        for child in fs::read_to_string(thread?.path().join("children"))?.split_whitespace() {
            let child = child.parse()?;
            if !nodes.contains(&child) {
                all.extend(family(child, nodes)?);
            }
        }
    }
    Ok(all)
}

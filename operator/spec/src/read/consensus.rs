//! Reads a testnet's `consensus`. A field that cannot be read is reported, and has a valid value.

use std::time::Duration;

use super::{Fields, count, duration, fields};
use crate::consensus::{Consensus, Timeouts};
use crate::report::Report;
use crate::tree::Node;

const KINDS: [&str; 3] = ["bft", "dpos", "pow"];
const BLOCK_TIME: Duration = Duration::from_millis(500);
const EPOCH: Duration = Duration::from_secs(30);
const FINAL_DEPTH: u32 = 12;
const HALVING_BLOCKS: u32 = 1000;

pub(super) fn placeholder() -> Consensus {
    Consensus::Bft { block_time: BLOCK_TIME, timeouts: Timeouts::default() }
}

pub(super) fn read(report: &mut Report, node: &Node) -> Option<Consensus> {
    let before = report.problems.len();
    let outer = fields(report, node, "spec.consensus", &KINDS)?;
    let mut given = KINDS.into_iter().filter_map(|kind| Some((kind, outer.get(kind)?)));
    let (Some((kind, node)), None) = (given.next(), given.next()) else {
        if report.problems.len() == before {
            report.problem(
                "spec.consensus",
                "needs one of `bft`, `dpos` and `pow`: write for example `bft: {blockTime: 500ms}`",
            );
        }
        return None;
    };
    let (known, (needed, example)): (&[&str], _) = match kind {
        "bft" => (&["blockTime", "timeouts"], ("blockTime", "blockTime: 500ms")),
        "dpos" => {
            (&["validators", "epoch", "unbonding", "blockTime", "timeouts"], ("validators", "validators: 4"))
        }
        _ => (&["blockTime", "finalDepth", "halvingBlocks"], ("blockTime", "blockTime: 2s")),
    };
    let inner = fields(report, node, &outer.path(kind), known)?;
    inner.need(report, needed, example);
    let block_time = time(report, &inner, "blockTime").unwrap_or(BLOCK_TIME);
    let timeouts = timeouts(report, &inner).unwrap_or_default();
    let epoch = time(report, &inner, "epoch").unwrap_or(EPOCH);
    let unbonding = time(report, &inner, "unbonding").unwrap_or(epoch.saturating_mul(2));
    let mut number = |field, default| {
        inner.get(field).and_then(|node| count(report, node, &inner.path(field))).unwrap_or(default)
    };
    Some(match kind {
        "bft" => Consensus::Bft { block_time, timeouts },
        "dpos" => {
            Consensus::Dpos { block_time, timeouts, validators: number("validators", 1), epoch, unbonding }
        }
        _ => Consensus::Pow {
            block_time,
            final_depth: number("finalDepth", FINAL_DEPTH),
            halving_blocks: number("halvingBlocks", HALVING_BLOCKS),
        },
    })
}

fn time(report: &mut Report, of: &Fields<'_>, field: &str) -> Option<Duration> {
    duration(report, of.get(field)?, &of.path(field))
}

fn timeouts(report: &mut Report, of: &Fields<'_>) -> Option<Timeouts> {
    let known = ["propose", "prevote", "precommit"];
    let given = fields(report, of.get("timeouts")?, &of.path("timeouts"), &known)?;
    let [propose, prevote, precommit] = known.map(|field| time(report, &given, field));
    Some(Timeouts { propose, prevote, precommit })
}

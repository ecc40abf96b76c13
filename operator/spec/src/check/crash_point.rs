//! Checks the `before` of a fault.

use std::time::Duration;

use super::experiment::{LATEST_START, TestnetContext, bounded};
use super::{NodeSelector, fault};
use crate::crash_point::{CrashPhase, CrashPoint, MAX_COUNT};
use crate::experiment::{Fault, FaultKind};
use crate::report::Report;
use crate::valid::NodeIndex;

/// Checks what does not depend on the testnet. `path` is that of the fault.
pub(super) fn check(report: &mut Report, path: &str, fault: &Fault) {
    let Some(point) = &fault.before else { return };
    bounded(report, &format!("{path}.before.within"), point.within, (Duration::from_secs(1), LATEST_START));
    if !(1..=MAX_COUNT).contains(&point.count()) {
        report.problem(&format!("{path}.before.count"), format!("must be between 1 and {MAX_COUNT}"));
    }
    let pattern = point.pattern();
    if pattern.len() > CrashPoint::MAX_PATH {
        report.problem(
            &format!("{path}.before.path"),
            format!("is longer than {} bytes: use `*`", CrashPoint::MAX_PATH),
        );
    } else if pattern != "." && pattern.split('/').any(|part| matches!(part, "" | "." | "..")) {
        let message = "can match no file: write a path from the node's folder such as `data/*.wal`, without `.`, `..` \
                       or a slash at either end";
        report.problem(&format!("{path}.before.path"), message);
    }
    let others = [
        ("at", !fault.at.is_zero()),
        ("height", fault.height.is_some()),
        ("log", fault.log.is_some()),
        ("after", fault.after.is_some()),
        ("repeat", fault.repeat.is_some()),
    ];
    for (field, _) in others.iter().filter(|(_, is_given)| *is_given && point.phase == CrashPhase::FirstStart)
    {
        report.problem(
            &format!("{path}.{field}"),
            "a node has one first start, with which the run begins: remove it",
        );
    }
}

/// Checks the nodes of a crash, and returns whether they are fit.
pub(super) fn check_nodes(
    report: &mut Report,
    path: &str,
    point: &CrashPoint,
    (crash, is_live): (&FaultKind<NodeIndex>, bool),
    context: &TestnetContext<'_>,
) -> bool {
    let before = report.problems.len();
    let table = context.table;
    let phase = format!("{path}.before.phase");
    match crash.targets().unwrap_or_default() {
        _ if is_live => report.problem(
            &format!("{path}.before"),
            "needs a node that is known before the run: name it without `stake:` and `leader:`",
        ),
        [node] if point.phase == CrashPhase::Join => {
            let join = FaultKind::Join { join: vec![table.name(*node).to_owned()] };
            let mut refusals = Report::reading("");
            fault::check(&mut refusals, "", &join, context.chain, &mut NodeSelector::new(table, ""));
            refusals.problems.into_iter().for_each(|refusal| report.problem(&phase, refusal.message));
        }
        [node] if point.phase == CrashPhase::FirstStart => {
            if table.declaration_of(*node).is_some_and(|chain| chain.start.is_some()) {
                let message = "the nodes of a Chain with `start` must be up before the genesis, and so before the run: \
                               write `start` or `join`";
                report.problem(&phase, message);
            }
        }
        [_] => {}
        nodes => report.problem(
            &format!("{path}.{}", crash.key()),
            format!("names {} nodes, but `before` crashes one: write a fault for each", nodes.len()),
        ),
    }
    report.problems.len() == before
}

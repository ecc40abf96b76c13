//! Extracts the measurements that a search learns from.

use std::time::Duration;

use netsplit_explore::{HeadSample, Heads, Measured, MeasuredFault, SeenCalls};
use netsplit_outcome::{FaultOutcome, Point, RunOutcome};
use netsplit_plan::experiment::ExitCause;

pub(super) fn measured(
    outcome: &RunOutcome,
    lasted: Duration,
    first_start: Option<Duration>,
) -> Measured<'_> {
    let faults = outcome.faults.iter().map(|fault| MeasuredFault {
        id: fault.name().to_owned(),
        applied_at_ms: fault.applied_at_ms,
        healed_at_ms: fault.healed_at_ms,
        is_proven: fault.proven,
        has_caused_exit: has_caused_exit(outcome, fault),
        recovery: fault.recovery,
    });
    let sample = |point: &Point| HeadSample {
        at_ms: point.at_ms,
        heights: point
            .heads
            .iter()
            .zip(&point.final_heights)
            .map(|(head, last_final)| *head.max(last_final))
            .collect(),
    };
    let heads = Heads {
        nodes: outcome.nodes.iter().map(|node| node.name.clone()).collect(),
        samples: outcome.series.points.iter().map(sample).collect(),
    };
    let calls = outcome.crash_points.iter().flat_map(|listed| {
        listed.points.iter().map(|point| SeenCalls {
            node: listed.node.clone(),
            phase: point.phase,
            call: point.call,
            path: point.path.clone(),
            calls: point.calls,
        })
    });
    Measured {
        verdict: &outcome.verdict,
        lasted,
        first_start,
        pace: outcome.pace,
        faults: faults.collect(),
        heads,
        calls: calls.collect(),
    }
}

fn has_caused_exit(outcome: &RunOutcome, fault: &FaultOutcome) -> bool {
    let Some(applied_ms) = fault.applied_at_ms else { return false };
    let others =
        || outcome.faults.iter().filter(|other| other.nodes.iter().any(|node| fault.nodes.contains(node)));
    // A node can exit before its fault is seen to be applied.
    let since_ms = others().filter_map(|other| other.healed_at_ms).filter(|at_ms| *at_ms < applied_ms).max();
    let until_ms = others().filter_map(|other| other.applied_at_ms).filter(|at_ms| *at_ms > applied_ms).min();
    outcome.exits.iter().any(|event| {
        fault.nodes.contains(&event.node)
            && (since_ms.unwrap_or(0)..until_ms.unwrap_or(u64::MAX)).contains(&event.at_ms)
            && event.exit.cause == ExitCause::ByItself
            && event.exit.child_of.is_none()
    })
}

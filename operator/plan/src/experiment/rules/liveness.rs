//! Describes a chain that does not get going, or that has stood for longer than `abort` allows.

use crate::{
    expectations::Judge,
    experiment::{
        Observed, OtherFault, Problem, Reason,
        limits::{PENDING_MS, REPORT_GRACE_MS},
        log::seconds,
        record::{faults::others::Others, nodes::NodeState, view::Record},
        span::Span,
    },
};

/// Returns the problem for a node that is still not watched at the end of Pending.
pub fn not_ready_problem(record: &Record<'_>, node: &NodeState, observed: &Observed) -> Problem {
    let what = match observed.nodes.iter().find(|seen| seen.name == node.name && seen.up) {
        None => "did not run",
        Some(seen) if seen.outruns_stream => {
            return record.not_watched(&[node], Span::new(record.started_ms, record.now_ms));
        }
        Some(seen) if seen.final_height > 0 || seen.read_until_ms.is_some() || seen.is_mute => {
            "has answered, but netsplit could not read its newest blocks"
        }
        Some(_) => "never answered",
    };
    Problem::new(Reason::NodeNotReady, format!("{} {what} within {}", node.name, seconds(PENDING_MS)))
        .on_nodes([&node.name])
}

/// Returns a problem if the chain has exceeded the limit of `abort` after the baseline.
pub fn exceeded_abort(record: &Record<'_>) -> Option<Problem> {
    let abort = record.abort.filter(|_| record.phase.is_after_baseline())?;
    let limit_ms = abort.silent?.as_millis() as u64;
    let last_ms = record.nodes.advanced_at_ms().max(record.known_zero_ms)?;
    let silent_ms = record.now_ms.saturating_sub(last_ms);
    (silent_ms > limit_ms.saturating_add(REPORT_GRACE_MS)).then(|| {
        let silent = seconds(silent_ms);
        let text = format!("aborted: no block finalized for {silent} (limit `abort.silent`)");
        Problem::new(Reason::NoBlockFinalized, text)
    })
}

/// Returns whether the baseline has to wait for transfers from before the run. A transfer that an earlier
/// run has lost blocks the later transfers of its account until it is sent again, and that delay says
/// nothing about the latency in this run.
pub fn awaits_earlier_transfers(record: &Record<'_>, judges: &[Judge], observed: &Observed) -> bool {
    let lasts_ms = record.now_ms.saturating_sub(record.started_ms);
    let has_earlier =
        observed.load.as_ref().is_some_and(|load| load.waiting.at_least_ms(lasts_ms).total() > 0);
    has_earlier && judges.iter().any(Judge::is_latency)
}

/// Returns the problem for a baseline without progress. `stalled` is a node that has made none, with its height at the
/// start. The problem names a fault from before the run in preference to the host, because that is the likelier cause and
/// the user can heal it.
pub fn no_progress_problem(
    record: &Record<'_>,
    stalled: Option<(&NodeState, &u64)>,
    others: &[OtherFault],
) -> Problem {
    let waited = seconds(record.so_far().lasts_ms());
    let seen = match stalled {
        None => format!("no node runs after {waited}"),
        Some((node, height)) => match node.last_final_at_ms.filter(|_| node.height > *height) {
            None => format!("no new final block on {} after {waited}", node.name),
            Some(last_ms) => format!(
                "after {waited}, the last final block on {} was {} old (limit {})",
                node.name,
                seconds(record.now_ms.saturating_sub(last_ms)),
                seconds(record.fresh_ms())
            ),
        },
    };
    let why = format!("a node was not making progress in the baseline, so the run proves nothing: {seen}");
    let problem = match Others::earlier(record.started_ms, others).next() {
        Some(earlier) => Problem::new(Reason::NoProgressInBaseline, format!("{why}; {earlier}")),
        None => Problem::new(Reason::NoProgressInBaseline, why)
            .with_excuse(record.invalidating_cause(record.so_far())),
    };
    problem.on_nodes(stalled.map(|(node, _)| &node.name))
}

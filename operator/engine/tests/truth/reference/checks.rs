//! The reference for the user's own checks.

use netsplit_plan::experiment::Reason;

use super::{Demand, Finding, SLACK_MS, load::is_none_final_before, past::Past, run};
use crate::checks::{Check, Kind, READY_MS, SEEN_MS};

pub fn check(past: &Past<'_>, check: &Check) -> Finding {
    let kind = check.kind;
    let is_early = |at_ms: u64| at_ms + SLACK_MS <= past.settled_ms;
    let is_violated = check.flawed_ms.is_some_and(|at_ms| kind == Kind::Seen || is_early(at_ms));
    let may_fail = check.flawed_ms.is_some_and(|at_ms| kind == Kind::Seen || at_ms <= past.end_ms);
    let is_unseen = match (kind, &check.hidden) {
        (_, None) => false,
        (Kind::Never, Some(hidden)) => is_early(hidden.start),
        (Kind::Seen, Some(hidden)) => hidden.contains(&READY_MS),
        (_, Some(hidden)) => is_early(hidden.start) && hidden.end > past.end_ms,
    };
    let needs_one_operator = matches!(kind, Kind::Never | Kind::Durability);
    let is_taken_over = past.world.takeover.as_ref().is_some_and(|away| is_early(away.start));
    let is_unseen_at_end = check.hidden.as_ref().is_some_and(|hidden| hidden.contains(&past.end_ms));
    // An overload can delay the line of `seen`, whereas a wrong answer persists, as far as it can be
    // observed. The other checks do not depend on timing.
    let is_excused = match kind {
        Kind::Seen => past.is_excused(0..SEEN_MS, false),
        Kind::Query => past.is_excused(past.settled_ms..past.end_ms, is_violated && !is_unseen_at_end),
        _ => false,
    };
    // These checks wait until the nodes have caught up.
    let is_at_end = matches!(kind, Kind::MetricAtEnd | Kind::Query | Kind::Script | Kind::Durability);
    let may_not_have_run = is_at_end && !run::final_blocks(past).doubts.is_empty();
    // A fork of miners under overload ends the run at once, before the end or while a restarted node's metrics settle.
    let was_cut_short = (is_at_end || kind == Kind::MetricAlways) && !run::forks(past).doubts.is_empty();
    // The load may read its blocks from the flawed node, which shows no transfers from then on.
    let counted_until_ms = check.flawed_ms.map_or(past.settled_ms, |at_ms| at_ms.min(past.settled_ms));
    let has_nothing_to_count = kind == Kind::Durability
        && !past.history.transfers.is_empty()
        && is_none_final_before(past, counted_until_ms);
    Finding::default()
        .violated(is_violated, is_excused || may_not_have_run || was_cut_short || has_nothing_to_count)
        .require(Demand::NoPass, is_unseen || needs_one_operator && is_taken_over)
        .may_fail(failure(kind), may_fail)
        .may_be_invalid(&[Reason::HostOverloaded], may_fail && is_excused)
        .may_be_invalid(&[Reason::BlocksNotRead], kind == Kind::Durability && may_not_have_run)
        .may_be_invalid(&[Reason::NoTransferFinalized], has_nothing_to_count)
}

fn failure(kind: Kind) -> Reason {
    match kind {
        Kind::Never => Reason::LineLogged,
        Kind::Seen => Reason::LineNotLogged,
        Kind::MetricAlways | Kind::MetricAtEnd => Reason::MetricOutOfBounds,
        Kind::Query => Reason::AnswersDiffer,
        Kind::Script => Reason::ScriptFailed,
        Kind::Durability => Reason::TransactionLost,
    }
}

/// Returns the reason code for a check whose evidence is missing.
pub fn missing_evidence(kind: Kind) -> Reason {
    match kind {
        Kind::Never | Kind::Seen => Reason::LogNotWhole,
        Kind::MetricAlways | Kind::MetricAtEnd => Reason::SeriesMissing,
        Kind::Query => Reason::AnswerUnusable,
        Kind::Script => Reason::ScriptNotRun,
        Kind::Durability => Reason::BlocksNotRead,
    }
}

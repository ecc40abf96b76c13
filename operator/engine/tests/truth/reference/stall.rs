//! The reference for the `stall` expectation.

use std::ops::Range;

use netsplit_plan::experiment::Reason;

use super::{
    Demand, Finding, SLACK_MS,
    past::{Past, steps},
    polls::UNTIMED,
};
use crate::{
    chain::can_progress,
    world::{BLOCK_MS, NODES, STALL_MS, STEP_MS},
};

pub fn stall(past: &Past<'_>, fault: usize) -> Finding {
    let Some(during) = past.time_of(fault) else { return Finding::default() };
    let during = past.history.effective_ms[fault].unwrap_or(during.start)..during.end;
    let window = during.start + STALL_MS..during.end;
    let has_block =
        |from_ms: u64, until_ms: u64| past.firsts.values().any(|at_ms| from_ms < *at_ms && *at_ms < until_ms);
    let is_violated = has_block(window.start + SLACK_MS, window.end.saturating_sub(SLACK_MS));
    let may_be_violated = has_block(window.start - SLACK_MS, window.end + SLACK_MS);

    // A silence proves a stall only while nothing but this fault can be its reason.
    let is_only_reason = |at_ms: &u64| {
        let goes_on = can_progress(&past.history.in_force(past.world, *at_ms, Some(fault)), |_| false);
        (0..NODES).any(|node| goes_on[node] && !past.world.faults[fault].what.suspends(node))
    };
    let window_ms = steps(window.clone()).count() as u64 * STEP_MS;
    let telling_ms = steps(window).filter(is_only_reason).count() as u64 * STEP_MS;
    let masked_ms = window_ms - telling_ms;
    let is_too_short = telling_ms <= longest_silence_without_faults_ms(past) + BLOCK_MS;
    let had_stopped = steps(during.start.saturating_sub(2 * BLOCK_MS)..during.start + STEP_MS)
        .any(|at_ms| past.world.is_halted(at_ms));
    let has_lagged_block = past.has_lagged_block_after(during.end);
    // The nodes that the fault spares show how far the chain has come, unless its own nodes run unread.
    let except = (past.unread_ms(fault) == 0).then_some(fault);
    let uncertainty_ms = past.uncertainty_ms(during.end + SLACK_MS, except);
    let is_clear = has_block(
        during.start + STALL_MS + SLACK_MS + uncertainty_ms,
        during.end.saturating_sub(SLACK_MS + uncertainty_ms),
    );
    let is_slowed = (0..past.world.faults.len()).any(|other| {
        let overlaps = |time: Range<u64>| time.start <= during.end && during.start <= time.end;
        other != fault
            && past.world.faults[other].what.is_slowdown()
            && past.time_of(other).is_some_and(overlaps)
    });
    let has_slow_polls = past.poll_lag_ms(during.end) > 0;
    // A busy host can delay the report of a block that was made in time.
    let was_overloaded = past.was_overloaded(during);

    Finding::default()
        .violated(is_violated, was_overloaded || had_stopped || !is_clear)
        .may_be_invalid(&UNTIMED, uncertainty_ms > 0)
        .require(Demand::NoPass, telling_ms < past.world.pause_ms())
        .may_fail(Reason::NotStalled, may_be_violated)
        .may_be_invalid(&[Reason::HostOverloaded], was_overloaded && (may_be_violated || had_stopped))
        .may_be_invalid(&[Reason::HostOverloaded], has_lagged_block)
        .may_be_invalid(&[Reason::NoProgressInBaseline], had_stopped)
        .may_be_invalid(&[Reason::FaultTooShort], is_too_short || is_slowed || has_slow_polls)
        .may_be_invalid(&[Reason::AllNodesHeld], masked_ms > 0 && (masked_ms >= telling_ms || is_too_short))
}

fn longest_silence_without_faults_ms(past: &Past<'_>) -> u64 {
    let is_unforced = |silence: &Range<u64>| silence.end < past.end_ms && !past.had_fault(silence);
    let silences = past.silences().into_iter().filter(is_unforced);
    silences.map(|silence| silence.end - silence.start).fold(past.world.pause_ms(), u64::max)
}

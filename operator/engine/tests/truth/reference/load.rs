//! The reference for the load: `latency`, `throughput`, and whether any transfer was accepted.

use std::ops::Range;

use netsplit_plan::experiment::Reason;

use super::{
    Demand, Finding, SLACK_MS,
    past::{Past, steps},
};
use crate::{
    chain::is_suspended,
    history::{Fate, Transfer},
    world::{BLOCK_MS, LATENCY_MS, NODES, STEP_MS},
};

/// How long a node may refuse transfers after a fault, according to `docs/internals/verdicts.md`.
const AFTER_FAULT_MS: u64 = 5_000;

pub fn acceptance(past: &Past<'_>) -> Finding {
    let is_accepted = |transfer: &Transfer| transfer.fate.error().is_none();
    let has_none = past.world.load.is_some() && !past.history.transfers.iter().any(is_accepted);
    Finding::default().require(Demand::NoPass, has_none).may_be_invalid(&[Reason::LoadNotSent], has_none)
}

/// Returns whether the nodes have refused every transfer. Such a load is unsuitable, and says nothing about the
/// chain.
pub fn is_refused_from_start(past: &Past<'_>) -> bool {
    let transfers = &past.history.transfers;
    !transfers.is_empty() && transfers.iter().all(|transfer| transfer.fate.error().is_some())
}

pub fn latency(past: &Past<'_>) -> Finding {
    let transfers = &past.history.transfers;
    // The run measures from the end of its baseline, at least until it has settled, and perhaps until its end.
    let measured = past.from_ms..past.settled_ms;
    let are_too_many = |is_slow: &dyn Fn(&Transfer) -> bool| {
        let slow =
            transfers.iter().filter(|transfer| measured.contains(&transfer.sent_ms) && is_slow(transfer));
        slow.count() * 10 > transfers.len()
    };
    let is_dropped =
        |transfer: &Transfer| transfer.fate == Fate::Lost || is_refused_without_fault(past, transfer);
    let is_late = |transfer: &Transfer| took_ms(past, transfer) > LATENCY_MS + SLACK_MS;
    let is_violated = are_too_many(&|transfer: &Transfer| is_dropped(transfer) || is_late(transfer));
    let is_stranded =
        |transfer: &Transfer| past.has_stopped_permanently() && past.final_ms(transfer).is_none();
    let is_permanent = are_too_many(&|transfer: &Transfer| {
        is_dropped(transfer) || is_late(transfer) && is_stranded(transfer)
    });
    let is_excused = past.is_excused(past.from_ms..past.end_ms, is_permanent);

    let has_dropped = transfers.iter().any(|transfer| matches!(transfer.fate, Fate::Lost | Fate::Refused));
    let own_ms = |transfer: &Transfer| {
        let took_ms = took_ms(past, transfer);
        took_ms - past.delayed_ms(transfer.sent_ms..transfer.sent_ms + took_ms)
    };
    let may_fail = has_dropped || transfers.iter().any(|transfer| own_ms(transfer) > LATENCY_MS - SLACK_MS);
    let slowest_ms = transfers.iter().map(|transfer| took_ms(past, transfer)).max().unwrap_or(0);
    let may_be_missed = has_dropped || slowest_ms > LATENCY_MS - SLACK_MS;
    let may_hide_slow_ones = could_unsent_be_slow(past, slowest_ms);
    Finding::default()
        .violated(is_violated, is_excused)
        .may_fail(Reason::LatencyTooHigh, may_fail)
        .may_fail(Reason::NoTransferFinalized, may_fail && is_none_final(past))
        .may_be_invalid(&[Reason::HostOverloaded], is_excused && (may_be_missed || may_hide_slow_ones))
        .may_be_invalid(&[Reason::LoadNotSent], may_hide_slow_ones)
}

pub fn throughput(past: &Past<'_>, at_least: u32) -> Finding {
    let transfers = &past.history.transfers;
    let sent_times = |counts: fn(Fate) -> bool| {
        Times::of(transfers.iter().filter(|transfer| counts(transfer.fate)).map(|transfer| transfer.sent_ms))
    };
    // A transfer counts at the time when its block was made, provided that the block has become final.
    let final_heights = transfers
        .iter()
        .filter(|transfer| past.final_ms(transfer).is_some())
        .filter_map(|transfer| transfer.height);
    let finals = Times::of(final_heights.map(|height| past.made_ms(height)));
    let taken = sent_times(|fate| fate == Fate::Taken);
    let offered = sent_times(|fate| fate != Fate::RefusedAsDuplicate);
    let is_too_low = |count: u64, in_ms: u64| count * 1_000 < u64::from(at_least) * in_ms;

    // The measurement may end at any time after `settle`, and each of its ends may or may not include a block.
    let from_ms = past.from_ms;
    // As long as the chain goes on, the run waits until the measured blocks are final.
    let goes_on = past.silences().last().is_some_and(|last| last.end - last.start <= 2 * BLOCK_MS);
    let last_ms = if goes_on && past.world.depth > 0 {
        (past.made_ms(past.final_height_before(past.end_ms)) + BLOCK_MS).max(past.settled_ms).min(past.end_ms)
    } else {
        past.end_ms
    };
    let ends = || steps(past.settled_ms.min(past.end_ms)..last_ms + STEP_MS);
    let early_ms = from_ms.saturating_sub(BLOCK_MS);
    let most_final = |until_ms: u64| finals.count(early_ms..until_ms + BLOCK_MS);
    let least_final = |until_ms: u64| finals.count(from_ms + BLOCK_MS..until_ms.saturating_sub(BLOCK_MS));
    let most_ever_final = |until_ms: u64| taken.count(0..until_ms + BLOCK_MS) - finals.count(0..early_ms);
    let least_offered = |until_ms: u64| offered.count(from_ms..until_ms).saturating_sub(NODES as u64);
    let length_ms = |until_ms: u64| until_ms.saturating_sub(from_ms);

    let is_violated =
        past.settled_ms <= past.end_ms && ends().all(|at_ms| is_too_low(most_final(at_ms), length_ms(at_ms)));
    // No host, however quiet, would have finalized the transfers that nodes have lost or refused.
    let dropped = sent_times(|fate| matches!(fate, Fate::Lost | Fate::Refused | Fate::RefusedWhenCutOff));
    let has_dropped_too_many = |at_ms: u64| {
        dropped.count(from_ms..at_ms) > 0 && is_too_low(taken.count(from_ms..at_ms), length_ms(at_ms))
    };
    let may_be_missed =
        ends().any(|at_ms| has_dropped_too_many(at_ms) || is_too_low(least_final(at_ms), length_ms(at_ms)));
    let may_fail = ends().any(|at_ms| {
        has_dropped_too_many(at_ms)
            || is_too_low(least_final(at_ms), length_ms(at_ms) - past.delayed_ms(from_ms..at_ms))
    });
    let is_permanent = past.has_stopped_permanently()
        && past.silences().last().is_some_and(|last| last.start < past.settled_ms)
        || ends().all(|at_ms| is_too_low(most_ever_final(at_ms), length_ms(at_ms)));
    let is_excused = past.is_excused(from_ms..past.end_ms, is_permanent && is_violated);
    let has_sent_too_few = ends().any(|at_ms| is_too_low(least_offered(at_ms), length_ms(at_ms)));
    Finding::default()
        .violated(is_violated, is_excused || has_sent_too_few)
        .may_fail(Reason::ThroughputTooLow, may_fail)
        .may_fail(Reason::NoTransferFinalized, may_fail && is_none_final(past))
        .may_be_invalid(&[Reason::HostOverloaded], may_be_missed && is_excused)
        .may_be_invalid(&[Reason::LoadNotSent], may_be_missed && has_sent_too_few)
}

/// Returns whether none of the transfers sent since the baseline was final when `settle` ended.
fn is_none_final(past: &Past<'_>) -> bool {
    is_none_final_before(past, past.settled_ms)
}

pub fn is_none_final_before(past: &Past<'_>, until_ms: u64) -> bool {
    !past.history.transfers.iter().any(|transfer| {
        transfer.sent_ms > past.from_ms + SLACK_MS
            && past.final_ms(transfer).is_some_and(|at_ms| at_ms + SLACK_MS < until_ms)
    })
}

/// Returns how long a transfer waited for finality, or 0 if the node refused or lost it.
fn took_ms(past: &Past<'_>, transfer: &Transfer) -> u64 {
    if transfer.fate != Fate::Taken {
        return 0;
    }
    past.final_ms(transfer).unwrap_or(past.end_ms).saturating_sub(transfer.sent_ms)
}

/// Returns whether the transfer was refused although there was no fault around that time, and its node had
/// recovered from earlier faults.
fn is_refused_without_fault(past: &Past<'_>, transfer: &Transfer) -> bool {
    if transfer.fate != Fate::Refused {
        return false;
    }
    let sent_ms = transfer.sent_ms;
    let mut blocks = past.history.finals[transfer.node].iter().map(|(_, at_ms)| *at_ms);
    let block_ms = blocks.rfind(|at_ms| at_ms + BLOCK_MS < sent_ms).unwrap_or(0);
    let since_ms = block_ms.min(sent_ms.saturating_sub(AFTER_FAULT_MS + BLOCK_MS));
    !past.had_fault(&(since_ms..sent_ms + BLOCK_MS))
}

/// Returns whether the transfers that were not sent might have been slow.
///
/// Transfers that are due at a killed or paused node are not sent, and others are rejected for a reason that
/// is not the chain's fault. They would have been slow if they were due during a long silence of the chain,
/// or if they had waited for the paused node and then taken as long as the slowest transfer.
fn could_unsent_be_slow(past: &Past<'_>, slowest_ms: u64) -> bool {
    let suspends_any = |at_ms: u64| {
        let faults = past.faults_at(at_ms);
        (0..NODES).any(|node| is_suspended(&faults, node))
    };
    let turns_away = |silence: &Range<u64>| {
        past.history.transfers.iter().any(|transfer| {
            // Under a fault, the defect's refusals look the same as those of a correct node.
            transfer.fate.error().is_some()
                && silence.contains(&transfer.sent_ms)
                && !is_refused_without_fault(past, transfer)
        })
    };
    let mut long_silences =
        past.silences().into_iter().filter(|silence| silence.end - silence.start > LATENCY_MS - SLACK_MS);
    let in_silence = long_silences.any(|silence| turns_away(&silence) || steps(silence).any(suspends_any));
    let hang_ms = (0..NODES).map(|node| longest_hang_ms(past, node)).max().unwrap_or(0);
    in_silence || hang_ms > 0 && hang_ms + slowest_ms > LATENCY_MS - SLACK_MS
}

fn longest_hang_ms(past: &Past<'_>, node: usize) -> u64 {
    let mut hang_ms = 0_u64;
    let mut longest_ms = 0_u64;
    for at_ms in steps(past.from_ms..past.healed_ms + STEP_MS) {
        let is_paused = past.faults_at(at_ms).iter().any(|what| what.pauses(node));
        hang_ms = if is_paused { hang_ms + STEP_MS } else { 0 };
        longest_ms = longest_ms.max(hang_ms);
    }
    longest_ms
}

/// A list of times in ascending order.
struct Times(Vec<u64>);

impl Times {
    fn of(times: impl Iterator<Item = u64>) -> Self {
        let mut times: Vec<u64> = times.collect();
        times.sort_unstable();
        Self(times)
    }

    fn count(&self, time: Range<u64>) -> u64 {
        let before = |limit_ms: u64| self.0.partition_point(|at_ms| *at_ms < limit_ms) as u64;
        before(time.end).saturating_sub(before(time.start))
    }
}

//! `throughput`: the chain finalizes at least a given number of the load's transfers per second.

use super::{
    delay::{CATCHING_UP, Delay},
    ruling::Ruling,
};
use crate::experiment::{
    Problem, Reason,
    limits::{AUDIT_FINALITIES, FINAL_AUDIT_MS, STALE_LOAD_MS},
    log::seconds,
    record::{load::Window, view::Record},
    rules::evidence::Need,
    span::Span,
};

/// A chain keeps up with a load if it finalizes this share of it: some transfers are always on their way.
const KEEPS_UP: f64 = 0.9;

pub(super) fn text(at_least: u32) -> String {
    format!("throughput of at least {at_least}/s")
}

pub(super) fn can_end(record: &Record<'_>) -> bool {
    record.load.awaited_distance().is_none_or(|distance| {
        let waited_ms = record.now_ms.saturating_sub(record.final_audit.began_ms.unwrap_or(record.now_ms));
        record.final_audit.gives_up(record) && waited_ms > AUDIT_FINALITIES * distance * record.block_time_ms
    })
}

/// Returns a miss if the chain refuses or loses too many transfers of the run itself. A backlog from the
/// baseline could otherwise make up the rate.
fn miss_by_dropped(record: &Record<'_>, window: &Window, at_least: f64) -> Option<Ruling> {
    // Each end of the window may have counted refusals without their transfers.
    let certain_ms = window.span.lasts_ms().saturating_sub(2 * STALE_LOAD_MS);
    let is_too_low = (window.kept() as f64) * 1_000.0 < at_least * certain_ms as f64;
    let is_load_too_small = window.per_second(window.offered) < at_least
        && window.kept() as f64 >= KEEPS_UP * window.offered as f64;
    if !is_too_low || is_load_too_small {
        return None;
    }
    let rate = window.per_second(window.kept());
    let lasted = seconds(window.span.lasts_ms());
    let detail = format!("{rate:.1}/s: the chain kept only {} new transfers in {lasted}", window.kept());
    let delay = delay(record, window, rate / at_least, true);
    Some(Ruling::late(record, delay, too_low(record, window, window.with_unmeasured(detail))))
}

fn too_low(record: &Record<'_>, window: &Window, detail: String) -> Problem {
    let refusing = record.nodes.named_in(window.error().unwrap_or_default());
    Problem::new(Reason::ThroughputTooLow, detail).on_nodes(refusing)
}

/// Returns a delay as long as the missing transfers would take at the expected rate. The chain has reached
/// `share` of that rate.
fn delay(record: &Record<'_>, window: &Window, share: f64, goes_on: bool) -> Delay {
    let by_ms = ((1.0 - share) * window.span.lasts_ms() as f64) as u64;
    // Whatever has delayed the final audit has also kept the last blocks from being counted.
    let to_ms = if record.load.awaited_distance().is_some() { record.now_ms } else { window.span.to_ms };
    Delay::new(record, Span::new(window.span.from_ms, to_ms), by_ms).awaiting_chain(
        record,
        record.finality_ms(),
        goes_on,
    )
}

pub(super) fn judge(record: &Record<'_>, at_least: u32) -> Option<Ruling> {
    if !record.at_end {
        return None;
    }
    let window = match record.load_window() {
        Ok(window) => window,
        Err(missing) => return Some(Ruling::invalid_because(missing)),
    };
    let at_least = f64::from(at_least);
    let rate = window.per_second(window.committed);
    let offered = window.per_second(window.offered);
    let lasted = seconds(window.span.lasts_ms());
    let detail = format!("{rate:.1}/s: {} transfers finalized in {lasted}", window.committed);
    let detail = window.with_unmeasured(detail);
    // Transfers become final an epoch at a time, so those of the window were sent in a time that may be one
    // epoch longer or shorter. That does not matter if the chain reports its head.
    let epoch_ms = if window.is_by_made_blocks { 0 } else { record.pace.epoch_ms(record.block_time_ms) };
    let is_met_in = |time_ms: u64| window.committed as f64 * 1_000.0 >= at_least * time_ms as f64;
    let lasted_ms = window.span.lasts_ms();
    if is_met_in(lasted_ms.saturating_sub(epoch_ms))
        && let Some(miss) = miss_by_dropped(record, &window, at_least)
    {
        return Some(miss);
    }
    if is_met_in(lasted_ms.saturating_sub(epoch_ms)) != is_met_in(lasted_ms + epoch_ms) {
        let why = format!(
            "{detail}; that is too short to tell, because the chain finalizes blocks only every {}: make `settle` longer",
            seconds(epoch_ms)
        );
        return Some(Ruling::invalid(Reason::RunTooShort, why));
    }
    let keeps_up = |rate: f64| rate >= at_least || (offered < at_least && rate >= KEEPS_UP * offered);
    let sent_too_few =
        || Ruling::invalid(Reason::LoadNotSent, format!("netsplit could send only {offered:.1}/s; {detail}"));
    let is_advancing =
        record.nodes.advanced_at_ms() >= Some(window.span.to_ms.saturating_sub(record.fresh_ms()));
    let maybe_committed = window.maybe_committed(record.block_time_ms);
    Some(if rate >= at_least {
        Ruling::passed_with(record, &[Need::Streams], detail, None)
    } else if record.load.awaited_distance().is_some() && window.unread_ms > STALE_LOAD_MS {
        let why = format!("{detail}; but no node has shown the transactions of the last final blocks");
        Ruling::invalid(Reason::NodeNotWatched, why)
    } else if keeps_up(rate) {
        sent_too_few()
    } else if is_advancing && keeps_up(window.per_second(window.committed + maybe_committed)) {
        let why = format!(
            "{detail}; but {maybe_committed} more may be final, because `send` gave no id or their block was not read in time"
        );
        Ruling::invalid(Reason::LoadNotSent, why)
    } else {
        let stands_still = record.nodes.advanced_at_ms() < record.final_audit.began_ms;
        // Lateness explains the miss only once the chain has made up for it. Refused and lost transfers never
        // come.
        let goes_on = stands_still || !keeps_up(window.per_second(window.committed + window.delayed()));
        let lately_ms = record.now_ms.saturating_sub(FINAL_AUDIT_MS.max(record.finality_ms()));
        let delay = Delay {
            hindrance: record.load.has_finalized_straggler_since(lately_ms).then_some(CATCHING_UP),
            ..delay(record, &window, rate / at_least, goes_on)
        };
        let ruling = Ruling::late(record, delay, too_low(record, &window, detail.clone()));
        // If the load was too small, an idle host would not have helped.
        if offered < at_least && !goes_on && !ruling.has_failed() { sent_too_few() } else { ruling }
    })
}

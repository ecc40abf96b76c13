//! `throughput`: the chain finalizes at least so many of the load's transfers a second.

use super::{
    delay::{CATCHING_UP, Delay},
    ruling::Ruling,
};
use crate::experiment::{Reason, evidence::Need, limits::CLOSING_MS, log::seconds, record::Record};

/// A chain keeps up with a load if it finalizes this share of it: some transfers are always on their way.
const KEEPS_UP: f64 = 0.9;

pub(super) fn text(at_least: u32) -> String {
    format!("throughput of at least {at_least}/s")
}

pub(super) fn judge(record: &Record<'_>, at_least: u32) -> Option<Ruling> {
    if !record.at_end {
        return None;
    }
    let window = match record.load.window() {
        Ok(window) => window,
        Err(lack) => return Some(Ruling::lacks(lack)),
    };
    let at_least = f64::from(at_least);
    let rate = window.per_second(window.committed);
    let offered = window.per_second(window.offered);
    let lasted = seconds(window.span.lasts_ms());
    let detail = format!("{rate:.1}/s: {} transfers finalized in {lasted}", window.committed);
    let detail = window.with_unmeasured(detail);
    // Transfers become final an epoch at a time, so those of the window were sent in a time that may be one epoch longer
    // or shorter.
    let epoch_ms = record.pace.epoch_ms(record.block_time_ms);
    let is_met_in = |time_ms: u64| window.committed as f64 * 1_000.0 >= at_least * time_ms as f64;
    let lasted_ms = window.span.lasts_ms();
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
        record.nodes.advanced_at_ms >= Some(window.span.to_ms.saturating_sub(record.fresh_ms()));
    let maybe_committed = window.maybe_committed(record.block_time_ms);
    Some(if rate >= at_least {
        Ruling::passed_with(record, &[Need::Streams], detail, None)
    } else if keeps_up(rate) {
        sent_too_few()
    } else if is_advancing && keeps_up(window.per_second(window.committed + maybe_committed)) {
        let why = format!(
            "{detail}; but {maybe_committed} more may be final, because `send` gave no id or their block was not read in time"
        );
        Ruling::invalid(Reason::LoadNotSent, why)
    } else {
        // At the expected rate, the missing transfers would take this long.
        let by_ms = ((1.0 - rate / at_least) * window.span.lasts_ms() as f64) as u64;
        let stands_still = record.nodes.advanced_at_ms < record.closing.began_ms;
        // Lateness explains the miss only once the chain has made up for it. Refused and lost transfers never come.
        let goes_on = stands_still || !keeps_up(window.per_second(window.committed + window.delayed()));
        let lately_ms = record.now_ms.saturating_sub(CLOSING_MS.max(record.finality_ms()));
        let delay = Delay {
            hindrance: record.load.has_finalized_straggler_since(lately_ms).then_some(CATCHING_UP),
            ..Delay::new(record, window.span, by_ms).awaiting_chain(record, record.finality_ms(), goes_on)
        };
        let ruling = Ruling::late(record, delay, Reason::ThroughputTooLow, detail.clone());
        // With too small a load, a quiet host would not have helped.
        if offered < at_least && !goes_on && !ruling.has_failed() { sent_too_few() } else { ruling }
    })
}

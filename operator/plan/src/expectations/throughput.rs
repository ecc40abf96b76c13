//! `throughput`: the chain finalizes at least so many of the load's transfers a second.

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{Reason, evidence::Need, log::seconds, record::Record};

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
    Some(if rate >= at_least {
        Ruling::passed_with(record, &[Need::Streams], detail, None)
    } else if offered < at_least && rate >= KEEPS_UP * offered {
        Ruling::invalid(Reason::LoadNotSent, format!("netsplit could send only {offered:.1}/s; {detail}"))
    } else {
        // At the expected rate, the missing transfers would take this long.
        let by_ms = ((1.0 - rate / at_least) * window.span.lasts_ms() as f64) as u64;
        let stands_still = record.nodes.advanced_at_ms < record.closing.began_ms;
        let delay = Delay::new(record, window.span, by_ms).awaiting_chain(record, 0, stands_still);
        Ruling::late(record, delay, Reason::ThroughputTooLow, detail)
    })
}

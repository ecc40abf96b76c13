//! `latency`: the quantiles of the time from a transfer's submission to its finality stay within their
//! limits.

use netsplit_spec::{LatencyLimits, units::format_duration};

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{
    Problem, Reason,
    limits::UNWATCHED_MS,
    log::seconds,
    record::{load::Window, view::Record},
    rules::evidence::Need,
    span::Span,
};

pub(super) fn text(limits: &LatencyLimits) -> String {
    let one = |(name, _, limit)| format!("{name} {}", format_duration(limit));
    let given: Vec<String> = limits.given().map(one).collect();
    format!("latency {}", given.join(", "))
}

/// Returns whether the run has waited long enough. A pending transfer is a miss once it is older than every
/// limit.
pub(super) fn can_end(record: &Record<'_>, limits: &LatencyLimits) -> bool {
    record.load.is_settled(largest_ms(limits))
}

pub(super) fn largest_ms(limits: &LatencyLimits) -> u64 {
    limits.given().map(|(_, _, limit)| limit.as_millis() as u64).max().unwrap_or_default()
}

/// Returns the delay of the quantile that has missed its limit by the most. The delay is still going on if
/// the transfers that are not final are enough to miss a limit.
fn delay(record: &Record<'_>, window: &Window, limits: &LatencyLimits) -> Delay {
    let all = (window.measured() + window.never_final()).max(1) as f64;
    let mut by_ms = 0;
    let mut largest_ms = 0;
    let mut goes_on = false;
    let mut is_missed_before_audit = false;
    for (_, share, limit) in limits.given() {
        let limit_ms = limit.as_millis() as u64;
        let allowed = (1.0 - share) * all;
        // An overload slows down only the transfers that are sent during it, or are already in flight.
        let excess = (window.slower_than(limit_ms) as f64 - allowed).max(0.0);
        let sending_ms = excess / all * window.span.lasts_ms() as f64;
        let worst_ms = window.latency_ms(share).unwrap_or(0.0).max(sending_ms) as u64;
        by_ms = worst_ms.saturating_sub(limit_ms).max(by_ms);
        largest_ms = limit_ms.max(largest_ms);
        goes_on |= window.unfinished() as f64 > allowed;
        let slow_before_audit = window.slower_than(limit_ms) - window.stragglers_slower_than(limit_ms);
        is_missed_before_audit |= slow_before_audit as f64 > allowed;
    }
    // The limits of the last transfers expire after the final audit has begun, so an overload can still delay
    // them then.
    let extension_ms = if is_missed_before_audit { 0 } else { largest_ms };
    let span = Span::new(window.span.from_ms, (window.span.to_ms + extension_ms).min(record.now_ms));
    // Reading blocks late cannot explain a transfer that was refused or lost.
    let is_finite = limits.given().all(|(_, share, _)| window.latency_ms(share).is_some());
    // A transfer is timed by the node that shows its block first.
    let poll_lag_ms = record.nodes.poll_lags_ms().min().filter(|_| is_finite).unwrap_or(0);
    Delay { poll_lag_ms, ..Delay::new(record, span, by_ms) }.awaiting_chain(record, largest_ms, goes_on)
}

pub(super) fn judge(record: &Record<'_>, limits: &LatencyLimits) -> Option<Ruling> {
    if !record.at_end {
        return None;
    }
    let window = match record.load_window() {
        Ok(window) => window,
        Err(missing) => return Some(Ruling::invalid_because(missing)),
    };
    let miss = |reason, detail: String| {
        Problem::new(reason, detail).on_nodes(record.nodes.named_in(window.error().unwrap_or_default()))
    };
    let missed =
        |reason, detail| Some(Ruling::late(record, delay(record, &window, limits), miss(reason, detail)));
    if window.measured() == 0 && window.offered <= window.refused_under_faults + window.stranded() {
        return Some(Ruling::invalid(
            Reason::LoadNotSent,
            window.with_unmeasured("netsplit could send no transfer".to_owned()),
        ));
    }
    let unknown = window.unusable + window.undated_slower_than(0);
    if window.measured() + window.never_final() == 0 && unknown > 0 {
        let why = format!("no transfer could be measured, because `send` gave no id in time for {unknown}");
        return Some(Ruling::invalid(Reason::LoadNotSent, window.with_unmeasured(why)));
    }
    if window.waiting > 0 && window.unread_ms >= UNWATCHED_MS {
        let why = format!(
            "{} transfers seem to wait, but no node has shown the transactions of a final block for {}",
            window.waiting,
            seconds(window.unread_ms)
        );
        return Some(Ruling::invalid(Reason::NodeNotWatched, why));
    }
    if window.measured() == window.waiting {
        let detail = window.with_unmeasured("no transfer was finalized".to_owned());
        // A busy host delays transfers, but does not make them fail in their blocks.
        if window.failed > window.unfinished() {
            let excuse = record.interference(window.span);
            return Some(Ruling::failed_unless(excuse, miss(Reason::NoTransferFinalized, detail)));
        }
        return missed(Reason::NoTransferFinalized, detail);
    }
    let mut seen = Vec::new();
    let mut is_missed = false;
    for (name, share, limit) in limits.given() {
        let ms = window.latency_ms(share);
        is_missed |= ms.is_none_or(|ms| ms > limit.as_secs_f64() * 1_000.0);
        seen.push(ms.map_or_else(|| format!("{name} was infinite"), |ms| format!("{name} was {ms:.0} ms")));
    }
    let mut detail = format!("{} of {} transfers", seen.join(", "), window.measured());
    if window.waiting > 0 {
        detail = format!("{detail}, of which {} still wait and count with their age", window.waiting);
    }
    let detail = window.with_unmeasured(detail);
    if is_missed {
        return missed(Reason::LatencyTooHigh, detail);
    }
    if let Some(doubt) = doubt_about_load(record, &window, limits) {
        return Some(Ruling::invalid(Reason::LoadNotSent, format!("{detail}; {doubt}")));
    }
    Some(Ruling::passed_with(record, &[Need::Streams], detail, None))
}

/// Returns why the measured transfers, which have met the limits, prove too little.
fn doubt_about_load(record: &Record<'_>, window: &Window, limits: &LatencyLimits) -> Option<String> {
    // Only the node's error message says that the load is to blame. That may excuse some transfers, but not
    // most of them.
    if window.blamed_on_load > window.measured() {
        let why = "most transfers were refused, so the rest prove too little: check how the load makes them, and why \
                   the nodes refuse them";
        return Some(why.to_owned());
    }
    if window.failed > window.measured() {
        return Some(
            "most transfers failed, so the rest prove too little: check their gas and funds".to_owned(),
        );
    }
    if window.stranded() > window.measured() {
        return Some("the faults took most transfers with them, so the rest prove too little".to_owned());
    }
    limits.given().find_map(|(_, share, limit)| {
        let limit_ms = limit.as_millis() as u64;
        // The usual pause of the chain does not count as a stall, however low the limit is.
        let avoided = window.avoided(limit_ms.max(record.usual_pause_ms() + record.block_time_ms));
        // After the hang, a transfer would still have had to become final.
        let measured_ms = window.latency_ms(share).unwrap_or(0.0) as u64;
        let spare_ms = limit_ms.saturating_sub(measured_ms);
        // A fault must not hide a transfer that was late already, or that a stall would have delayed.
        let stranded = if avoided > 0 { window.stranded() } else { window.stranded_after(measured_ms) };
        let (hung, undated) = (window.due_in_hangs(spare_ms), window.undated_slower_than(limit_ms));
        let (unusable, doubtful, margin) = (window.unusable, window.doubtful, format_duration(limit));
        // Any of these transfers may have been slow. The first group with which the limit is missed is named.
        let unmeasured = [
            (avoided, format!("{avoided} more were not sent, behind a backlog or during a stall")),
            (hung, format!("{hung} fell due while their node hung for more than {spare_ms} ms, which is the margin to \
                            the limit of {margin}")),
            (stranded, format!("{stranded} of those that a fault took with their node may have been slow anyway")),
            (unusable, format!("`send` gave no id for {unusable} more")),
            (undated, format!("{undated} more were too slow, and `send` gave their ids only during the final audit")),
            (doubtful, format!("the chain may have caused {doubtful} of these refusals, because they began after the \
                                baseline, came from only some nodes or came without a break: check whether a node has \
                                lost its state")),
        ];
        let mut slow = 0;
        unmeasured.into_iter().find_map(|(count, why)| {
            slow += count;
            let is_missed = window.worst_latency_ms(share, slow).is_none_or(|ms| ms > limit.as_secs_f64() * 1_000.0);
            is_missed.then(|| format!("but {why}"))
        })
    })
}

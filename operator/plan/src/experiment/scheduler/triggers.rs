//! Decides when a fault begins: at a fixed time, at a height, at a log line, at a halt, at a disk call, or after other
//! faults.

use netsplit_spec::{CrashPhase, NodeIndex, Trigger};

use crate::experiment::{
    FaultState, LogLine, LogRead, Observed, TimelineKind,
    limits::{GAP_MS, SLOW_SHUTDOWN_MS},
    log::Log,
    record::{recorder::Request, view::Record},
};

/// Returns what has to happen now for this fault to begin.
pub(super) fn due(record: &Record<'_>, n: usize, log: &mut Log, observed: &Observed) -> Option<Request> {
    if record.awaits_trigger(n) {
        return is_triggered(record, n, log, observed)
            .then(|| record.armed_by(n).map_or(Request::Begin, Request::Arm));
    }
    let Some((node, point)) = record.faults[n].point() else {
        return record.faults[record.armed_by(n)?].is_counting().then_some(Request::Begin);
    };
    // The report of a call may overtake the status that shows its node running again.
    let has_ended_it = |other: &FaultState| other.applied_at_ms.is_some() && other.keeps_down(node);
    let is_back = record.nodes.list[node].up && !record.faults.iter().any(has_ended_it);
    ((is_back || point.phase == CrashPhase::Shutdown) && record.faults[n].has_held_call())
        .then_some(Request::Begin)
}

/// Returns a matching line that was read at `since_ms` or later, and its node.
pub(super) fn line_since(logs: &[LogRead], since_ms: u64) -> Option<(NodeIndex, &LogLine)> {
    let lines = logs.iter().filter_map(|read| Some((read.node, read.last.as_ref()?)));
    lines.filter(|(_, line)| line.at_ms >= since_ms).min_by_key(|(_, line)| line.at_ms)
}

/// Returns whether the time or the event of a fault that awaits it has come, and notes the event.
fn is_triggered(record: &Record<'_>, n: usize, log: &mut Log, observed: &Observed) -> bool {
    let fault = &record.faults[n];
    let Some(earliest_ms) = earliest_start_ms(record, n).filter(|earliest_ms| *earliest_ms <= log.now_ms)
    else {
        return false;
    };
    if awaits_power(record, fault) {
        return false;
    }
    let reached = record.nodes.height;
    // A node's first lines arrive before it is seen running, and only then can a fault be seen to affect it.
    let is_seen = |(node, line): &(NodeIndex, &LogLine)| {
        !record.nodes.list[*node].is_still_killed || log.now_ms > line.at_ms + GAP_MS
    };
    let event = match fault.plan.trigger {
        None | Some(Trigger::AfterPrevious { .. } | Trigger::After { .. } | Trigger::Call { .. }) => {
            return true;
        }
        Some(Trigger::Height { height, .. }) => {
            (reached >= height).then(|| format!("block {reached} is final"))
        }
        Some(Trigger::Log { .. }) => line_since(observed.logs_of(n), earliest_ms)
            .filter(is_seen)
            .map(|(node, line)| format!("{} logged: {}", record.nodes.name(node), line.text)),
        Some(Trigger::Halt { .. }) => fault.halt.as_ref().and_then(|halt| halt.proof(record)),
    };
    let Some(event) = event else { return false };
    let verb = if fault.awaits_crash() { "is due" } else { "begins" };
    log.note(TimelineKind::Note, format!("{} {verb}: {event}", fault.plan.id));
    true
}

/// Returns whether this is a timed `powerOff` of a node that is not back from an earlier one, which a busy
/// host may have delayed. Without power, the node could not lose it again.
fn awaits_power(record: &Record<'_>, fault: &FaultState) -> bool {
    let is_off = |node: &NodeIndex| {
        record.faults.iter().any(|other| other.plan.effect.is_power_off() && other.suspends(*node))
    };
    fault.plan.trigger.is_none()
        && fault.plan.effect.is_power_off()
        && fault.plan.effect.kind().nodes().iter().any(is_off)
}

/// Returns the time before which a fault does not begin, or `None` while it waits for another fault.
pub(super) fn earliest_start_ms(record: &Record<'_>, fault: usize) -> Option<u64> {
    let zero_ms = record.known_zero_ms?;
    let plan = &record.faults[fault].plan;
    Some(match plan.trigger {
        None => zero_ms + plan.at_ms + delay_ms(record, fault, zero_ms)?,
        Some(
            Trigger::Height { earliest_ms, .. }
            | Trigger::Log { earliest_ms, .. }
            | Trigger::Call { earliest_ms },
        ) => zero_ms + earliest_ms.max(record.baseline_ms),
        Some(Trigger::Halt { .. }) => zero_ms,
        Some(Trigger::AfterPrevious { pause_ms, .. }) => pause_start_ms(record, fault)? + pause_ms,
        Some(Trigger::After { pause_ms, earliest_ms, .. }) => {
            (pause_start_ms(record, fault)? + pause_ms).max(zero_ms + earliest_ms)
        }
    })
}

/// Returns when the last predecessor of a fault was healed or reached the awaited milestone, once all of
/// them are over.
fn pause_start_ms(record: &Record<'_>, fault: usize) -> Option<u64> {
    let trigger = record.faults[fault].plan.trigger?;
    let end_ms = |n: usize| match trigger.awaits() {
        _ if !record.faults[n].is_over() => None,
        Some(milestone) => record.recoveries.reached_at_ms(n, milestone),
        None => record.faults[n].healed_at_ms,
    };
    trigger.predecessors(fault)?.try_fold(0, |last, n| Some(end_ms(n)?.max(last)))
}

/// Returns how much later than planned a fault begins, because its previous repeat had to wait for a slow
/// shutdown. Returns `None` while that repeat is not over.
fn delay_ms(record: &Record<'_>, fault: usize, zero_ms: u64) -> Option<u64> {
    let previous = fault.checked_sub(1).map(|previous| &record.faults[previous]).filter(|previous| {
        previous.plan.effect.begins_when_down() && record.faults[fault].plan.is_repeat_of(&previous.plan)
    });
    let Some(previous) = previous else { return Some(0) };
    let applied_ms = previous.applied_at_ms.filter(|_| previous.is_over())?;
    let delay_ms = applied_ms.saturating_sub(zero_ms + previous.plan.at_ms);
    Some(if delay_ms > SLOW_SHUTDOWN_MS { delay_ms } else { 0 })
}

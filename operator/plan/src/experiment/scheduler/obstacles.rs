//! Finds the faults and scripts whose event does not come.

use netsplit_spec::Trigger;

use super::triggers::{earliest_start_ms, line_since};
use crate::{
    expectations::Judge,
    experiment::{
        FaultState, LogRead, Observed, Problem, Reason, log::seconds, record::view::Record,
        rules::exits::exits,
    },
};

/// Why a step cannot begin.
pub(super) enum Obstacle {
    /// Its time has passed.
    Missed(Problem),
    /// It needs blocks, and these have stopped for good.
    Stalled(Problem),
}

/// Returns why a fault or a script cannot begin at its event. `height_before` is the chain's height at the last step at
/// which they could have begun, if there was such a step.
pub(super) fn first_obstacle(
    record: &Record<'_>,
    judges: &[Judge],
    observed: &Observed,
    height_before: Option<u64>,
) -> Option<Obstacle> {
    let of_fault = |(n, fault): (usize, &FaultState)| {
        let step = || {
            Problem::new(Reason::FaultNotApplied, format!("fault `{}`", fault.plan.id))
                .of_fault(&fault.plan.id)
        };
        match fault.plan.trigger.filter(|_| record.awaits_trigger(n))? {
            Trigger::Call { .. } => None,
            Trigger::Height { height, .. } => height_obstacle(record, height, height_before, step()),
            Trigger::Log { within_ms, .. } => line_obstacle(record, n, within_ms, observed.logs_of(n)),
            Trigger::Halt { .. } => {
                let halt = fault.halt.as_ref()?;
                let last_block_ms = record.nodes.list[halt.node()].last_final_at_ms;
                let silent = seconds(permanent_stall_ms(record, last_block_ms)?);
                let missing = halt.missing(&record.nodes);
                let problem =
                    step().reworded(|name| format!("{name} has waited {silent} for a halt, but {missing}"));
                Some(Obstacle::Stalled(problem.on_nodes([record.nodes.name(halt.node())])))
            }
            Trigger::AfterPrevious { .. } | Trigger::After { .. } => {
                milestone_obstacle(record, judges, n, observed)
            }
        }
    };
    let of_scripts = judges.iter().filter_map(|judge| {
        let height = judge.check()?.awaited_height()?;
        height_obstacle(
            record,
            height,
            height_before,
            Problem::new(Reason::ScriptNotRun, judge.result().text),
        )
    });
    record.faults.iter().enumerate().filter_map(of_fault).chain(of_scripts).next()
}

/// Returns why a step cannot begin at its height. `step` has the step's name, and the reason code to use.
fn height_obstacle(
    record: &Record<'_>,
    height: u64,
    height_before: Option<u64>,
    step: Problem,
) -> Option<Obstacle> {
    let name = &step.text;
    let reached = record.nodes.height;
    // Blocks come in batches, so a height that the chain has jumped over since the last step counts.
    if height_before.unwrap_or(reached) > height {
        let text = format!("{name} was to begin at height {height}, but the chain was at {reached} by then");
        return Some(Obstacle::Missed(Problem { text, ..step }));
    }
    let silent_ms = permanent_stall_ms(record, record.nodes.advanced_at_ms()).filter(|_| reached < height)?;
    let silent = seconds(silent_ms);
    let text = format!("{name} waits for height {height}, but the chain has been at {reached} for {silent}");
    Some(Obstacle::Stalled(Problem { text, ..step }))
}

fn line_obstacle(record: &Record<'_>, fault: usize, within_ms: u64, logs: &[LogRead]) -> Option<Obstacle> {
    let since_ms = earliest_start_ms(record, fault)?;
    if record.now_ms <= since_ms + within_ms || line_since(logs, since_ms).is_some() {
        return None;
    }
    let lost = logs.iter().find_map(|read| Some((read.node, read.lost.as_ref()?)));
    let advice = match (lost, line_since(logs, 0)) {
        (Some((node, why)), _) => format!("lines of {} may be lost: {why}", record.nodes.name(node)),
        (None, Some((node, _))) => {
            format!(
                "{} logged it only before that time, so lower `baseline` or `at`",
                record.nodes.name(node)
            )
        }
        (None, None) => "check `log.seen`, or raise `log.within`".to_owned(),
    };
    let id = &record.faults[fault].plan.id;
    let text =
        format!("fault `{id}` waited {} for a log line that did not come: {advice}", seconds(within_ms));
    Some(Obstacle::Missed(Problem::new(Reason::FaultNotApplied, text).of_fault(id)))
}

/// Gives up on a fault whose `awaits` is not met. The fault must not begin anyway, because a restart could
/// cure a node that hangs. An exit and each `recover` are judged first, so that they decide the verdict.
fn milestone_obstacle(
    record: &Record<'_>,
    judges: &[Judge],
    fault: usize,
    observed: &Observed,
) -> Option<Obstacle> {
    let plan = &record.faults[fault].plan;
    let trigger = plan.trigger?;
    let milestone = trigger.awaits()?;
    let missing = trigger.predecessors(fault)?.find_map(|n| record.missing_for(milestone, n, observed))?;
    if exits(record).next().is_some() || judges.iter().any(|judge| judge.awaits_recovery(record)) {
        return None;
    }
    let waited_ms = unexplained_stall_ms(record, None)?;
    let has_failed = |judge: &Judge| {
        judge.limit_for_nodes_ms().is_some_and(|limit_ms| waited_ms > limit_ms)
            && judge.result().reason == Some(Reason::NotRecovered)
    };
    if !judges.iter().any(has_failed) {
        permanent_stall_ms(record, None)?;
    }
    let text = format!("fault `{}` has waited {}, but {missing}", plan.id, seconds(waited_ms));
    let doubt = judges.iter().find_map(Judge::doubt_about_recovery);
    Some(Obstacle::Stalled(Problem::new(Reason::FaultNotApplied, text).of_fault(&plan.id).with_excuse(doubt)))
}

/// Returns how long there has been no block, if it is time to give up waiting for one.
fn permanent_stall_ms(record: &Record<'_>, last_block_ms: Option<u64>) -> Option<u64> {
    let silent_ms = unexplained_stall_ms(record, last_block_ms)?;
    let blocks = 20 * (u64::from(record.finality.depth) + 1);
    record.has_waited_enough(silent_ms, blocks).then_some(silent_ms)
}

/// Returns the time since the last block or heal, unless a fault explains the stall, or a fault which could
/// change it is still to come.
fn unexplained_stall_ms(record: &Record<'_>, last_block_ms: Option<u64>) -> Option<u64> {
    let is_to_come = |n: usize, fault: &FaultState| {
        let needs_blocks = matches!(fault.plan.trigger, Some(Trigger::Height { .. } | Trigger::Halt { .. }));
        let has_halted = fault.halt.as_ref().is_some_and(|halt| halt.awaits_proof(record));
        let is_possible = (!needs_blocks || has_halted) && earliest_start_ms(record, n).is_some();
        fault.requested_at_ms.is_none()
            && if record.awaits_trigger(n) { is_possible } else { record.is_armed(n) }
    };
    if record.faults.iter().enumerate().any(|(n, fault)| fault.has_effect() || is_to_come(n, fault)) {
        return None;
    }
    let healed_ms = record.faults.iter().filter_map(|fault| fault.healed_at_ms).max();
    let since_ms = last_block_ms.max(healed_ms).max(record.known_zero_ms)?;
    Some(record.now_ms.saturating_sub(since_ms))
}

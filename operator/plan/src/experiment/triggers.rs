//! Decides when a fault begins: at a fixed time, at a height, at a log line, at a halt, or after other faults.
//! It also ends a run in which the event that a fault or a script waits for does not come.

use netsplit_spec::{NodeIndex, Trigger};

use super::{
    LogLine, LogRead, Observed, State, TimelineKind,
    faults::FaultState,
    limits::{GAP_MS, SLOW_SHUTDOWN_MS},
    log::{Log, seconds},
    outcome::Weight,
    reason::{Problem, Reason},
};
use crate::expectations::Judge;

/// Why a step cannot begin.
enum Obstacle {
    /// Its time has passed.
    Missed(Problem),
    /// It needs blocks, and these have stopped for good.
    Stalled(Problem),
}

impl Observed {
    /// Returns the logs in which this fault waits for a line.
    pub(super) fn logs_of(&self, fault: usize) -> &[LogRead] {
        self.trigger_logs.get(&fault).map_or(&[], Vec::as_slice)
    }
}

/// Returns a matching line that was read at `since_ms` or later, and its node.
fn line_since(logs: &[LogRead], since_ms: u64) -> Option<(NodeIndex, &LogLine)> {
    let lines = logs.iter().filter_map(|read| Some((read.node, read.last.as_ref()?)));
    lines.filter(|(_, line)| line.at_ms >= since_ms).min_by_key(|(_, line)| line.at_ms)
}

impl State {
    /// Returns whether the time or the event of a fault that [awaits it](Self::awaits_trigger) has come, and notes the event.
    pub(super) fn is_triggered(&self, n: usize, log: &mut Log, observed: &Observed) -> bool {
        let fault = &self.faults[n];
        let Some(earliest_ms) = self.earliest_start_ms(n).filter(|earliest_ms| *earliest_ms <= log.now_ms)
        else {
            return false;
        };
        if self.awaits_power(fault) {
            return false;
        }
        let reached = self.nodes.height;
        // A node's first lines arrive before it is seen running, and only then can a fault be seen to affect it.
        let is_seen = |(node, line): &(NodeIndex, &LogLine)| {
            !self.nodes.list[*node].is_still_killed || log.now_ms > line.at_ms + GAP_MS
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
                .map(|(node, line)| format!("{} logged: {}", self.nodes.name(node), line.text)),
            Some(Trigger::Halt { .. }) => {
                fault.halt.as_ref().and_then(|halt| halt.proof(&self.record(log.now_ms, false)))
            }
        };
        let Some(event) = event else { return false };
        let verb = if fault.awaits_crash() { "is due" } else { "begins" };
        log.note(TimelineKind::Note, format!("{} {verb}: {event}", fault.plan.id));
        true
    }

    /// Returns whether this is a timed `powerOff` of a node that is not back from an earlier one, which a busy
    /// host may have delayed. Without power, the node could not lose it again.
    fn awaits_power(&self, fault: &FaultState) -> bool {
        let is_off = |node: &NodeIndex| {
            self.faults.iter().any(|other| other.plan.effect.is_power_off() && other.suspends(*node))
        };
        fault.plan.trigger.is_none()
            && fault.plan.effect.is_power_off()
            && fault.plan.effect.kind().nodes().iter().any(is_off)
    }

    /// Returns the time before which a fault does not begin, or `None` while it waits for another fault.
    fn earliest_start_ms(&self, fault: usize) -> Option<u64> {
        let zero_ms = self.zero_ms?;
        let plan = &self.faults[fault].plan;
        Some(match plan.trigger {
            None => zero_ms + plan.at_ms + self.delay_ms(fault, zero_ms)?,
            Some(
                Trigger::Height { earliest_ms, .. }
                | Trigger::Log { earliest_ms, .. }
                | Trigger::Call { earliest_ms },
            ) => zero_ms + earliest_ms.max(self.baseline_ms),
            Some(Trigger::Halt { .. }) => zero_ms,
            Some(Trigger::AfterPrevious { pause_ms, .. }) => self.pause_start_ms(fault)? + pause_ms,
            Some(Trigger::After { pause_ms, earliest_ms, .. }) => {
                (self.pause_start_ms(fault)? + pause_ms).max(zero_ms + earliest_ms)
            }
        })
    }

    /// Returns when the last predecessor of a fault was healed or reached the awaited milestone, once all of
    /// them are over.
    fn pause_start_ms(&self, fault: usize) -> Option<u64> {
        let trigger = self.faults[fault].plan.trigger?;
        let end_ms = |n: usize| match trigger.awaits() {
            _ if !self.faults[n].is_over() => None,
            Some(milestone) => self.recoveries.reached_at_ms(n, milestone),
            None => self.faults[n].healed_at_ms,
        };
        trigger.predecessors(fault)?.try_fold(0, |last, n| Some(end_ms(n)?.max(last)))
    }

    /// Returns how much later than planned a fault begins, because its previous repeat had to wait for a slow
    /// shutdown. Returns `None` while that repeat is not over.
    fn delay_ms(&self, fault: usize, zero_ms: u64) -> Option<u64> {
        let previous = fault.checked_sub(1).map(|previous| &self.faults[previous]).filter(|previous| {
            previous.plan.effect.begins_when_down() && self.faults[fault].plan.is_repeat_of(&previous.plan)
        });
        let Some(previous) = previous else { return Some(0) };
        let applied_ms = previous.applied_at_ms.filter(|_| previous.is_over())?;
        let delay_ms = applied_ms.saturating_sub(zero_ms + previous.plan.at_ms);
        Some(if delay_ms > SLOW_SHUTDOWN_MS { delay_ms } else { 0 })
    }

    /// Ends the run if a fault or a script cannot begin at its event. Call it before faults are requested.
    /// `height_before` is the chain's height at the last step at which they could have begun, if there was
    /// such a step.
    pub(super) fn see_triggers(&mut self, log: &mut Log, observed: &Observed, height_before: Option<u64>) {
        let now_ms = log.now_ms;
        self.end_beyond_halt(now_ms);
        if self.ending.is_some() {
            return;
        }
        let of_fault = |(n, fault): (usize, &FaultState)| {
            let step = || {
                Problem::new(Reason::FaultNotApplied, format!("fault `{}`", fault.plan.id))
                    .of_fault(&fault.plan.id)
            };
            match fault.plan.trigger.filter(|_| self.awaits_trigger(n))? {
                Trigger::Call { .. } => None,
                Trigger::Height { height, .. } => self.height_obstacle(now_ms, height, height_before, step()),
                Trigger::Log { within_ms, .. } => {
                    self.line_obstacle(now_ms, n, within_ms, observed.logs_of(n))
                }
                Trigger::Halt { .. } => {
                    let halt = fault.halt.as_ref()?;
                    let last_block_ms = self.nodes.list[halt.node()].last_final_at_ms;
                    let silent = seconds(self.permanent_stall_ms(now_ms, last_block_ms)?);
                    let missing = halt.missing(&self.nodes);
                    let problem = step()
                        .reworded(|name| format!("{name} has waited {silent} for a halt, but {missing}"));
                    Some(Obstacle::Stalled(problem.on_nodes([self.nodes.name(halt.node())])))
                }
                Trigger::AfterPrevious { .. } | Trigger::After { .. } => {
                    self.milestone_obstacle(now_ms, n, observed)
                }
            }
        };
        let of_scripts = self.expect.iter().filter_map(|judge| {
            let height = judge.check()?.awaited_height()?;
            self.height_obstacle(
                now_ms,
                height,
                height_before,
                Problem::new(Reason::ScriptNotRun, judge.result().text),
            )
        });
        let obstacle = self.faults.iter().enumerate().filter_map(of_fault).chain(of_scripts).next();
        match obstacle {
            Some(Obstacle::Missed(problem)) => self.end_invalid(now_ms, vec![problem]),
            Some(Obstacle::Stalled(problem)) if !self.awaits_hang(log) => {
                self.judge(log, true);
                self.end([(Weight::Doubt, problem)]);
            }
            Some(Obstacle::Stalled(_)) | None => {}
        }
    }

    /// Returns why a step cannot begin at its height. `step` has the step's name, and the reason code to use.
    fn height_obstacle(
        &self,
        now_ms: u64,
        height: u64,
        height_before: Option<u64>,
        step: Problem,
    ) -> Option<Obstacle> {
        let name = &step.text;
        let reached = self.nodes.height;
        // Blocks come in batches, so a height that the chain has jumped over since the last step counts.
        if height_before.unwrap_or(reached) > height {
            let text =
                format!("{name} was to begin at height {height}, but the chain was at {reached} by then");
            return Some(Obstacle::Missed(Problem { text, ..step }));
        }
        let silent_ms =
            self.permanent_stall_ms(now_ms, self.nodes.advanced_at_ms()).filter(|_| reached < height)?;
        let silent = seconds(silent_ms);
        let text =
            format!("{name} waits for height {height}, but the chain has been at {reached} for {silent}");
        Some(Obstacle::Stalled(Problem { text, ..step }))
    }

    fn line_obstacle(&self, now_ms: u64, fault: usize, within_ms: u64, logs: &[LogRead]) -> Option<Obstacle> {
        let since_ms = self.earliest_start_ms(fault)?;
        if now_ms <= since_ms + within_ms || line_since(logs, since_ms).is_some() {
            return None;
        }
        let lost = logs.iter().find_map(|read| Some((read.node, read.lost.as_ref()?)));
        let advice = match (lost, line_since(logs, 0)) {
            (Some((node, why)), _) => format!("lines of {} may be lost: {why}", self.nodes.name(node)),
            (None, Some((node, _))) => {
                format!(
                    "{} logged it only before that time, so lower `baseline` or `at`",
                    self.nodes.name(node)
                )
            }
            (None, None) => "check `log.seen`, or raise `log.within`".to_owned(),
        };
        let id = &self.faults[fault].plan.id;
        let text =
            format!("fault `{id}` waited {} for a log line that did not come: {advice}", seconds(within_ms));
        Some(Obstacle::Missed(Problem::new(Reason::FaultNotApplied, text).of_fault(id)))
    }

    /// Gives up on a fault whose `awaits` is not met. The fault must not begin anyway, because a restart could
    /// cure a node that hangs. An exit and each `recover` are judged first, so that they decide the verdict.
    fn milestone_obstacle(&self, now_ms: u64, fault: usize, observed: &Observed) -> Option<Obstacle> {
        let plan = &self.faults[fault].plan;
        let trigger = plan.trigger?;
        let milestone = trigger.awaits()?;
        let missing = trigger.predecessors(fault)?.find_map(|n| self.missing_for(milestone, n, observed))?;
        let record = self.record(now_ms, false);
        if self.exits().next().is_some() || self.expect.iter().any(|judge| judge.awaits_recovery(&record)) {
            return None;
        }
        let waited_ms = self.unexplained_stall_ms(now_ms, None)?;
        let has_failed = |judge: &Judge| {
            judge.limit_for_nodes_ms().is_some_and(|limit_ms| waited_ms > limit_ms)
                && judge.result().reason == Some(Reason::NotRecovered)
        };
        if !self.expect.iter().any(has_failed) {
            self.permanent_stall_ms(now_ms, None)?;
        }
        let text = format!("fault `{}` has waited {}, but {missing}", plan.id, seconds(waited_ms));
        let doubt = self.expect.iter().find_map(Judge::doubt_about_recovery);
        Some(Obstacle::Stalled(
            Problem::new(Reason::FaultNotApplied, text).of_fault(&plan.id).with_excuse(doubt),
        ))
    }

    /// Returns how long there has been no block, if it is time to give up waiting for one.
    fn permanent_stall_ms(&self, now_ms: u64, last_block_ms: Option<u64>) -> Option<u64> {
        let silent_ms = self.unexplained_stall_ms(now_ms, last_block_ms)?;
        let blocks = 20 * (u64::from(self.finality.depth) + 1);
        self.record(now_ms, false).has_waited_enough(silent_ms, blocks).then_some(silent_ms)
    }

    /// Returns the time since the last block or heal, unless a fault explains the stall, or a fault which could
    /// change it is still to come.
    fn unexplained_stall_ms(&self, now_ms: u64, last_block_ms: Option<u64>) -> Option<u64> {
        let record = self.record(now_ms, false);
        let is_to_come = |n: usize, fault: &FaultState| {
            let needs_blocks =
                matches!(fault.plan.trigger, Some(Trigger::Height { .. } | Trigger::Halt { .. }));
            let has_halted = fault.halt.as_ref().is_some_and(|halt| halt.awaits_proof(&record));
            let is_possible = (!needs_blocks || has_halted) && self.earliest_start_ms(n).is_some();
            fault.requested_at_ms.is_none()
                && if self.awaits_trigger(n) { is_possible } else { self.is_armed(n) }
        };
        if self.faults.iter().enumerate().any(|(n, fault)| fault.has_effect() || is_to_come(n, fault)) {
            return None;
        }
        let healed_ms = self.faults.iter().filter_map(|fault| fault.healed_at_ms).max();
        let since_ms = last_block_ms.max(healed_ms).max(self.zero_ms)?;
        Some(now_ms.saturating_sub(since_ms))
    }
}

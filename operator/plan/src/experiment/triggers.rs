//! Decides when a fault begins: at a fixed time, at a height, or after the previous fault.

use netsplit_spec::Trigger;

use super::{
    Outcome, State, TimelineKind,
    ending::End,
    faults::FaultState,
    limits::SLOW_SHUTDOWN_MS,
    log::{Log, seconds},
    reason::{Problem, Reason},
};

impl State {
    pub(super) fn is_due(&self, fault: usize, now_ms: u64, zero_ms: u64) -> bool {
        let plan = &self.faults[fault].plan;
        let has_come = |at_ms: u64| now_ms >= zero_ms.saturating_add(at_ms);
        match plan.trigger {
            None => self.delay_ms(fault, zero_ms).is_some_and(|delay_ms| has_come(plan.at_ms + delay_ms)),
            Some(Trigger::Height { height, earliest_ms }) => {
                self.nodes.height >= height && has_come(earliest_ms)
            }
            Some(Trigger::AfterPrevious { pause_ms }) => {
                let previous = fault.checked_sub(1).map(|previous| &self.faults[previous]);
                let healed_ms =
                    previous.filter(|previous| previous.is_over()).and_then(|previous| previous.healed_at_ms);
                healed_ms.is_some_and(|healed_ms| now_ms >= healed_ms.saturating_add(pause_ms))
            }
        }
    }

    /// Returns how much later than planned a fault begins, because its previous repeat had to wait for a slow
    /// shutdown. Returns `None` while that repeat is not over.
    fn delay_ms(&self, fault: usize, zero_ms: u64) -> Option<u64> {
        let previous = fault.checked_sub(1).map(|previous| &self.faults[previous]).filter(|previous| {
            previous.plan.effect.is_shutdown() && self.faults[fault].plan.is_repeat_of(&previous.plan)
        });
        let Some(previous) = previous else { return Some(0) };
        let applied_ms = previous.applied_at_ms.filter(|_| previous.is_over())?;
        let delay_ms = applied_ms.saturating_sub(zero_ms + previous.plan.at_ms);
        Some(if delay_ms > SLOW_SHUTDOWN_MS { delay_ms } else { 0 })
    }

    /// Ends the run if a fault cannot begin at its height. Call it before faults are requested.
    /// `height_before` is the chain's height at the last step at which faults could have been requested, if
    /// there was such a step.
    pub(super) fn see_heights_of_faults(&mut self, log: &mut Log, zero_ms: u64, height_before: Option<u64>) {
        let now_ms = log.now_ms;
        let reached = self.nodes.height;
        for n in (0..self.faults.len()).filter(|n| self.faults[*n].requested_at_ms.is_none()) {
            let plan = &self.faults[n].plan;
            let Some(Trigger::Height { height, .. }) = plan.trigger else { continue };
            let id = &plan.id;
            // Blocks come in batches, so a height that the chain has jumped over since the last step counts.
            if height_before.unwrap_or(reached) > height {
                let text = format!(
                    "fault `{id}` was to begin at height {height}, but the chain was at {reached} by then"
                );
                self.end_invalid(now_ms, vec![Problem::new(Reason::FaultNotApplied, text)]);
                return;
            }
            if self.is_due(n, now_ms, zero_ms) {
                log.note(TimelineKind::Note, format!("{id} begins: block {reached} is final"));
            } else if let Some(silent_ms) = self.permanent_stall_ms(now_ms, zero_ms) {
                let silent = seconds(silent_ms);
                let text = format!(
                    "fault `{id}` waits for height {height}, but the chain has been at {reached} for {silent}"
                );
                self.give_up(log, Problem::new(Reason::FaultNotApplied, text));
                return;
            }
        }
    }

    /// Returns how long the chain has been stalled, if it is time to give up on it. That requires that no
    /// fault explains the stall, and that no fault which could change it is still to come.
    fn permanent_stall_ms(&self, now_ms: u64, zero_ms: u64) -> Option<u64> {
        let is_to_come = |fault: &FaultState| fault.requested_at_ms.is_none() && fault.plan.trigger.is_none();
        if self.faults.iter().any(|fault| fault.has_effect() || is_to_come(fault)) {
            return None;
        }
        let healed_ms = self.faults.iter().filter_map(|fault| fault.healed_at_ms).max();
        let since_ms = self.nodes.advanced_at_ms.max(healed_ms).unwrap_or_default().max(zero_ms);
        let silent_ms = now_ms.saturating_sub(since_ms);
        let blocks = 20 * (u64::from(self.finality.depth) + 1);
        self.record(now_ms, false).has_waited_enough(silent_ms, blocks).then_some(silent_ms)
    }

    /// Ends the run as Invalid with this problem, or as Failed if the chain has already missed an
    /// expectation.
    fn give_up(&mut self, log: &mut Log, problem: Problem) {
        self.judge(log, true);
        self.invalidate_for_other_powers();
        let mut failed = self.problems_of(Outcome::Failed);
        if failed.is_empty() {
            self.end(End::Invalid(vec![problem]));
        } else {
            failed.push(problem);
            self.end(End::Failed(failed));
        }
    }
}

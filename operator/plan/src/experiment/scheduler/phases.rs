//! The phases of a run: what each waits for, and what ends it.

use super::{
    Scheduler,
    obstacles::{Obstacle, first_obstacle},
    triggers::due,
    turns::begin_checks,
};
use crate::{
    expectations::Judge,
    experiment::{
        Phase, TimelineKind,
        limits::{EARLIER_BLOCKS_MS, PENDING_MS, WAIT_NOTE_MS, watch_ms},
        log::seconds,
        rules::{
            conclusion::{can_conclude, has_settled},
            exits::{exit_before_the_run, exits},
            liveness::{awaits_earlier_transfers, no_progress_problem, not_ready_problem},
            outcome::Weight,
            safety::beyond_halt,
        },
    },
};

impl Scheduler<'_> {
    /// Advances the current phase. The run may pass through several phases in one step.
    pub(super) fn move_on(&mut self) {
        if self.recorder.phase == Phase::Pending {
            self.pending();
        }
        if self.recorder.phase == Phase::Baseline {
            self.baseline();
        }
        if self.recorder.phase.is_after_baseline() {
            self.end_for_obstacle();
            if !self.is_ending() {
                self.run();
            }
        }
    }

    fn enter(&mut self, phase: Phase, text: &str) {
        self.recorder.enter(phase);
        self.log.note(TimelineKind::Phase, format!("{phase}: {text}"));
    }

    /// Requests each of these faults, or its heal, if that is due.
    fn request(&mut self, faults: impl IntoIterator<Item = usize>) {
        let changes = self.recorder.request(self.log, self.step, faults, &self.judges.judged_faults(), due);
        self.judges.see_changes(&self.recorder.record(), &changes);
    }

    fn pending(&mut self) {
        if self.recorder.is_manual {
            self.recorder.set_clock(0);
            self.enter(Phase::Running, "a manual fault starts at once");
            return;
        }
        let awaits_first_start = self.awaits_first_start();
        let (record, observed) = (self.recorder.record(), self.step.observed);
        let unwatched = record.nodes.list.iter().find(|node| !node.is_watched());
        if !awaits_first_start && unwatched.is_none() {
            return self.begin_baseline();
        }
        // The crash points and their faults have time limits of their own.
        let unwatched = unwatched.filter(|_| !awaits_first_start);
        if let Some(node) = unwatched
            && (record.last_step_ms..record.now_ms).contains(&(record.started_ms + WAIT_NOTE_MS))
        {
            let what = if node.up { "has not reported its blocks" } else { "does not run" };
            self.log.note(TimelineKind::Note, format!("waiting for {}, which {what}", node.name));
        }
        let since_ms =
            record.faults.iter().filter_map(|fault| fault.healed_at_ms).fold(record.started_ms, u64::max);
        if let Some(problem) = exit_before_the_run(&record, observed) {
            self.end([(Weight::Doubt, problem)]);
        } else if let Some(node) = unwatched.filter(|_| record.now_ms.saturating_sub(since_ms) > PENDING_MS) {
            let problem = not_ready_problem(&record, node, observed);
            if !self.awaits_hang() {
                self.end([(Weight::Doubt, problem)]);
            }
        }
    }

    /// Drives the crashes of a first start, which precede the baseline. Returns whether Pending has to wait for them.
    fn awaits_first_start(&mut self) -> bool {
        let faults = &self.recorder.faults;
        let crashes: Vec<usize> = (0..faults.len()).filter(|n| faults[*n].is_in_first_start()).collect();
        self.request(crashes.iter().copied());
        let record = self.recorder.record();
        crashes.iter().any(|n| !record.faults[*n].is_over()) || exits(&record).next().is_some()
    }

    /// Begins the baseline once the nodes' earlier blocks are read. Polls deliver these in batches, which in the baseline
    /// would count as progress and as the chain's pace.
    fn begin_baseline(&mut self) {
        let (nodes, now_ms) = (&self.recorder.nodes.list, self.recorder.now_ms);
        let is_reading = nodes.iter().any(|node| node.polls.has_never_caught_up());
        if is_reading && now_ms < *self.schedule.reading_since_ms.get_or_insert(now_ms) + EARLIER_BLOCKS_MS {
            return;
        }
        self.schedule.baseline_heights = nodes.iter().map(|node| node.height).collect();
        self.schedule.baseline_since_ms = Some(now_ms);
        self.recorder.begin_baseline();
        self.enter(Phase::Baseline, "all nodes up; waiting for finalized blocks");
    }

    fn baseline(&mut self) {
        let (record, observed) = (self.recorder.record(), self.step.observed);
        let now_ms = record.now_ms;
        if now_ms < record.running_ms {
            return;
        }
        let nodes = &record.nodes.list;
        if record.last_step_ms < record.running_ms {
            // A node that has missed more than the newest block has to show one more. It may have just begun to hang, and
            // a fault would then either cure it or be blamed for it.
            for (node, height) in nodes.iter().zip(&mut self.schedule.baseline_heights) {
                if node.height + 1 < record.nodes.height {
                    *height = node.height;
                }
            }
        }
        let fresh_ms = record.fresh_ms();
        let stalled = nodes.iter().zip(&self.schedule.baseline_heights).find(|(node, height)| {
            let is_fresh = node.last_final_at_ms.is_some_and(|at| now_ms.saturating_sub(at) <= fresh_ms);
            node.up && node.is_honest() && (node.height <= **height || !is_fresh)
        });
        let is_overdue = record.has_waited_enough(now_ms - record.running_ms, 20);
        let awaits_transfers = awaits_earlier_transfers(&record, self.judges, observed);
        if awaits_transfers && (record.last_step_ms..now_ms).contains(&(record.running_ms + WAIT_NOTE_MS)) {
            let text =
                "waiting until the transfers from before the run are final, which would distort `latency`";
            self.log.note(TimelineKind::Note, text);
        }
        let wants_more = awaits_transfers || record.pace.is_unknown(record.block_time_ms);
        if stalled.is_none() && nodes.iter().any(|node| node.up) && (is_overdue || !wants_more) {
            // Faults are timed from the baseline's end, however long it took.
            self.recorder.set_clock(self.recorder.baseline_ms);
            self.enter(Phase::Running, "every node finalizes blocks");
        } else if is_overdue {
            let problem = no_progress_problem(&record, stalled, &observed.other_faults);
            self.end_after_misses(vec![(Weight::Doubt, problem)]);
        }
    }

    /// Ends the run if a node has ignored its halt, or if a fault or a script cannot begin at its event.
    fn end_for_obstacle(&mut self) {
        let record = self.recorder.record();
        if let Some(found) = beyond_halt(&record, self.judges) {
            return self.end_after_misses(vec![found]);
        }
        let height_before = Some(self.step.height_before)
            .filter(|height| self.step.phase_before.is_after_baseline() && *height > 0);
        match first_obstacle(&record, self.judges, self.step.observed, height_before) {
            Some(Obstacle::Missed(problem)) => self.end_after_misses(vec![(Weight::Doubt, problem)]),
            Some(Obstacle::Stalled(problem)) if !self.awaits_hang() => {
                self.judges.revise(self.log, &self.recorder.final_record(), Judge::judge);
                self.end([(Weight::Doubt, problem)]);
            }
            Some(Obstacle::Stalled(_)) | None => {}
        }
    }

    fn run(&mut self) {
        self.request(0..self.recorder.faults.len());
        match (
            self.recorder.phase,
            self.recorder.faults.iter().all(|fault| fault.heal_requested_at_ms.is_some()),
        ) {
            (Phase::Running, true) => self.enter(Phase::Recovering, "every fault has ended"),
            (Phase::Recovering, false) => self.enter(Phase::Running, "a fault was added"),
            _ => {}
        }
        let record = self.recorder.record();
        let has_settled = has_settled(&record, self.judges);
        if record.catches_up() {
            return;
        }
        self.judges.revise(self.log, &record, Judge::fail_for_hang);
        self.judges.revise(self.log, &record, Judge::judge);
        begin_checks(&record, self.judges);
        if has_settled && self.judges.iter().all(|judge| judge.waits_for_end() || judge.result.is_some()) {
            let mut recovered = self.judges.iter().filter_map(Judge::recovered_fault);
            let needs_new_block = recovered.any(|fault| record.may_have_stopped_after(fault));
            self.recorder.begin_audit(needs_new_block);
            self.audit();
        }
    }

    fn audit(&mut self) {
        let at_end = self.recorder.final_record();
        if !can_conclude(&self.recorder.record(), self.judges) {
            self.judges.miss_shorter_limits(self.log, &at_end);
        } else if !self.judges.keep_watching(&at_end) && !self.awaits_hang() {
            self.conclude();
        }
    }

    /// Returns whether a run that could end now has to wait, because a silent node may turn out to hang.
    fn awaits_hang(&mut self) -> bool {
        let record = self.recorder.record();
        let limit_ms = self.judges.iter().filter_map(|judge| judge.limit_for_hangs_ms(&record)).min();
        let suspect = record.stops.may_hang(&record).filter(|_| !self.judges.has_failed());
        let Some((node, limit_ms)) = suspect.zip(limit_ms) else { return false };
        if !std::mem::replace(&mut self.schedule.is_hang_announced, true) {
            let (name, needed) = (record.nodes.name(node), seconds(limit_ms + watch_ms(limit_ms)));
            let text = format!("{name} does not answer; it counts as hung after {needed} of silence");
            self.log.note(TimelineKind::Note, text);
        }
        true
    }
}

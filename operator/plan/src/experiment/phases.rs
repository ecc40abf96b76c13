//! The phases of a run: what each waits for, and what ends it.

use super::evidence::Need;
use super::exits::ExitObserved;
use super::faults::FaultState;
use super::halt::Halt;
use super::limits::{EARLIER_BLOCKS_MS, EXIT_GRACE_MS, PENDING_MS, PENDING_NOTE_MS, UNWATCHED_MS, watch_ms};
use super::log::{Log, seconds};
use super::nodes::NodeState;
use super::observed::{Observed, OtherFault};
use super::others::Others;
use super::outcome::Weight;
use super::reason::{Problem, Reason};
use super::record::Record;
use super::span::Span;
use super::{ExitStatus, ExpectationResult, Outcome, Phase, State, TimelineKind};
use crate::expectations::Judge;

impl State {
    fn enter(&mut self, log: &mut Log, phase: Phase, text: &str) {
        self.phase = phase;
        log.note(TimelineKind::Phase, format!("{phase}: {text}"));
    }

    /// Advances the current phase. The run may pass through several phases in one step. `height_before` is
    /// the chain's height at the previous step.
    pub(super) fn move_on(&mut self, log: &mut Log, height_before: u64, observed: &Observed) {
        let could_begin_steps = self.phase.is_after_baseline() && height_before > 0;
        if self.phase == Phase::Pending {
            self.pending(log, observed);
        }
        if self.phase == Phase::Baseline {
            self.baseline(log, observed);
        }
        if self.phase.is_after_baseline()
            && let Some(zero_ms) = self.zero_ms
        {
            self.see_triggers(log, observed, could_begin_steps.then_some(height_before));
            if self.ending.is_none() {
                self.run(log, zero_ms, observed);
            }
        }
    }

    fn pending(&mut self, log: &mut Log, observed: &Observed) {
        let now_ms = log.now_ms;
        if self.is_manual {
            self.zero_ms = Some(now_ms);
            self.enter(log, Phase::Running, "a manual fault starts at once");
        } else if self.awaits_first_start(log, observed) {
            // The crash points and their faults have time limits of their own.
            if let Some(problem) = self.exit_before_the_run(now_ms, observed) {
                self.end([(Weight::Doubt, problem)]);
            }
        } else if let Some(node) = self.nodes.list.iter().find(|node| !node.is_watched()) {
            let since_ms =
                self.faults.iter().filter_map(|fault| fault.healed_at_ms).fold(self.started_ms, u64::max);
            if (self.last_step_ms..now_ms).contains(&(self.started_ms + PENDING_NOTE_MS)) {
                let what = if node.up { "has not reported its blocks" } else { "does not run" };
                log.note(TimelineKind::Note, format!("waiting for {}, which {what}", node.name));
            }
            if let Some(problem) = self.exit_before_the_run(now_ms, observed) {
                self.end([(Weight::Doubt, problem)]);
            } else if now_ms.saturating_sub(since_ms) > PENDING_MS {
                let problem = self.not_ready_problem(node, now_ms, observed);
                if !self.awaits_hang(log) {
                    self.end([(Weight::Doubt, problem)]);
                }
            }
        } else if !self.awaits_earlier_blocks(now_ms) {
            self.zero_ms = Some(now_ms);
            self.baseline_heights = self.nodes.list.iter().map(|node| node.height).collect();
            self.nodes.forget_exits(now_ms);
            self.closing.need(self.nodes.height + 1);
            self.enter(log, Phase::Baseline, "all nodes up; waiting for finalized blocks");
        }
    }

    /// Returns the problem for a node that is still not watched at the end of Pending.
    fn not_ready_problem(&self, node: &NodeState, now_ms: u64, observed: &Observed) -> Problem {
        let what = match observed.nodes.iter().find(|seen| seen.name == node.name && seen.up) {
            None => "did not run",
            Some(seen) if seen.outruns_stream => {
                return self.record(now_ms, false).not_watched(&[node], Span::new(self.started_ms, now_ms));
            }
            Some(seen) if seen.final_height > 0 || seen.read_until_ms.is_some() || seen.is_mute => {
                "has answered, but netsplit could not read its newest blocks"
            }
            Some(_) => "never answered",
        };
        Problem::new(Reason::NodeNotReady, format!("{} {what} within {}", node.name, seconds(PENDING_MS)))
            .on_nodes([&node.name])
    }

    /// Returns whether Pending has to wait for the nodes' earlier blocks. Polls deliver these in batches,
    /// which in the baseline would count as progress and as the chain's pace.
    fn awaits_earlier_blocks(&mut self, now_ms: u64) -> bool {
        let is_reading = self.nodes.list.iter().any(|node| node.polls.has_never_caught_up());
        is_reading && now_ms < *self.reading_since_ms.get_or_insert(now_ms) + EARLIER_BLOCKS_MS
    }

    /// Describes a node that has exited and that only a user would start again, so that waiting is of no use.
    fn exit_before_the_run(&self, now_ms: u64, observed: &Observed) -> Option<Problem> {
        let is_long_ago = |since_ms: u64| now_ms > since_ms + EXIT_GRACE_MS;
        let stays_down = |node: &&NodeState| {
            node.stays_down_since_ms.is_some_and(is_long_ago) && !self.has_crashed_first_start(&node.name)
        };
        let name = &self.nodes.list.iter().find(stays_down)?.name;
        let seen = observed.nodes.iter().find(|seen| seen.name == *name)?;
        let describe = |status: &ExitStatus| {
            ExitObserved::cause_of(status, &seen.exits)
                .map_or_else(|| status.to_string(), ToString::to_string)
        };
        let how = seen.ending.as_ref().map_or_else(|| "for an unknown reason".to_owned(), describe);
        let text = format!("{name} has exited before the run ({how}): `netsplit restart {name}` starts it");
        Some(Problem::new(Reason::NodeNotReady, text).on_nodes([name]))
    }

    fn baseline(&mut self, log: &mut Log, observed: &Observed) {
        let now_ms = log.now_ms;
        let began_ms = self.zero_ms.unwrap_or(now_ms);
        let waited_ms = now_ms.saturating_sub(began_ms);
        if waited_ms < self.baseline_ms {
            return;
        }
        if self.last_step_ms < began_ms + self.baseline_ms {
            self.await_trailing_nodes();
        }
        let record = self.record(now_ms, false);
        let fresh_ms = record.fresh_ms();
        let stalled = self.nodes.list.iter().zip(&self.baseline_heights).find(|(node, height)| {
            let is_fresh = node.last_final_at_ms.is_some_and(|at| now_ms.saturating_sub(at) <= fresh_ms);
            node.up && node.is_honest() && (node.height <= **height || !is_fresh)
        });
        let none_runs = !self.nodes.list.iter().any(|node| node.up);
        let is_overdue = record.has_waited_enough(waited_ms - self.baseline_ms, 20);
        let wants_more =
            self.pace.is_unknown(self.block_time_ms) || self.awaits_earlier_transfers(now_ms, observed);
        if stalled.is_none() && !none_runs && (is_overdue || !wants_more) {
            // Faults are timed from the baseline's end, however long it took.
            self.zero_ms = Some(now_ms - self.baseline_ms);
            self.enter(log, Phase::Running, "every node finalizes blocks");
            return;
        }
        if is_overdue {
            let waited = seconds(waited_ms);
            let seen = match stalled {
                None => format!("no node runs after {waited}"),
                Some((node, height)) => match node.last_final_at_ms.filter(|_| node.height > *height) {
                    None => format!("no new final block on {} after {waited}", node.name),
                    Some(last_ms) => format!(
                        "after {waited}, the last final block on {} was {} old (limit {})",
                        node.name,
                        seconds(now_ms.saturating_sub(last_ms)),
                        seconds(fresh_ms)
                    ),
                },
            };
            let problem = self
                .no_progress_problem(Span::new(began_ms, now_ms), &seen, &observed.other_faults)
                .on_nodes(stalled.map(|(node, _)| &node.name));
            self.end_invalid(now_ms, vec![problem]);
        }
    }

    /// Makes the baseline wait for one more block from each node that has missed more than the newest one. Such a
    /// node may have just begun to hang, and a fault would then either cure it or be blamed for it.
    fn await_trailing_nodes(&mut self) {
        for (node, height) in self.nodes.list.iter().zip(&mut self.baseline_heights) {
            if node.height + 1 < self.nodes.height {
                *height = node.height;
            }
        }
    }

    /// Returns whether the baseline has to wait for transfers from before the run. A transfer that an earlier
    /// run has lost blocks the later transfers of its account until it is sent again, and that delay says
    /// nothing about the latency in this run.
    fn awaits_earlier_transfers(&self, now_ms: u64, observed: &Observed) -> bool {
        let lasts_ms = now_ms.saturating_sub(self.started_ms);
        let has_earlier =
            observed.load.as_ref().is_some_and(|load| load.waiting.at_least_ms(lasts_ms).total() > 0);
        has_earlier && self.expect.iter().any(Judge::is_latency)
    }

    /// Returns the problem for a baseline without progress. It names a fault from before the run in
    /// preference to the host, because that is the likelier cause and the user can heal it.
    fn no_progress_problem(&self, baseline: Span, seen: &str, others: &[OtherFault]) -> Problem {
        let why =
            format!("a node was not making progress in the baseline, so the run proves nothing: {seen}");
        if let Some(earlier) = Others::earlier(self.started_ms, others).next() {
            return Problem::new(Reason::NoProgressInBaseline, format!("{why}; {earlier}"));
        }
        let excuse = self.record(baseline.to_ms, false).invalidating_cause(baseline);
        Problem::new(Reason::NoProgressInBaseline, why).with_excuse(excuse)
    }

    /// Tells the expectations that the heal of a fault has begun, and which blocks show no recovery from it.
    pub(super) fn note_heal_request(&mut self, fault: usize) {
        // The validators may have agreed on the block at a halt before they stopped. Each new version then
        // executes that block by itself, even if the chain never makes another.
        let halts = self.faults.iter().filter_map(|fault| fault.halt.as_ref());
        let height = halts.filter_map(Halt::reached_height).fold(self.nodes.height, u64::max);
        self.expect.iter_mut().for_each(|judge| judge.heal_requested(fault, height));
    }

    /// Requests a fault or its heal, if that is due.
    pub(super) fn drive(&mut self, n: usize, log: &mut Log, zero_ms: u64, observed: &Observed) {
        let is_due = self.is_due(n, log, observed);
        let fault = &mut self.faults[n];
        let healing = fault.heal_requested_at_ms.is_some();
        fault.drive(log, zero_ms, is_due);
        if !healing && fault.heal_requested_at_ms.is_some() {
            self.note_heal_request(n);
        }
    }

    fn run(&mut self, log: &mut Log, zero_ms: u64, observed: &Observed) {
        // A fault may begin at the very step at which a killed node is seen running again.
        self.note_kills();
        for n in 0..self.faults.len() {
            self.drive(n, log, zero_ms, observed);
        }
        if self.faults.iter().any(|fault| fault.requested_at_ms == Some(log.now_ms)) {
            self.note_obstacles(log.now_ms);
        }
        self.note_suspensions(log.now_ms, &observed.other_faults);
        if self.phase == Phase::Running
            && self.faults.iter().all(|fault| fault.heal_requested_at_ms.is_some())
        {
            self.enter(log, Phase::Recovering, "every fault has ended");
        }
        let over = self.faults.iter().all(FaultState::is_over);
        let healed_ms = self.faults.iter().filter_map(|fault| fault.healed_at_ms).max();
        // A crash in a first start is healed before the baseline.
        let from_ms = healed_ms.unwrap_or_default().max(zero_ms + self.baseline_ms);
        let awaits_refusals = self.closing.began_ms.is_none()
            && self.load.awaits_recovery(log.now_ms, &self.nodes)
            && self.expect.iter().any(Judge::is_latency);
        let settled_ms = from_ms.saturating_add(self.settle_ms);
        let settled = over
            && !awaits_refusals
            && log.now_ms >= settled_ms
            && !self.awaits_replays(log.now_ms, settled_ms)
            && !self.awaits_new_version(log.now_ms);
        if self.record(log.now_ms, false).catches_up() {
            return;
        }
        self.revise(log, false, Judge::fail_for_hang);
        self.judge(log, false);
        self.begin_checks(log.now_ms);
        let decided = self.expect.iter().all(|judge| judge.waits_for_end() || judge.result.is_some());
        if settled && decided && !self.awaits_lost_blocks(log.now_ms, from_ms) {
            let record = self.record(log.now_ms, false);
            let needs_new_block = self
                .expect
                .iter()
                .filter_map(Judge::recovered_fault)
                .any(|fault| record.may_have_stopped_after(fault));
            self.closing.begin(log.now_ms, &self.nodes, needs_new_block);
            if !self.can_conclude(log.now_ms) {
                self.miss_shorter_limits(log);
            } else if !self.keeps_watching(log.now_ms) && !self.awaits_hang(log) {
                self.revise(log, true, Judge::miss_for_stopped_nodes);
                self.judge(log, true);
                self.conclude(log);
                self.doubt_overdue_shutdowns();
            }
        }
    }

    /// Keeps a run from passing if a shutdown was not graceful. Call it at the end, so that a failure still counts.
    fn doubt_overdue_shutdowns(&mut self) {
        let nodes = self.nodes.list.iter().filter(|_| !self.is_manual);
        let overdue: Vec<Problem> = nodes.filter_map(NodeState::overdue_shutdown).collect();
        self.end(overdue.into_iter().map(|problem| (Weight::Doubt, problem)));
    }

    /// Returns whether the final audit has to wait for the blocks that the chain may have made unseen. While the nodes
    /// replay them, their answers would make the audit's height too low.
    fn awaits_replays(&self, now_ms: u64, settled_ms: u64) -> bool {
        self.nodes.unseen_ms() > 0
            && self.closing.began_ms.is_none()
            && now_ms < settled_ms.saturating_add(UNWATCHED_MS)
            && !self.is_manual
            && !self.has_failed()
    }

    /// Returns whether the final audit has to wait for the first answer of an upgraded node. Without an expectation
    /// that sets a limit, a new version gets as long as a first start.
    fn awaits_new_version(&self, now_ms: u64) -> bool {
        let may_answer = |fault: &FaultState| {
            !fault.unanswered.is_empty()
                && fault.healed_at_ms.is_some_and(|at_ms| now_ms < at_ms + PENDING_MS)
        };
        self.expect.is_empty() && self.faults.iter().any(may_answer)
    }

    /// Returns whether the record is as complete as it will get.
    fn can_conclude(&self, now_ms: u64) -> bool {
        // More blocks or lines could not change the verdict.
        let has_failed = self.has_failed();
        let awaits_line = !has_failed && self.awaits_resume_line(now_ms);
        if awaits_line || self.faults.iter().any(|fault| fault.awaits_proof) {
            return false;
        }
        if self.is_manual {
            return self.without_effect().is_none();
        }
        // Each of these problems ends the run at a later step.
        if self.exits().next().is_some() || !self.falls.is_empty() || self.without_effect().is_some() {
            return false;
        }
        let record = self.record(now_ms, false);
        let has_blocks = record.evidence(&[Need::Blocks, Need::CaughtUp, Need::Load]).is_ok()
            && self.closing.lost_blocks(&record).is_none()
            && !self.awaits_voting_powers()
            && self.unproven_skip().is_none();
        let may_catch_up = self.stops.may_catch_up(&record, self.longest_limit_ms());
        let gives_up = self.closing.gives_up(&record) && !may_catch_up;
        let awaits_longer_limit =
            may_catch_up && !self.stops.longer_than(&record, 0, std::iter::empty()).is_empty();
        let is_final =
            has_blocks || (has_failed && self.closing.is_audited() && !awaits_longer_limit) || gives_up;
        is_final && self.expect.iter().all(|judge| judge.can_end(&record))
    }

    pub(super) fn judge(&mut self, log: &mut Log, at_end: bool) {
        self.revise(log, at_end, Judge::judge);
    }

    /// Applies `rule` to every expectation, and notes each result that it has decided or replaced.
    pub(super) fn revise(
        &mut self,
        log: &mut Log,
        at_end: bool,
        rule: impl Fn(&mut Judge, &Record<'_>) -> bool,
    ) {
        self.with_all_judges(log.now_ms, at_end, |judge, record| {
            if rule(judge, record) {
                let ExpectationResult { text, outcome, detail, .. } = judge.result();
                log.note(TimelineKind::Expectation, format!("{text}: {outcome}, {detail}"));
            }
        });
    }

    fn has_failed(&self) -> bool {
        self.expect.iter().any(Judge::has_failed)
    }

    /// Returns whether a run that could end now has to wait, because a silent node may turn out to hang.
    pub(super) fn awaits_hang(&mut self, log: &mut Log) -> bool {
        let record = self.record(log.now_ms, false);
        let limit_ms = self.expect.iter().filter_map(|judge| judge.limit_for_hangs_ms(&record)).min();
        let suspect = self.stops.may_hang(&record).filter(|_| !self.has_failed());
        let Some((node, limit_ms)) = suspect.zip(limit_ms) else { return false };
        if !std::mem::replace(&mut self.stops.is_hang_announced, true) {
            let (name, needed) = (self.nodes.name(node), seconds(limit_ms + watch_ms(limit_ms)));
            log.note(
                TimelineKind::Note,
                format!("{name} does not answer; it counts as hung after {needed} of silence"),
            );
        }
        true
    }

    /// Returns the longest limit that a node can still meet by catching up.
    fn longest_limit_ms(&self) -> u64 {
        let open = self.expect.iter().filter(|judge| !judge.has_failed());
        open.filter_map(Judge::limit_for_nodes_ms).max().unwrap_or(0)
    }

    /// Judges a stopped node by the shorter limits while the run waits for the longest. The node may have caught
    /// up by the end.
    fn miss_shorter_limits(&mut self, log: &mut Log) {
        let longest_ms = self.longest_limit_ms();
        self.revise(log, true, |judge, record| {
            judge.limit_for_nodes_ms().is_some_and(|limit_ms| limit_ms < longest_ms)
                && judge.result().outcome == Outcome::Passed
                && !judge.keeps_watching(record)
                && judge.miss_for_stopped_nodes(record)
        });
    }

    /// Returns whether the end has to wait, because an overload explains a miss that is still going on.
    fn keeps_watching(&mut self, now_ms: u64) -> bool {
        let mut keeps_watching = false;
        self.with_all_judges(now_ms, true, |judge, record| keeps_watching |= judge.keeps_watching(record));
        keeps_watching
    }

    pub(super) fn see_watches(&mut self, log: &mut Log, observed: &Observed, watched_ms: u64) {
        if self.is_watching() {
            self.with_all_judges(log.now_ms, false, |judge, record| {
                judge.see_watch(log, record, observed, watched_ms);
            });
        }
    }

    /// Calls `each` with the record for every expectation that is not decided yet.
    pub(super) fn with_judges(
        &mut self,
        now_ms: u64,
        at_end: bool,
        mut each: impl FnMut(&mut Judge, &Record<'_>),
    ) {
        self.with_all_judges(now_ms, at_end, |judge, record| {
            if judge.result.is_none() {
                each(judge, record);
            }
        });
    }

    pub(super) fn with_all_judges(
        &mut self,
        now_ms: u64,
        at_end: bool,
        mut each: impl FnMut(&mut Judge, &Record<'_>),
    ) {
        let mut judges = std::mem::take(&mut self.expect);
        let record = self.record(now_ms, at_end);
        for judge in &mut judges {
            each(judge, &record);
        }
        self.expect = judges;
    }

    pub(super) fn record(&self, now_ms: u64, at_end: bool) -> Record<'_> {
        Record {
            now_ms,
            last_step_ms: self.last_step_ms,
            started_ms: self.started_ms,
            zero_ms: self.zero_ms.unwrap_or(now_ms),
            running_ms: self.zero_ms.unwrap_or(now_ms) + self.baseline_ms,
            at_end,
            block_time_ms: self.block_time_ms,
            pace: &self.pace,
            finality: &self.finality,
            nodes: &self.nodes,
            faults: &self.faults,
            pressure: &self.pressure,
            history: &self.history,
            gaps: &self.gaps,
            others: &self.others,
            agreement: &self.agreement,
            validity: self.validity.as_ref(),
            load: &self.load,
            acceptance: &self.acceptance,
            stops: &self.stops,
            final_audit: &self.closing,
        }
    }
}

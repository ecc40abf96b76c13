//! Ends a run: decides its outcome, waits for the heals, and builds the verdict.

use serde::{Deserialize, Serialize};

use super::evidence::{Evidence, Need};
use super::exits::ExitEvent;
use super::history::Condition;
use super::limits::{AUDIT_FINALITIES, EXIT_GRACE_MS, PROOF_MS, REPORT_GRACE_MS};
use super::log::{Log, seconds};
use super::nodes::{Exit, NodeState};
use super::proven_misses::unnoticed_ms;
use super::reason::{Problem, Reason};
use super::span::Span;
use super::validity::Validity;
use super::{
    ExitMoment, ExpectationResult, Facts, NodeExit, Observed, Outcome, Phase, State, TimelineKind, Verdict,
};
use crate::expectations::{Judge, fork, fork_text, states_differ, states_text};

/// The end of a run whose outcome is known, but whose faults are still being healed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Ending {
    pub phase: Phase,
    pub problems: Vec<Problem>,
    /// The [conflict](State::conflict) that `problems` reports.
    conflict: Option<Problem>,
    /// How long the run has waited for the heals, excluding any time without an operator.
    waited_ms: u64,
}

/// How a run ends.
pub(super) enum End {
    Passed(Evidence),
    Failed(Vec<Problem>),
    Invalid(Vec<Problem>),
    Aborted(Problem),
}

/// The problems that may end a run early.
pub(super) struct EarlyProblems {
    /// A problem of the machine, after which nothing that the nodes do counts any more.
    pub spoiled: Option<Problem>,
    /// The faults or links that are not as configured.
    pub invalid: Vec<Problem>,
    pub abort: Option<Problem>,
}

impl State {
    /// Returns a problem if the chain has exceeded the limit of `abort` after the baseline.
    pub(super) fn exceeded_abort(&self, now_ms: u64) -> Option<Problem> {
        let abort = self.abort.filter(|_| self.phase.is_after_baseline())?;
        let limit_ms = abort.silent?.as_millis() as u64;
        let last_ms = self.nodes.advanced_at_ms().max(self.zero_ms)?;
        let silent_ms = now_ms.saturating_sub(last_ms);
        (silent_ms > limit_ms.saturating_add(REPORT_GRACE_MS)).then(|| {
            let silent = seconds(silent_ms);
            let text = format!("aborted: no block finalized for {silent} (limit `abort.silent`)");
            Problem::new(Reason::NoBlockFinalized, text)
        })
    }

    /// Ends the run early if nodes disagree, if a node has exited, or if there is a problem.
    pub(super) fn end_early(
        &mut self,
        log: &mut Log,
        EarlyProblems { spoiled, invalid, abort }: EarlyProblems,
    ) {
        // Only a problem of the machine excuses an exit. Any other problem, such as a failing load script,
        // may be a result of the exit.
        let has_exit = self.exits().next().is_some();
        // A run that has passed may still be waiting for its listeners.
        self.ending.take_if(|ending| has_exit && ending.phase == Phase::Passed);
        let spoiled = spoiled.filter(|spoiled| !has_exit || unnoticed_ms(&spoiled.reason).is_some());
        if let Some(conflict) = self.conflict() {
            // A conflict replaces any other outcome, but only once.
            if self.ending.as_ref().is_none_or(|ending| ending.conflict.as_ref() != Some(&conflict)) {
                self.end_by_conflict(log, conflict.clone());
                if let Some(ending) = &mut self.ending {
                    ending.conflict = Some(conflict);
                }
            }
        } else if self.ending.is_some() {
            // The outcome that was decided first stands.
        } else if self.listeners.has_problem() {
            // The verdict gets the listeners' problems at the very end.
            self.end(End::Invalid(spoiled.into_iter().collect()));
        } else if !self.misbehaviour.failures.is_empty() {
            self.end_by_misbehaviour(log.now_ms, spoiled);
        } else if let Some(abort) = abort {
            let failure = match abort.reason {
                Reason::Interrupted => None,
                _ => self.earlier_failure(log.now_ms, std::slice::from_ref(&abort)),
            };
            self.end(failure.unwrap_or(End::Aborted(abort)));
        } else if let Some(spoiled) = spoiled {
            self.end_invalid(log.now_ms, [spoiled].into_iter().chain(invalid).collect());
        } else if let Some(first_ms) = self.exits().map(|(_, exit)| exit.at_ms).min() {
            // An exit also breaks the proofs of faults, but the exit is the cause to report.
            if log.now_ms >= first_ms + EXIT_GRACE_MS {
                self.end(End::Failed(
                    self.exits().map(|(node, exit)| self.exit_problem(node, exit)).collect(),
                ));
            }
        } else if let Some(fall) = self.falls.problem(&self.record(log.now_ms, false)) {
            self.end(End::Failed(vec![fall]));
        } else if let Some(loss) = self.lost_blocks.failure.clone().filter(|_| !self.has_no_expectations()) {
            self.end(End::Failed(vec![loss]));
        } else if !invalid.is_empty() {
            self.end_invalid(log.now_ms, invalid);
        }
    }

    /// Ends the run because nodes disagree.
    fn end_by_conflict(&mut self, log: &mut Log, mut conflict: Problem) {
        let record = self.record(log.now_ms, false);
        if let Some(blocks) = self.agreement.conflict() {
            conflict = fork(blocks, &record).reworded(|text| format!("fork: {text}"));
        } else if let Some(states) = self.validity.as_ref().and_then(Validity::conflict) {
            conflict = states_differ(states, &record).reworded(|text| format!("different states: {text}"));
        }
        log.note(TimelineKind::Fork, conflict.text.as_str());
        // Miners that an overloaded host keeps apart fork just as they do in a partition.
        let depth = u64::from(self.finality.depth);
        let made =
            Span::new(log.now_ms.saturating_sub(AUDIT_FINALITIES * depth * self.block_time_ms), log.now_ms);
        let is_mined_fork = depth > 0 && self.agreement.conflict().is_some();
        if let Some(overload) = self.pressure.excuse(made.from_ms, made.to_ms).filter(|_| is_mined_fork) {
            let excused = conflict.with_excuse(Some(Problem::new(Reason::HostOverloaded, overload)));
            if let Some(failed) = self.ending.as_mut().filter(|ending| ending.phase == Phase::Failed) {
                failed.problems.push(excused);
            } else {
                self.end_invalid(log.now_ms, vec![excused]);
            }
            return;
        }
        self.with_judges(log.now_ms, false, |judge, record| {
            if judge.is_safety_property() {
                judge.judge(record);
            }
        });
        self.end(End::Failed(vec![conflict]));
    }

    /// Returns the nodes whose exits and crashes fail the run.
    fn nodes_that_must_not_exit(&self) -> impl Iterator<Item = &NodeState> {
        // An upgrade to a program that dies has not worked, whatever is expected of the chain.
        let upgrades = || self.faults.iter().any(|fault| fault.plan.effect.upgrade().is_some());
        let counts =
            !self.allow_exits && self.phase != Phase::Pending && (!self.has_no_expectations() || upgrades());
        self.nodes.list.iter().filter(move |node| counts && node.is_honest())
    }

    /// Returns the exits that fail the run.
    pub(super) fn exits(&self) -> impl Iterator<Item = (&NodeState, &Exit)> {
        self.nodes_that_must_not_exit().filter_map(|node| Some((node, node.exit.as_ref()?)))
    }

    /// Returns a problem for a shutdown that would have failed the run if a panic message had been found in
    /// its output.
    fn possible_crash(&self) -> Option<Problem> {
        let counts = |event: &&ExitEvent| {
            event.at_ms > self.nodes.exits_forgotten_at_ms
                && !self.had_failing_disk(event)
                && self.nodes_that_must_not_exit().any(|node| node.name == event.node)
        };
        let event = self.process_exits().iter().filter(|event| event.exit.may_have_crashed).find(counts)?;
        let doubt = match &event.exit.panic {
            Some(message) => format!(
                "it is not known how the process that logged this would have ended: {message}. Let no fault or script kill the \
                 node during its shutdown, and start it with `exec` if `ptrace` is forbidden"
            ),
            None if event.exit.out_of_memory_bytes.is_some() => "the kernel has killed a process for lack of memory at that time: \
                                                 give the node or its machine more memory"
                .to_owned(),
            None => "its output does not show whether it has panicked. Lines may have been changed, lost or repeated, \
                     there were too many to search, a fault or a script killed it, or `ptrace` was refused: let the \
                     node write its output directly \
                     and start it with `exec`, or raise the Chain's `gracePeriod` if it or a relay is slow"
                .to_owned(),
        };
        let text = format!(
            "{} may have crashed in its shutdown: {} {}, and {doubt}",
            event.node,
            event.exit.name(),
            event.exit.status
        );
        let is_killed = event.exit.out_of_memory_bytes.is_some();
        let reason = if is_killed { Reason::HostOutOfMemory } else { Reason::LogNotWhole };
        let mut problem = Problem::new(reason, text).on_nodes([&event.node]);
        problem.facts.process = Some(event.exit.process.clone());
        Some(problem)
    }

    fn had_failing_disk(&self, exit: &ExitEvent) -> bool {
        let node = self.nodes.list.iter().position(|node| node.name == exit.node);
        node.is_some_and(|node| self.history.was(node, Condition::FailingDisk, Span::at(exit.at_ms)))
    }

    fn exit_problem(&self, node: &NodeState, exit: &Exit) -> Problem {
        let moment = if exit.is_in_shutdown {
            ExitMoment::InShutdown
        } else if self.is_after_power_loss(&node.name, exit.at_ms) {
            ExitMoment::AfterPowerLoss
        } else {
            ExitMoment::DuringRun
        };
        let process = exit.process.as_ref();
        let facts = Box::new(Facts {
            nodes: vec![node.name.clone()],
            process: process.map(|process| process.process.clone()),
            message: process.and_then(|process| process.message().map(str::to_owned)),
            exit: Some(NodeExit {
                status: exit.how.clone(),
                moment,
                at_start: exit.is_at_start,
                at_ms: Some(exit.at_ms.saturating_sub(self.started_ms)),
                child_of: process.and_then(|process| process.child_of.clone()),
                kubelet_reason: None,
            }),
            ..Facts::default()
        });
        let text = facts.describe_exit().unwrap_or_default();
        Problem { facts, ..Problem::new(Reason::NodeExited, text) }
    }

    /// Returns a problem if two nodes have different blocks or states, or if a node has changed a final
    /// block. It leaves out the circumstances, so that it stays the same at later steps.
    fn conflict(&self) -> Option<Problem> {
        if let Some(fork) = self.agreement.conflict() {
            return Some(Problem::new(Reason::Fork, fork_text(fork, &self.nodes)));
        }
        let Some(conflict) = self.validity.as_ref().and_then(Validity::conflict) else {
            return self.closing.mismatch.clone();
        };
        Some(Problem::new(Reason::StatesDiffer, states_text(conflict, &self.nodes)))
    }

    pub(super) fn end(&mut self, end: End) {
        self.invalidate_for_other_powers();
        let (phase, problems) = match end {
            End::Passed(Evidence { .. }) => (Phase::Passed, Vec::new()),
            End::Failed(problems) => (Phase::Failed, problems),
            End::Invalid(problems) => (Phase::Invalid, problems),
            End::Aborted(problem) => (Phase::Aborted, vec![problem]),
        };
        self.ending = Some(Ending { phase, problems, conflict: None, waited_ms: 0 });
    }

    /// Returns a problem for each expectation that has this outcome.
    pub(super) fn problems_of(&self, outcome: Outcome) -> Vec<Problem> {
        let problem = |(index, result): (usize, ExpectationResult)| Problem {
            reason: result.reason.unwrap_or(Reason::Unspecified),
            text: format!("{}: {}", result.text, result.detail),
            expectation: Some(index),
            facts: result.facts,
        };
        let results = self.expect.iter().map(Judge::result).enumerate();
        results.filter(|(_, result)| result.outcome == outcome).map(problem).collect()
    }

    /// Derives the outcome from the expectations, all of which are judged.
    pub(super) fn conclude(&mut self, log: &mut Log) {
        self.invalidate_for_other_powers();
        self.invalidate_for_unknown_powers();
        let mut failed = self.problems_of(Outcome::Failed);
        let mut invalid = self.problems_of(Outcome::Invalid);
        invalid.extend(self.problems_of(Outcome::NotJudged));
        invalid.extend(self.possible_crash());
        invalid.extend(self.closing.doubt.clone());
        invalid.extend(self.lost_blocks.doubt.clone().filter(|_| !self.has_no_expectations()));
        invalid.extend(self.misbehaviour.doubt.clone());
        for node in self.nodes.list.iter().filter(|_| !self.has_no_expectations()) {
            match node.attack_acts {
                None => {}
                Some(0) => invalid.push(
                    Problem::new(
                        Reason::AttackNotSeen,
                        format!("{} is Byzantine, but has not attacked during the run", node.name),
                    )
                    .on_nodes([&node.name]),
                ),
                Some(acts) => {
                    log.note(TimelineKind::Note, format!("{} has attacked {acts} times", node.name));
                }
            }
        }
        let record = self.record(log.now_ms, true);
        failed.extend(self.closing.lost_blocks(&record));
        let mut needs: Vec<Need> =
            (0..self.faults.len()).flat_map(|n| [Need::Proof(n), Need::Heal(n), Need::Answers(n)]).collect();
        // A fork fails every run with expectations, so every such run has to rule out a fork.
        if !self.has_no_expectations() {
            needs.extend([Need::Blocks, Need::CaughtUp, Need::Load]);
        }
        needs.push(Need::Halts);
        let end = match record.evidence(&needs) {
            _ if !failed.is_empty() => End::Failed(failed.into_iter().chain(invalid).collect()),
            _ if !invalid.is_empty() => End::Invalid(invalid),
            Ok(evidence) => End::Passed(evidence),
            Err(missing) => End::Invalid(vec![missing]),
        };
        self.end(end);
    }

    /// Returns a remark if the host was busy when a user-defined check failed. The check fails on any host,
    /// but the reader should know about the overload.
    fn busy_host_remark(&self, now_ms: u64) -> Option<Problem> {
        let record = self.record(now_ms, true);
        let mut failed = self.expect.iter().filter(|judge| judge.result().outcome == Outcome::Failed);
        let overload = failed.find_map(|judge| judge.check()?.overload(&record))?;
        let text = format!("the host was busy when a check failed, which does not excuse it ({overload})");
        Some(Problem::new(Reason::HostOverloaded, text))
    }

    /// Returns the verdict once every fault is healed, or [`PROOF_MS`] have passed. It also waits for the
    /// nodes' listeners, if there are any.
    pub(super) fn finish(&mut self, log: &mut Log, watched_ms: u64, observed: &Observed) -> Option<Verdict> {
        let awaits_listeners = self.awaits_listeners();
        let ending = self.ending.as_mut()?;
        ending.waited_ms = ending.waited_ms.saturating_add(watched_ms);
        let phase = ending.phase;
        let out: Vec<&str> = self
            .faults
            .iter()
            .filter(|fault| fault.is_outstanding())
            .map(|fault| fault.plan.id.as_str())
            .collect();
        if awaits_listeners || (!out.is_empty() && ending.waited_ms <= PROOF_MS) {
            return None;
        }
        let mut problems = ending.problems.clone();
        let seen = |id: &str| observed.faults.iter().find(|seen| seen.id == id);
        for id in out.into_iter().filter(|id| seen(id).is_none_or(|seen| !seen.is_withdrawn)) {
            let text = format!("the heal of `{id}` was not confirmed: the fault ends with its lease");
            problems.push(Problem::new(Reason::FaultNotHealed, text).of_fault(id));
        }
        let nodes = || self.nodes.list.iter();
        let exits = nodes().filter_map(|node| Some(self.exit_problem(node, node.exit.as_ref()?)));
        let host =
            if phase == Phase::Passed { self.late_links.remark() } else { self.busy_host_remark(log.now_ms) };
        let excused = nodes().filter_map(|node| node.excused_exits.remark(&node.name));
        for remark in exits.chain(host).chain(self.lost_blocks_remarks()).chain(excused) {
            if problems.iter().all(|known| known.text != remark.text) {
                problems.push(remark);
            }
        }
        let zero_ms = self.zero_ms.unwrap_or(self.started_ms);
        let verdict = Verdict {
            phase,
            expectations: self.expect.iter().map(Judge::result).collect(),
            problems,
            lasted_ms: log.now_ms.saturating_sub(zero_ms),
        };
        let verdict = self.listeners.overrule(verdict);
        self.phase = verdict.phase;
        log.note(TimelineKind::Verdict, verdict.phase.as_str());
        self.verdict = Some(verdict.clone());
        Some(verdict)
    }
}

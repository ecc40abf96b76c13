//! Decides when a run ends, waits for its heals, and builds the verdict.

use super::evidence::Need;
use super::exits::ExitEvent;
use super::history::Condition;
use super::limits::{AUDIT_FINALITIES, EXIT_GRACE_MS, PROOF_MS, REPORT_GRACE_MS};
use super::log::{Log, seconds};
use super::nodes::{Exit, NodeState};
use super::outcome::Weight;
use super::proven_misses::unnoticed_ms;
use super::reason::{Problem, Reason};
use super::span::Span;
use super::{
    ExitMoment, ExpectationResult, Facts, NodeExit, Observed, Outcome, Phase, State, TimelineKind, Verdict,
};
use crate::expectations::{Judge, fork, states_differ};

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
        // A complete run may still be waiting for its listeners.
        self.ending.take_if(|ending| has_exit && ending.is_complete());
        let spoiled = spoiled.filter(|spoiled| !has_exit || unnoticed_ms(&spoiled.reason).is_some());
        self.end_by_conflict(log);
        if self.ending.is_some() {
            return;
        }
        let failures = self.failures_of_nodes(log.now_ms).filter(|_| spoiled.is_none());
        let awaits_exit = failures.as_ref().is_some_and(Vec::is_empty);
        let mut found = self.misbehaviour.problems(spoiled.as_ref());
        found.extend(abort.and_then(|abort| match abort.reason {
            Reason::Interrupted => Some((Weight::Interruption, abort)),
            _ => (!awaits_exit).then_some((Weight::Abort, abort)),
        }));
        found.extend(failures.into_iter().flatten().map(|failure| (Weight::Failure, failure)));
        // Any of those problems may also have broken the proofs of faults. The verdict gets the listeners' problems at
        // the very end.
        let has_cause = !found.is_empty() || awaits_exit || self.listeners.has_problem();
        let doubts = spoiled.into_iter().chain(invalid.into_iter().filter(|_| !has_cause));
        found.extend(doubts.map(|doubt| (Weight::Doubt, doubt)));
        if self.listeners.has_problem()
            || found.iter().any(|(weight, _)| !matches!(weight, Weight::Abort | Weight::Doubt))
        {
            self.end(found);
        } else if !found.is_empty() {
            self.end_after_misses(log.now_ms, found);
        }
    }

    /// Returns the exits, the lost blocks or the transaction that fail the run. The list is empty while the machine may
    /// still turn out to be the cause of an exit.
    fn failures_of_nodes(&self, now_ms: u64) -> Option<Vec<Problem>> {
        if let Some(first_ms) = self.exits().map(|(_, exit)| exit.at_ms).min() {
            let exits = self.exits().filter(|_| now_ms >= first_ms + EXIT_GRACE_MS);
            return Some(exits.map(|(node, exit)| self.exit_problem(node, exit)).collect());
        }
        let loss = || self.lost_blocks.failure.clone().filter(|_| !self.is_manual);
        let fall = self.falls.problem(&self.record(now_ms, false));
        let others = || self.closing.loss.clone().or_else(|| self.wrong_success.clone());
        fall.or_else(loss).or_else(others).map(|problem| vec![problem])
    }

    /// Ends the run if two nodes have different blocks or states, or if a node has changed a final block. That also
    /// applies to a run that is already ending.
    fn end_by_conflict(&mut self, log: &mut Log) {
        if self.ending.as_ref().is_some_and(|ending| ending.has_conflict) {
            return;
        }
        let record = self.record(log.now_ms, false);
        let fork = self
            .agreement
            .conflict()
            .map(|blocks| fork(blocks, &record).reworded(|text| format!("fork: {text}")));
        let states = || {
            let states = self.validity.as_ref()?.conflict()?;
            Some(states_differ(states, &record).reworded(|text| format!("different states: {text}")))
        };
        let Some(conflict) = fork.or_else(states).or_else(|| self.closing.mismatch.clone()) else { return };
        log.note(TimelineKind::Fork, conflict.text.as_str());
        // Miners that an overloaded host keeps apart fork just as they do in a partition.
        let depth = u64::from(self.finality.depth);
        let made_ms = log.now_ms.saturating_sub(AUDIT_FINALITIES * depth * self.block_time_ms);
        let is_mined_fork = depth > 0 && self.agreement.conflict().is_some();
        if let Some(overload) = self.pressure.excuse(made_ms, log.now_ms).filter(|_| is_mined_fork) {
            let excuse = Problem::new(Reason::HostOverloaded, overload);
            self.end_invalid(log.now_ms, vec![conflict.with_excuse(Some(excuse))]);
        } else {
            self.with_judges(log.now_ms, false, |judge, record| {
                if judge.is_safety_property() {
                    judge.judge(record);
                }
            });
            self.end([(Weight::Safety, conflict)]);
        }
        self.ending.get_or_insert_default().has_conflict = true;
    }

    /// Returns the nodes whose exits and crashes fail the run.
    fn nodes_that_must_not_exit(&self) -> impl Iterator<Item = &NodeState> {
        let counts = !self.allow_exits && !self.is_manual;
        let has_begun =
            |node: &NodeState| self.phase != Phase::Pending || self.has_crashed_first_start(&node.name);
        self.nodes.list.iter().filter(move |node| counts && node.is_honest() && has_begun(node))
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

    /// Ends the run with these problems, and with the expectations that have failed so far.
    pub(super) fn end(&mut self, found: impl IntoIterator<Item = (Weight, Problem)>) {
        self.invalidate_for_other_powers();
        let found: Vec<(Weight, Problem)> = found.into_iter().collect();
        // A conflict is also the result of `agreement` or `validity`.
        let has_conflict = found.iter().any(|(weight, _)| *weight == Weight::Safety);
        let mut misses = self.problems_of(Outcome::Failed);
        misses.retain(|miss| {
            !(has_conflict && miss.expectation.is_some_and(|n| self.expect[n].is_safety_property()))
        });
        let ending = self.ending.get_or_insert_default();
        for (weight, problem) in misses.into_iter().map(|miss| (Weight::Failure, miss)).chain(found) {
            ending.add(weight, problem);
        }
    }

    /// Returns a problem for each expectation that has this outcome.
    fn problems_of(&self, outcome: Outcome) -> Vec<Problem> {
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
        let mut invalid = self.problems_of(Outcome::Invalid);
        invalid.extend(self.problems_of(Outcome::NotJudged));
        invalid.extend(self.possible_crash());
        invalid.extend(self.closing.doubt.clone());
        invalid.extend(self.lost_blocks.doubt.clone().filter(|_| !self.is_manual));
        invalid.extend(self.misbehaviour.doubt.clone());
        invalid.extend(self.joins.doubt.clone());
        for node in self.nodes.list.iter().filter(|_| !self.is_manual) {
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
        let loss = self.closing.lost_blocks(&record).map(|loss| (Weight::Failure, loss));
        let mut needs: Vec<Need> =
            (0..self.faults.len()).flat_map(|n| [Need::Proof(n), Need::Heal(n), Need::Answers(n)]).collect();
        // A fork fails every judged run, so every such run has to rule out a fork.
        if !self.is_manual {
            needs.extend([Need::Blocks, Need::CaughtUp, Need::Load]);
        }
        needs.push(Need::Halts);
        let evidence =
            record.evidence(&needs).and_then(|evidence| self.unproven_skip().map_or(Ok(evidence), Err));
        self.end(loss.into_iter().chain(invalid.into_iter().map(|doubt| (Weight::Doubt, doubt))));
        let ending = self.ending.get_or_insert_default();
        match evidence {
            Ok(evidence) => ending.add_evidence(evidence),
            Err(missing) if ending.problems().next().is_none() => ending.add(Weight::Doubt, missing),
            // Missing evidence is usually a consequence of the other problems.
            Err(_) => {}
        }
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
        let out = self.faults.iter().filter(|fault| fault.is_outstanding());
        let out: Vec<&str> = out.map(|fault| fault.plan.id.as_str()).collect();
        if awaits_listeners || (!out.is_empty() && ending.waited_ms <= PROOF_MS) {
            return None;
        }
        let mut ending = ending.clone();
        let is_withdrawn = |id: &str| observed.faults.iter().any(|seen| seen.id == id && seen.is_withdrawn);
        let heals = out.into_iter().filter(|id| !is_withdrawn(id)).map(|id| {
            let text = format!("the heal of `{id}` was not confirmed: the fault ends with its lease");
            Problem::new(Reason::FaultNotHealed, text).of_fault(id)
        });
        let nodes = || self.nodes.list.iter();
        let exits = nodes().filter_map(|node| Some(self.exit_problem(node, node.exit.as_ref()?)));
        let host = if ending.phase() == Phase::Passed {
            self.late_links.remark()
        } else {
            self.busy_host_remark(log.now_ms)
        };
        let excused = nodes().filter_map(|node| node.excused_exits.remark(&node.name));
        let genesis = self.genesis_difference.as_deref().filter(|_| ending.phase() != Phase::Passed);
        let genesis = genesis.map(|text| Problem::new(Reason::GenesisDiffers, text));
        let blocks = self.lost_blocks_remarks();
        for remark in genesis.into_iter().chain(heals).chain(exits).chain(host).chain(blocks).chain(excused) {
            ending.add(Weight::Remark, remark);
        }
        let mut expectations: Vec<ExpectationResult> = self.expect.iter().map(Judge::result).collect();
        for problem in self.listeners.problems_for(&ending) {
            let failed = expectations.iter_mut().filter(|result| result.outcome == Outcome::Failed);
            failed.for_each(|result| result.invalidate(problem));
            ending.add(Weight::Interception, problem.clone());
        }
        self.phase = ending.phase();
        log.note(TimelineKind::Verdict, self.phase.as_str());
        let lasted_ms = log.now_ms.saturating_sub(self.zero_ms.unwrap_or(self.started_ms));
        let problems = ending.problems().cloned().collect();
        self.verdict = Some(Verdict { phase: self.phase, expectations, problems, lasted_ms });
        self.verdict.clone()
    }
}

//! The expectations of a run. Each keeps what it needs from earlier steps, but can only read the record.

use std::{collections::BTreeSet, ops::Deref};

use netsplit_spec::ValidExperiment;
use serde::{Deserialize, Serialize};

use super::{quorums::Quorums, soundness::Unsound};
use crate::{
    expectations::Judge,
    experiment::{
        ExpectationResult, Outcome, Phase, Problem, Reason, TimelineKind,
        log::Log,
        record::{
            step::{Change, Step},
            view::Record,
        },
    },
};

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Judges {
    list: Vec<Judge>,
    quorums: Quorums,
}

impl Deref for Judges {
    type Target = [Judge];

    fn deref(&self) -> &[Judge] {
        &self.list
    }
}

impl Judges {
    /// Returns the judges for the experiment's expectations that have none yet.
    pub fn missing(&self, experiment: &ValidExperiment) -> Vec<Judge> {
        let ids: Vec<String> = experiment.faults.iter().map(|fault| fault.id.clone()).collect();
        let judge = |(n, expected)| {
            let mut judge = Judge::new(n, expected, &ids);
            if experiment.without_after.contains(&n) {
                judge.add_earlier_turns(expected, &ids);
            }
            judge.add_awaited_faults(expected, experiment, &ids);
            judge
        };
        experiment.expect.iter().enumerate().skip(self.len()).map(judge).collect()
    }

    pub fn add(&mut self, judges: Vec<Judge>) {
        self.list.extend(judges);
    }

    pub fn all(&mut self) -> impl Iterator<Item = &mut Judge> {
        self.list.iter_mut()
    }

    pub fn undecided(&mut self) -> impl Iterator<Item = &mut Judge> {
        self.all().filter(|judge| judge.result.is_none())
    }

    /// Returns the faults about which an expectation is undecided.
    pub fn judged_faults(&self) -> BTreeSet<usize> {
        self.iter().flat_map(Judge::undecided_faults).collect()
    }

    pub fn see(&mut self, log: &mut Log, record: &Record<'_>, step: &Step<'_>) {
        self.see_changes(record, &step.changes);
        if step.has_voting_powers(record) {
            self.quorums.see(record, &self.list);
        }
        if record.phase.is_after_baseline() {
            self.undecided().for_each(|judge| judge.see(record, step.observed, &step.fresh));
            if !step.is_ending {
                self.all().for_each(|judge| judge.see_watch(log, record, step.observed, step.watched_ms));
            }
            return;
        }
        if record.phase == Phase::Baseline {
            self.undecided().for_each(|judge| judge.see_baseline(record, step.observed));
        }
        // The recovery from a crash in a first start precedes the baseline.
        self.revise(log, record, |judge, record| {
            let is_own = judge.recovery_faults().any(|fault| record.faults[fault].is_in_first_start());
            if is_own && judge.result.is_none() {
                judge.see(record, step.observed, &step.fresh);
            }
            is_own && (judge.fail_for_hang(record) || judge.judge(record))
        });
    }

    pub fn see_changes(&mut self, record: &Record<'_>, changes: &[Change]) {
        for change in changes {
            match *change {
                Change::HealRequested { fault, height } => {
                    self.all().for_each(|judge| judge.heal_requested(fault, height));
                }
                Change::LostAbove(height) => {
                    self.undecided().for_each(|judge| judge.forget_above(height, record));
                }
                Change::Advanced { height, before, time } => {
                    self.all().for_each(|judge| judge.advanced(height, before, time));
                }
            }
        }
    }

    /// Applies `rule` to every expectation, and notes each result that it has decided or replaced.
    pub fn revise(
        &mut self,
        log: &mut Log,
        record: &Record<'_>,
        rule: impl Fn(&mut Judge, &Record<'_>) -> bool,
    ) {
        for judge in self.all() {
            if rule(judge, record) {
                let ExpectationResult { text, outcome, detail, .. } = judge.result();
                log.note(TimelineKind::Expectation, format!("{text}: {outcome}, {detail}"));
            }
        }
    }

    /// Decides what a run that ends early has missed. A miss that `unsound` may have caused becomes Invalid.
    pub fn judge_misses_before(&mut self, record: &Record<'_>, unsound: Option<&Unsound>) {
        if record.phase.is_after_baseline() && !record.catches_up() {
            let sound_until_ms = unsound.map_or(record.now_ms, |unsound| unsound.since_ms);
            self.undecided().for_each(|judge| judge.fail_if_missed_by(record, sound_until_ms));
        }
        self.undecided().for_each(|judge| judge.fail_for_forbidden_line(record));
        if let Some(Unsound { since_ms, problem }) = unsound {
            self.all().for_each(|judge| judge.invalidate_after(*since_ms, problem));
        }
    }

    /// Judges a stopped node by the shorter limits while the run waits for the longest. The node may have caught
    /// up by the end.
    pub fn miss_shorter_limits(&mut self, log: &mut Log, record: &Record<'_>) {
        let longest_ms = self.longest_limit_ms();
        self.revise(log, record, |judge, record| {
            judge.limit_for_nodes_ms().is_some_and(|limit_ms| limit_ms < longest_ms)
                && judge.result().outcome == Outcome::Passed
                && !judge.keeps_watching(record)
                && judge.miss_for_stopped_nodes(record)
        });
    }

    /// Returns whether the end has to wait, because an overload explains a miss that is still going on.
    pub fn keep_watching(&mut self, record: &Record<'_>) -> bool {
        // Each judge has to begin its watch now, so none is skipped.
        self.all().fold(false, |any, judge| judge.keeps_watching(record) | any)
    }

    /// Returns the longest limit that a node can still meet by catching up.
    pub fn longest_limit_ms(&self) -> u64 {
        let open = self.iter().filter(|judge| !judge.has_failed());
        open.filter_map(Judge::limit_for_nodes_ms).max().unwrap_or(0)
    }

    pub fn has_failed(&self) -> bool {
        self.iter().any(Judge::has_failed)
    }

    pub fn awaits_voting_powers(&self) -> bool {
        self.quorums.awaits_voting_powers()
    }

    /// Returns the missed expectations, except those that depend on a quorum which was not as assumed.
    pub fn misses(&mut self) -> Vec<Problem> {
        self.quorums.invalidate_for_other_powers(&mut self.list);
        self.problems_of(Outcome::Failed)
    }

    /// Returns the expectations of a complete run that are neither met nor missed.
    pub fn doubts(&mut self, record: &Record<'_>) -> Vec<Problem> {
        self.quorums.invalidate_for_other_powers(&mut self.list);
        self.quorums.invalidate_for_unknown_powers(record, &mut self.list);
        [Outcome::Invalid, Outcome::NotJudged].into_iter().flat_map(|it| self.problems_of(it)).collect()
    }

    /// Returns a problem for each expectation that has this outcome.
    fn problems_of(&self, outcome: Outcome) -> Vec<Problem> {
        let problem = |(index, result): (usize, ExpectationResult)| Problem {
            reason: result.reason.unwrap_or(Reason::Unspecified),
            text: format!("{}: {}", result.text, result.detail),
            expectation: Some(index),
            facts: result.facts,
        };
        let results = self.iter().map(Judge::result).enumerate();
        results.filter(|(_, result)| result.outcome == outcome).map(problem).collect()
    }
}

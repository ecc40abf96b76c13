//! Without `after`, the expectations `stall`, `recover` and `converge` also cover the earlier repeats and
//! turns of their fault.
//!
//! A turn is judged only if its limit expires before the next turn begins. In a rapid series of faults, the
//! limit does not expire in time, and the turn says nothing about the chain.
//!
//! `recover` also covers the faults that its own fault `awaits`. If the chain does not recover from one of them,
//! its own fault never begins.

use std::collections::BTreeSet;

use netsplit_spec::{FaultId, ValidExpectation, ValidExperiment};
use serde::{Deserialize, Serialize};

use super::{Judge, Rule};
use crate::experiment::{ExpectationResult, Outcome, Problem, Reason, log::listed, record::view::Record};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EarlierTurns {
    /// The limit, if it counts from the heal. The limit of `stall` always expires during the fault.
    after_heal_ms: Option<u64>,
    /// The faults of all turns, whether or not they are decided.
    pub faults: BTreeSet<usize>,
    undecided: Vec<Turn>,
    /// The number of turns that have met the expectation.
    met: usize,
    /// The longest time that one of those turns took.
    slowest_ms: Option<u64>,
    not_judged: Vec<usize>,
    /// The first turn that has failed, or else the first that is Invalid.
    worst: Option<Decision>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Turn {
    /// The index of the turn's fault.
    fault: usize,
    /// The next turn, if it `awaits` this one. Otherwise the next turn follows in the list of faults.
    awaited_by: Option<usize>,
    judge: Judge,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Decision {
    pub result: ExpectationResult,
    pub at_ms: Option<u64>,
}

impl Judge {
    /// Makes a `recover` also cover the awaited faults that lead up to its own, back to the nearest fault that
    /// another `recover` refers to.
    pub fn add_awaited_faults(
        &mut self,
        own: &ValidExpectation,
        experiment: &ValidExperiment,
        ids: &[String],
    ) {
        let ValidExpectation::Recover { within, fault } = *own else { return };
        let opening = |n: usize| experiment.faults[n].before.as_ref().map_or(n, |point| point.opening(n));
        let mut next = opening(fault);
        let is_covered = |n: usize| {
            let mut all = experiment.expect.iter();
            all.any(|other| matches!(other, ValidExpectation::Recover { fault, .. } if *fault == n))
        };
        while let Some(trigger) = experiment.faults[next].trigger
            && let Some(fault) = trigger.predecessors(next).map(|all| *all.end())
            && !is_covered(fault)
        {
            if trigger.awaits().is_some() {
                let judge = Self::new(0, &ValidExpectation::Recover { within, fault }, ids);
                self.earlier.after_heal_ms = Some(within.as_millis() as u64);
                self.earlier.faults.insert(fault);
                self.earlier.undecided.retain(|turn| turn.fault != fault);
                self.earlier.undecided.push(Turn { fault, awaited_by: Some(next), judge });
            }
            next = opening(fault);
        }
        self.earlier.undecided.sort_by_key(|turn| turn.fault);
    }

    /// Returns whether this is a `recover` that has yet to judge a healed fault.
    pub fn awaits_recovery(&self, record: &Record<'_>) -> bool {
        let Rule::Recover(rule) = &self.rule else { return false };
        self.result.is_none()
            && (record.faults[rule.fault].healed_at_ms.is_some()
                || self.earlier.undecided.iter().any(|turn| turn.judge.awaits_recovery(record)))
    }

    /// Returns why a `recover` or one of its turns is Invalid.
    pub fn doubt_about_recovery(&self) -> Option<Problem> {
        let result = self.result.as_ref().or(self.earlier.worst.as_ref().map(|turn| &turn.result))?;
        let is_doubt = matches!(self.rule, Rule::Recover(_)) && result.outcome == Outcome::Invalid;
        let doubt = Problem::new(result.reason.clone().filter(|_| is_doubt)?, result.detail.as_str());
        Some(Problem { facts: result.facts.clone(), ..doubt })
    }
}

impl EarlierTurns {
    /// Returns the turns that come before the fault which the expectation `last` is about.
    pub fn before(last: &ValidExpectation, fault_ids: &[String]) -> Self {
        use ValidExpectation::{Converge, Recover, Stall};
        let (Stall { within, fault: last_fault }
        | Recover { within, fault: last_fault }
        | Converge { within, fault: last_fault }) = *last
        else {
            return Self::default();
        };
        let last_id = FaultId::parse(&fault_ids[last_fault]);
        if last_id.turn.is_none() {
            return Self::default();
        }
        let is_turn = |fault: &usize| FaultId::parse(&fault_ids[*fault]).is_repeat_of(last_id);
        let turn = |fault| {
            let expectation = match last {
                Stall { .. } => Stall { within, fault },
                Recover { .. } => Recover { within, fault },
                _ => Converge { within, fault },
            };
            Turn { fault, awaited_by: None, judge: Judge::new(0, &expectation, fault_ids) }
        };
        Self {
            after_heal_ms: (!matches!(last, Stall { .. })).then_some(within.as_millis() as u64),
            faults: (0..last_fault).filter(is_turn).collect(),
            undecided: (0..last_fault).filter(is_turn).map(turn).collect(),
            ..Self::default()
        }
    }

    /// Returns the judges of the turns that still need observations.
    pub fn judges(&mut self) -> impl Iterator<Item = &mut Judge> {
        self.undecided.iter_mut().map(|turn| &mut turn.judge).filter(|judge| judge.result.is_none())
    }

    pub fn undecided_faults(&self) -> impl Iterator<Item = usize> {
        self.undecided.iter().map(|turn| turn.fault)
    }

    pub fn are_watching(&self) -> bool {
        self.undecided.iter().any(|turn| turn.judge.is_watching())
    }

    pub fn are_decided(&self) -> bool {
        self.undecided.is_empty()
    }

    pub fn failure(&self) -> Option<&Decision> {
        self.worst.as_ref().filter(|miss| miss.result.outcome == Outcome::Failed)
    }

    pub fn judge(&mut self, record: &Record<'_>) {
        for mut turn in std::mem::take(&mut self.undecided) {
            turn.judge.judge(record);
            let next_ms = record.faults[turn.awaited_by.unwrap_or(turn.fault + 1)].requested_at_ms;
            let healed_ms = record.faults[turn.fault].healed_at_ms;
            let has_expired = self.after_heal_ms.is_none_or(|limit_ms| {
                healed_ms.is_some_and(|healed_ms| healed_ms + limit_ms <= next_ms.unwrap_or(record.now_ms))
            });
            let is_met = turn.judge.result.as_ref().is_some_and(|result| result.outcome == Outcome::Passed);
            let counts = has_expired || (is_met && turn.awaited_by.is_some());
            match turn.judge.result.clone() {
                _ if !counts && next_ms.is_some() => self.not_judged.push(turn.fault),
                Some(result) if counts => {
                    self.take(
                        record,
                        turn.fault,
                        Decision { result, at_ms: turn.judge.missed_at_ms },
                        next_ms,
                    );
                }
                _ => self.undecided.push(turn),
            }
        }
    }

    /// Records the decision for one turn. `next_ms` is when the next turn began.
    fn take(&mut self, record: &Record<'_>, fault: usize, mut turn: Decision, next_ms: Option<u64>) {
        // Other faults can pause a node's limit until the next turn has begun.
        let was_extended = self.after_heal_ms.is_some()
            && next_ms.is_some_and(|next_ms| turn.at_ms > Some(next_ms))
            && !matches!(turn.result.reason, Some(Reason::NodeNotWatched | Reason::ObserverBehind));
        if turn.result.outcome == Outcome::Passed {
            self.met += 1;
            self.slowest_ms = self.slowest_ms.max(turn.result.measured_ms);
        } else if was_extended || turn.result.reason == Some(Reason::AllNodesHeld) {
            self.not_judged.push(fault);
        } else if self.worst.is_none() || (self.failure().is_none() && turn.result.outcome == Outcome::Failed)
        {
            turn.result.detail = format!("in `{}`: {}", record.faults[fault].plan.id, turn.result.detail);
            self.worst = Some(turn);
        }
    }

    /// Adds these turns to the result of the last one.
    pub fn add_to(&self, record: &Record<'_>, last: &mut ExpectationResult) {
        if last.outcome != Outcome::Passed {
            return;
        }
        if let Some(Decision { result, .. }) = &self.worst {
            *last = ExpectationResult {
                text: last.text.clone(),
                expected: last.expected.clone(),
                ..result.clone()
            };
            return;
        }
        last.measured_ms = last.measured_ms.max(self.slowest_ms);
        if self.met > 0 {
            let turns = if self.met == 1 { "turn" } else { "turns" };
            last.detail = format!("{}; also met in {} earlier {turns}", last.detail, self.met);
        }
        if !self.not_judged.is_empty() {
            let names =
                listed(self.not_judged.iter().map(|fault| format!("`{}`", record.faults[*fault].plan.id)));
            last.detail =
                format!("{}; not judged, because other faults left too little time: {names}", last.detail);
        }
    }
}

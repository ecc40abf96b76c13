//! Without `after`, the expectations `stall`, `recover` and `converge` also cover the earlier repeats and
//! turns of their fault.
//!
//! A turn is judged only if its limit expires before the next turn begins. In a rapid series of faults, the
//! limit does not expire in time, and the turn says nothing about the chain.

use netsplit_spec::ValidExpectation;
use serde::{Deserialize, Serialize};

use super::Judge;
use crate::experiment::{ExpectationResult, Outcome, Reason, log::listed, record::Record};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EarlierTurns {
    /// The limit, if it counts from the heal. The limit of `stall` always expires during the fault.
    after_heal_ms: Option<u64>,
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
    /// The index of the turn's fault. The next turn follows it in the list of faults.
    fault: usize,
    judge: Judge,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Decision {
    pub result: ExpectationResult,
    pub at_ms: Option<u64>,
}

impl EarlierTurns {
    /// Returns the turns that come before the fault which the expectation `last` is about.
    pub fn before(last: &ValidExpectation, fault_ids: &[String], nodes: usize) -> Self {
        use ValidExpectation::{Converge, Recover, Stall};
        let (Stall { within, fault: last_fault }
        | Recover { within, fault: last_fault }
        | Converge { within, fault: last_fault }) = *last
        else {
            return Self::default();
        };
        let Some((name, _)) = fault_ids[last_fault].split_once('/') else { return Self::default() };
        let is_turn =
            |fault: &usize| fault_ids[*fault].split_once('/').is_some_and(|(other, _)| other == name);
        let turn = |fault| {
            let expectation = match last {
                Stall { .. } => Stall { within, fault },
                Recover { .. } => Recover { within, fault },
                _ => Converge { within, fault },
            };
            Turn { fault, judge: Judge::new(0, &expectation, fault_ids, nodes) }
        };
        Self {
            after_heal_ms: (!matches!(last, Stall { .. })).then_some(within.as_millis() as u64),
            undecided: (0..last_fault).filter(is_turn).map(turn).collect(),
            ..Self::default()
        }
    }

    /// Returns the judges of the turns that still need observations.
    pub fn judges(&mut self) -> impl Iterator<Item = &mut Judge> {
        self.undecided.iter_mut().map(|turn| &mut turn.judge).filter(|judge| judge.result.is_none())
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
            let next_ms = record.faults[turn.fault + 1].requested_at_ms;
            let healed_ms = record.faults[turn.fault].healed_at_ms;
            let has_expired = self.after_heal_ms.is_none_or(|limit_ms| {
                healed_ms.is_some_and(|healed_ms| healed_ms + limit_ms <= next_ms.unwrap_or(record.now_ms))
            });
            match turn.judge.result.clone() {
                _ if !has_expired && next_ms.is_some() => self.not_judged.push(turn.fault),
                Some(result) if has_expired => {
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
            && turn.result.reason != Some(Reason::NodeNotWatched);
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
            *last = ExpectationResult { text: last.text.clone(), ..result.clone() };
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

//! Checks that the quorums on which expectations depend were as the run has assumed.
//!
//! A node that is down or cut off learns of a change only once it has caught up, and not every Chain lets another node
//! report for it. Each *division* of the nodes by faults is therefore checked afterwards: the same side must have had a
//! quorum with any power between the lowest and the highest that each node has had around that time.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use netsplit_spec::{Finality, NodeIndex};
use serde::{Deserialize, Serialize};

use crate::{
    Effect,
    expectations::{Judge, QuorumNeed},
    experiment::{
        Outcome, Problem, Reason,
        record::{chain::voting_power::Readings, faults::reach, view::Record},
    },
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Quorums {
    /// The divisions that matter to an expectation, and that not all nodes have caught up with.
    divisions: Vec<Division>,
    /// The reason why an expectation's result may be wrong, by the expectation's index.
    doubts: BTreeMap<usize, Doubt>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Division {
    /// The nodes of each side, and whether the run has assumed that they have a quorum.
    sides: Vec<(Vec<NodeIndex>, bool)>,
    /// The indexes of the expectations whose results depend on that.
    judges: BTreeSet<usize>,
    /// The chain's height when the division ended.
    end_height: Option<u64>,
    /// The lowest and the highest confirmed power of each node since the division began.
    ranges: Vec<Option<(u64, u64)>>,
}

impl Division {
    fn widen_ranges(&mut self, nodes: &[Readings]) {
        self.ranges.resize(nodes.len(), None);
        for (range, readings) in self.ranges.iter_mut().zip(nodes) {
            let widen = |now: u64| range.map_or((now, now), |(low, high)| (low.min(now), high.max(now)));
            *range = readings.power().map(widen);
        }
    }

    /// Describes a side whose quorum may have been other than the run has assumed.
    fn uncertainty(&self, record: &Record<'_>) -> Option<String> {
        let ranges: Vec<(u64, u64)> = self.ranges.iter().copied().collect::<Option<_>>()?;
        let fraction = record.finality.fraction?;
        let (side, _) = self.sides.iter().find(|(side, is_assumed)| {
            // The powers that speak most against the assumption.
            let power = |node: NodeIndex| {
                let (low, high) = ranges[node];
                (if side.contains(&node) == *is_assumed { low } else { high }) as usize
            };
            let own: usize = side.iter().copied().map(power).sum();
            (own >= fraction.of((0..ranges.len()).map(power).sum())) != *is_assumed
        })?;
        let mut side = side.clone();
        side.sort_unstable();
        let names = record.nodes.with_chains(&side);
        Some(format!(
            "the voting powers changed or were learned too late to tell whether {names} had one during a fault"
        ))
    }

    /// Returns a node that has not reported its power for the blocks up to the end of a self.
    fn unconfirmed_node(&self, record: &Record<'_>) -> Option<NodeIndex> {
        record.powers.nodes.iter().zip(&record.nodes.list).position(|(readings, node)| {
            let heights = readings.confirmed_height().zip(self.end_height);
            // A node that a fault keeps down will report once it is back.
            let is_gone = node.is_known_down() && !node.is_down_as_asked();
            heights.is_none_or(|(confirmed, end)| confirmed < end && !is_gone)
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Doubt {
    text: String,
    /// Whether a met expectation is in doubt too, and not only a missed one.
    includes_pass: bool,
}

fn has_quorum(finality: &Finality, side: &[NodeIndex]) -> bool {
    finality.quorum.is_some_and(|quorum| finality.votes(side) >= quorum)
}

impl Quorums {
    pub fn see(&mut self, record: &Record<'_>, all: &[Judge]) {
        self.see_division(record, all);
        self.check_divisions(record);
    }

    /// Records how the faults divide the nodes now, and which expectations depend on that.
    fn see_division(&mut self, record: &Record<'_>, all: &[Judge]) {
        let in_force =
            record.faults.iter().enumerate().filter_map(|(n, fault)| Some((n, fault.effect(record.now_ms)?)));
        let (faults, effects): (Vec<usize>, Vec<Cow<'_, Effect>>) =
            in_force.filter(|(_, effect)| effect.cut().is_some() || effect.process().is_some()).unzip();
        let effects: Vec<&Effect> = effects.iter().map(Cow::as_ref).collect();
        let sides = if faults.is_empty() { Vec::new() } else { reach::sides(&record.nodes.list, &effects) };
        let goes_on = |finality: &Finality| sides.iter().any(|side| has_quorum(finality, side));
        let changed = record
            .powers
            .declared
            .as_ref()
            .map(goes_on)
            .filter(|declared| *declared != goes_on(&record.finality));
        let needs = all.iter().enumerate().filter(|_| !sides.is_empty());
        let needs: Vec<_> =
            needs.filter_map(|(n, judge)| Some((n, judge.quorum_need(record, &faults)?))).collect();

        // An expectation that fits the stakes may be one that no correct chain can meet with its actual powers.
        for (judge, need) in &needs {
            let (text, includes_pass) = match (changed, need) {
                (Some(true), QuorumNeed::Present) => {
                    ("no side had a quorum by its voting power, but one has by its stakes", false)
                }
                (Some(false), QuorumNeed::Absent) => {
                    ("one side had a quorum by its voting power, but none has by its stakes", true)
                }
                _ => continue,
            };
            self.doubts.entry(*judge).or_insert_with(|| Doubt { text: text.to_owned(), includes_pass });
        }
        let sides: Vec<_> =
            sides.iter().map(|side| (side.clone(), has_quorum(&record.finality, side))).collect();
        let judges = needs.into_iter().map(|(judge, _)| judge);
        match self.divisions.last_mut().filter(|last| last.end_height.is_none()) {
            Some(last) if last.sides == sides => last.judges.extend(judges),
            last => {
                if let Some(last) = last {
                    last.end_height = Some(record.nodes.height);
                }
                let judges: BTreeSet<usize> = judges.collect();
                if !judges.is_empty() {
                    self.divisions.push(Division { sides, judges, end_height: None, ranges: Vec::new() });
                }
            }
        }
    }

    /// Records a doubt for each division whose quorum is uncertain, and forgets those that need no more answers.
    fn check_divisions(&mut self, record: &Record<'_>) {
        let mut divisions = std::mem::take(&mut self.divisions);
        divisions.retain_mut(|division| {
            division.widen_ranges(&record.powers.nodes);
            let Some(text) = division.uncertainty(record) else {
                return division.unconfirmed_node(record).is_some();
            };
            let doubt = Doubt { text, includes_pass: true };
            self.doubts.extend(division.judges.iter().map(|judge| (*judge, doubt.clone())));
            false
        });
        self.divisions = divisions;
    }

    /// Returns whether further answers may still decide whether an expectation is valid.
    pub fn awaits_voting_powers(&self) -> bool {
        !self.divisions.is_empty()
    }

    /// Invalidates the results that depend on a quorum which was uncertain, or other than the stakes say.
    pub fn invalidate_for_other_powers(&self, all: &mut [Judge]) {
        for (judge, Doubt { text, includes_pass }) in self.doubts.clone() {
            let outcomes: &[Outcome] =
                if includes_pass { &[Outcome::Failed, Outcome::Passed] } else { &[Outcome::Failed] };
            invalidate_quorum(&mut all[judge], outcomes, &text);
        }
    }

    /// Invalidates the passes that depend on a power which was never reported. A miss stands, because a node that
    /// never recovers cannot report its power either.
    pub fn invalidate_for_unknown_powers(&mut self, record: &Record<'_>, all: &mut [Judge]) {
        for division in std::mem::take(&mut self.divisions) {
            let Some(node) = division.unconfirmed_node(record) else { continue };
            let unread =
                || format!("{} has not reported its voting power since a fault", record.nodes.name(node));
            let why = record.powers.nodes[node].error.clone().unwrap_or_else(unread);
            for judge in division.judges {
                invalidate_quorum(&mut all[judge], &[Outcome::Passed], &why);
            }
        }
    }
}

fn invalidate_quorum(judge: &mut Judge, outcomes: &[Outcome], why: &str) {
    if let Some(result) = judge.result.as_mut().filter(|result| outcomes.contains(&result.outcome)) {
        result.invalidate(&Problem::new(
            Reason::QuorumUnknown,
            format!("the result depends on a quorum: {why}"),
        ));
    }
}

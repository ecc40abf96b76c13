//! Follows the voting power that the nodes report, and computes quorums from it.
//!
//! A node that is down or cut off learns of a change only once it has caught up, and not every Chain lets another node
//! report for it. Each *division* of the nodes by faults is therefore checked afterwards: the same side must have had a
//! quorum with any power between the lowest and the highest that each node has had around that time.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet, VecDeque},
};

use netsplit_spec::{Finality, NodeIndex};
use serde::{Deserialize, Serialize};

use super::{
    Observed, Outcome, Phase, Problem, Reason, State, TimelineKind, history::Condition, log::Log, reach,
};
use crate::{Effect, expectations::QuorumNeed};

/// The number of answers that confirm a power. A node that has just started may not know its power yet.
const CONFIRMATIONS: usize = 3;

/// The latest answer about a node's voting power.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerObserved {
    pub asked_at_ms: u64,
    /// The final height of the node that has answered.
    pub height: u64,
    /// Whether the answer is from the node that is furthest ahead, because this one has fallen behind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_from_peer: bool,
    /// The power, or the reason why the answer has none.
    pub power: Result<u64, String>,
}

/// A node's declared stake, and the voting power that it reports.
#[derive(Clone, Copy, Debug)]
pub struct Voter<'a> {
    pub name: &'a str,
    pub stake: u64,
    pub power: u64,
}

impl Voter<'_> {
    /// Describes the first powers that are not proportional to the stakes.
    pub fn disproportion(voters: &[Self]) -> Option<String> {
        if let Some(voter) = voters.iter().find(|voter| (voter.power == 0) != (voter.stake == 0)) {
            return Some(voter.describe());
        }
        let first = voters.iter().find(|voter| voter.stake > 0)?;
        let product = |one: &Self, other: &Self| u128::from(one.power) * u128::from(other.stake);
        let other = voters.iter().find(|other| product(first, other) != product(other, first))?;
        Some(format!("{}, but {}", first.describe(), other.describe()))
    }

    fn describe(&self) -> String {
        format!("{} has the voting power {} for a stake of {}", self.name, self.power, self.stake)
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct VotingPowers {
    /// One entry for each node. The list is empty if the chain does not report voting power.
    nodes: Vec<Readings>,
    /// The quorum by the declared stakes, once the reported powers have replaced it.
    declared: Option<Finality>,
    /// The divisions that matter to an expectation, and that not all nodes have caught up with.
    divisions: Vec<Division>,
    /// The reason why an expectation's result may be wrong, by the expectation's index.
    doubts: BTreeMap<usize, Doubt>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Readings {
    asked_at_ms: u64,
    /// The chain's height when the node was last away. Up to that height, the node is still catching up.
    away_height: u64,
    /// The height and the power of the latest answers, oldest first.
    recent: VecDeque<(u64, u64)>,
    /// Why the latest answer had no power.
    error: Option<String>,
}

impl Readings {
    fn see(&mut self, seen: &PowerObserved) {
        self.asked_at_ms = seen.asked_at_ms;
        self.error = seen.power.clone().err();
        if let Some(power) =
            seen.power.as_ref().ok().filter(|_| seen.is_from_peer || seen.height > self.away_height)
        {
            self.recent.push_back((seen.height, *power));
            self.recent.drain(..self.recent.len().saturating_sub(2 * CONFIRMATIONS - 1));
        }
    }

    /// Returns the median of the latest answers, which ignores stray ones but follows a power that keeps changing.
    fn power(&self) -> Option<u64> {
        let mut powers: Vec<u64> = self.recent.iter().map(|(_, power)| *power).collect();
        powers.sort_unstable();
        powers.get(powers.len() / 2).copied().filter(|_| powers.len() >= CONFIRMATIONS)
    }

    /// Returns the height up to which [`Self::power`] has followed the node's answers.
    fn confirmed_height(&self) -> Option<u64> {
        let power = self.power()?;
        let back = if self.recent.back()?.1 == power { 1 } else { CONFIRMATIONS };
        Some(self.recent[self.recent.len() - back].0)
    }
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

impl State {
    /// Call this at each step, once the step's blocks are recorded.
    pub(super) fn see_voting_powers(&mut self, log: &mut Log, observed: &Observed) {
        if observed.voting_powers.is_empty() || self.is_manual || self.ending.is_some() {
            return;
        }
        self.powers.nodes.resize_with(self.nodes.list.len(), Readings::default);
        for (index, (node, seen)) in self.nodes.list.iter().zip(&observed.voting_powers).enumerate() {
            let readings = &mut self.powers.nodes[index];
            let is_suspended = self.history.is(index, Condition::Suspended);
            let is_away = self.phase == Phase::Pending || is_suspended || !node.is_watched();
            if is_away {
                readings.away_height = self.nodes.height;
            }
            let new = seen.as_ref().filter(|seen| seen.asked_at_ms != readings.asked_at_ms);
            if let Some(seen) = new.filter(|seen| seen.is_from_peer || !is_away) {
                readings.see(seen);
            }
        }
        self.adopt_powers(log);
        self.see_division(log.now_ms);
        self.check_divisions();
    }

    /// Computes the quorum from the reported powers, if they differ from the votes that the run has counted so far.
    fn adopt_powers(&mut self, log: &mut Log) {
        let powers: Option<Vec<u64>> = self.powers.nodes.iter().map(Readings::power).collect();
        let (Some(powers), Some(fraction)) = (powers, self.finality.fraction) else { return };
        let voter = |(node, power): (NodeIndex, &u64)| Voter {
            name: self.nodes.name(node),
            stake: self.finality.votes([&node]) as u64,
            power: *power,
        };
        let voters: Vec<_> = powers.iter().enumerate().map(voter).collect();
        let Some(difference) = Voter::disproportion(&voters) else { return };
        if self.powers.declared.is_none() {
            log.note(TimelineKind::Note, format!("{difference}; quorums now follow the reported powers"));
            self.powers.declared = Some(self.finality.clone());
        }
        let voters =
            powers.into_iter().map(|power| power as usize).enumerate().filter(|(_, power)| *power > 0);
        (self.finality.makers, self.finality.stakes) = voters.unzip();
        self.finality.quorum = Some(fraction.of(self.finality.stakes.iter().sum()));
    }

    /// Records how the faults divide the nodes now, and which expectations depend on that.
    fn see_division(&mut self, now_ms: u64) {
        let in_force =
            self.faults.iter().enumerate().filter_map(|(n, fault)| Some((n, fault.effect(now_ms)?)));
        let (faults, effects): (Vec<usize>, Vec<Cow<'_, Effect>>) =
            in_force.filter(|(_, effect)| effect.cut().is_some() || effect.process().is_some()).unzip();
        let effects: Vec<&Effect> = effects.iter().map(Cow::as_ref).collect();
        let sides = if faults.is_empty() { Vec::new() } else { reach::sides(&self.nodes.list, &effects) };
        let goes_on = |finality: &Finality| sides.iter().any(|side| has_quorum(finality, side));
        let changed = self
            .powers
            .declared
            .as_ref()
            .map(goes_on)
            .filter(|declared| *declared != goes_on(&self.finality));
        let record = self.record(now_ms, false);
        let needs = self.expect.iter().enumerate().filter(|_| !sides.is_empty());
        let needs: Vec<_> =
            needs.filter_map(|(n, judge)| Some((n, judge.quorum_need(&record, &faults)?))).collect();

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
            self.powers
                .doubts
                .entry(*judge)
                .or_insert_with(|| Doubt { text: text.to_owned(), includes_pass });
        }
        let sides: Vec<_> =
            sides.iter().map(|side| (side.clone(), has_quorum(&self.finality, side))).collect();
        let judges = needs.into_iter().map(|(judge, _)| judge);
        match self.powers.divisions.last_mut().filter(|last| last.end_height.is_none()) {
            Some(last) if last.sides == sides => last.judges.extend(judges),
            last => {
                if let Some(last) = last {
                    last.end_height = Some(self.nodes.height);
                }
                let judges: BTreeSet<usize> = judges.collect();
                if !judges.is_empty() {
                    self.powers.divisions.push(Division {
                        sides,
                        judges,
                        end_height: None,
                        ranges: Vec::new(),
                    });
                }
            }
        }
    }

    /// Records a doubt for each division whose quorum is uncertain, and forgets those that need no more answers.
    fn check_divisions(&mut self) {
        let mut divisions = std::mem::take(&mut self.powers.divisions);
        divisions.retain_mut(|division| {
            division.widen_ranges(&self.powers.nodes);
            let Some(text) = self.uncertainty(division) else {
                return self.unconfirmed_node(division).is_some();
            };
            let doubt = Doubt { text, includes_pass: true };
            self.powers.doubts.extend(division.judges.iter().map(|judge| (*judge, doubt.clone())));
            false
        });
        self.powers.divisions = divisions;
    }

    /// Describes a side whose quorum may have been other than the run has assumed.
    fn uncertainty(&self, division: &Division) -> Option<String> {
        let ranges: Vec<(u64, u64)> = division.ranges.iter().copied().collect::<Option<_>>()?;
        let fraction = self.finality.fraction?;
        let (side, _) = division.sides.iter().find(|(side, is_assumed)| {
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
        let names = self.nodes.with_chains(&side);
        Some(format!(
            "the voting powers changed or were learned too late to tell whether {names} had one during a fault"
        ))
    }

    /// Returns a node that has not reported its power for the blocks up to the end of a division.
    fn unconfirmed_node(&self, division: &Division) -> Option<NodeIndex> {
        self.powers.nodes.iter().zip(&self.nodes.list).position(|(readings, node)| {
            let heights = readings.confirmed_height().zip(division.end_height);
            // A node that a fault keeps down will report once it is back.
            let is_gone = node.is_known_down() && !node.is_down_as_asked();
            heights.is_none_or(|(confirmed, end)| confirmed < end && !is_gone)
        })
    }

    /// Returns whether further answers may still decide whether an expectation is valid.
    pub(super) fn awaits_voting_powers(&self) -> bool {
        !self.powers.divisions.is_empty()
    }

    /// Invalidates the results that depend on a quorum which was uncertain, or other than the stakes say.
    pub(super) fn invalidate_for_other_powers(&mut self) {
        for (judge, Doubt { text, includes_pass }) in self.powers.doubts.clone() {
            let outcomes: &[Outcome] =
                if includes_pass { &[Outcome::Failed, Outcome::Passed] } else { &[Outcome::Failed] };
            self.invalidate_quorum(judge, outcomes, &text);
        }
    }

    /// Invalidates the passes that depend on a power which was never reported. A miss stands, because a node that
    /// never recovers cannot report its power either.
    pub(super) fn invalidate_for_unknown_powers(&mut self) {
        for division in std::mem::take(&mut self.powers.divisions) {
            let Some(node) = self.unconfirmed_node(&division) else { continue };
            let unread =
                || format!("{} has not reported its voting power since a fault", self.nodes.name(node));
            let why = self.powers.nodes[node].error.clone().unwrap_or_else(unread);
            for judge in division.judges {
                self.invalidate_quorum(judge, &[Outcome::Passed], &why);
            }
        }
    }

    fn invalidate_quorum(&mut self, judge: usize, outcomes: &[Outcome], why: &str) {
        if let Some(result) =
            self.expect[judge].result.as_mut().filter(|result| outcomes.contains(&result.outcome))
        {
            result.invalidate(&Problem::new(
                Reason::QuorumUnknown,
                format!("the result depends on a quorum: {why}"),
            ));
        }
    }
}

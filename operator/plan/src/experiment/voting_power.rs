//! Compares the voting power that the nodes report with their stakes. With other powers, a side that has a
//! quorum but hangs would be excused, and a side that rightly stands still would be blamed.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::{Observed, Outcome, Phase, Problem, Reason, State, TimelineKind, history::Condition, log::Log};
use crate::expectations::Judge;

/// The number of consecutive answers that confirm a power or an error. Nodes are not asked at the same time,
/// and one that has just started may not know its power yet.
const CONFIRMATIONS: u8 = 3;

/// A node's latest answer about its own voting power.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerObserved {
    pub asked_at_ms: u64,
    /// The node's final height at that time.
    pub height: u64,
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
    /// The first confirmed difference from the stakes.
    difference: Option<String>,
    /// The first confirmed error.
    error: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Readings {
    asked_at_ms: u64,
    height: u64,
    /// The power in the latest answer, or `None` if that had none.
    power: Option<u64>,
    /// How often the node has given that answer since it caught up.
    repeats: u8,
    /// The chain's height when the node was last away. Up to that height, the node is still catching up.
    away_height: u64,
}

impl Readings {
    fn see(&mut self, seen: &PowerObserved) {
        let power = seen.power.as_ref().ok().copied();
        if power != self.power {
            self.repeats = 0;
        }
        if seen.height > self.away_height {
            self.repeats = self.repeats.saturating_add(1);
        }
        *self = Self { asked_at_ms: seen.asked_at_ms, height: seen.height, power, ..*self };
    }

    fn is_confirmed(&self) -> bool {
        self.repeats >= CONFIRMATIONS
    }
}

impl State {
    /// Call this at each step, once the step's blocks are recorded.
    pub(super) fn see_voting_powers(&mut self, log: &mut Log, observed: &Observed) {
        if observed.voting_powers.is_empty() || self.has_no_expectations() || self.ending.is_some() {
            return;
        }
        self.powers.nodes.resize_with(self.nodes.list.len(), Readings::default);
        for (index, (node, seen)) in self.nodes.list.iter().zip(&observed.voting_powers).enumerate() {
            let readings = &mut self.powers.nodes[index];
            let is_suspended = self.history.is(index, Condition::Suspended);
            if self.phase == Phase::Pending || is_suspended || !node.is_watched() {
                readings.away_height = self.nodes.height;
            } else if let Some(seen) = seen.as_ref().filter(|seen| seen.asked_at_ms != readings.asked_at_ms) {
                readings.see(seen);
                if readings.is_confirmed() && self.powers.error.is_none() {
                    self.powers.error = seen.power.clone().err();
                }
            }
        }
        if self.powers.difference.is_none()
            && let Some(difference) = self.disproportion_among(Readings::is_confirmed)
        {
            log.note(TimelineKind::Note, difference.as_str());
            self.powers.difference = Some(difference);
        }
    }

    fn disproportion_among(&self, counts: fn(&Readings) -> bool) -> Option<String> {
        let voter = |(node, readings): (NodeIndex, &Readings)| {
            let power = readings.power.filter(|_| counts(readings))?;
            Some(Voter { name: self.nodes.name(node), stake: self.finality.votes([&node]) as u64, power })
        };
        let voters: Vec<_> = self.powers.nodes.iter().enumerate().filter_map(voter).collect();
        Voter::disproportion(&voters)
    }

    /// Returns why the latest answers do not show that the powers fit the stakes at the end of the run. A
    /// validator that lost its power while it was away reports that only once it has caught up.
    fn unproven_power(&self) -> Option<String> {
        let unread = self.nodes.list.iter().zip(&self.powers.nodes).find(|(node, readings)| {
            readings.power.is_none() || (readings.height < self.closing.final_height && !node.is_known_down())
        });
        let unread =
            unread.map(|(node, _)| format!("{} has not reported its current voting power", node.name));
        unread.or_else(|| self.disproportion_among(|_| true))
    }

    /// Returns whether further answers may still decide whether an expectation is valid.
    pub(super) fn awaits_voting_powers(&self) -> bool {
        self.powers.difference.is_none()
            && self.powers.error.is_none()
            && self.expect.iter().any(Judge::depends_on_quorum)
            && self.unproven_power().is_some()
    }

    /// Invalidates the results that depend on a quorum, if the powers have differed from the stakes.
    pub(super) fn invalidate_for_other_powers(&mut self) {
        if let Some(difference) = &self.powers.difference {
            let why = format!("{difference} (correct `stake`, or keep the power from changing)");
            self.invalidate_quorums(&[Outcome::Passed, Outcome::Failed], &why);
        }
    }

    /// Invalidates the passes that depend on a quorum, unless the powers are known to fit the stakes. A miss
    /// stands, because a node that never recovers cannot report its power either.
    pub(super) fn invalidate_for_unknown_powers(&mut self) {
        if let Some(why) = self.powers.error.clone().or_else(|| self.unproven_power()) {
            self.invalidate_quorums(&[Outcome::Passed], &why);
        }
    }

    fn invalidate_quorums(&mut self, outcomes: &[Outcome], why: &str) {
        let text = format!("netsplit cannot tell which nodes have a quorum: {why}");
        let judges = self.expect.iter_mut().filter(|judge| judge.depends_on_quorum());
        for result in judges.filter_map(|judge| judge.result.as_mut()) {
            if outcomes.contains(&result.outcome) {
                result.invalidate(&Problem::new(Reason::QuorumUnknown, text.as_str()));
            }
        }
    }
}

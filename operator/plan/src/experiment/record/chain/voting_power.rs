//! Follows the voting power that the nodes report, and computes quorums from it.

use std::collections::VecDeque;

use netsplit_spec::{Finality, NodeIndex};
use serde::{Deserialize, Serialize};

use crate::experiment::{
    Phase, TimelineKind,
    log::Log,
    record::{Recorded, faults::history::Condition, step::Step},
};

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
pub(crate) struct VotingPowers {
    /// One entry for each node. The list is empty if the chain does not report voting power.
    pub nodes: Vec<Readings>,
    /// The quorum by the declared stakes, once the reported powers have replaced it.
    pub declared: Option<Finality>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Readings {
    asked_at_ms: u64,
    /// The chain's height when the node was last away. Up to that height, the node is still catching up.
    away_height: u64,
    /// The height and the power of the latest answers, oldest first.
    recent: VecDeque<(u64, u64)>,
    /// Why the latest answer had no power.
    pub error: Option<String>,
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
    pub fn power(&self) -> Option<u64> {
        let mut powers: Vec<u64> = self.recent.iter().map(|(_, power)| *power).collect();
        powers.sort_unstable();
        powers.get(powers.len() / 2).copied().filter(|_| powers.len() >= CONFIRMATIONS)
    }

    /// Returns the height up to which [`Self::power`] has followed the node's answers.
    pub fn confirmed_height(&self) -> Option<u64> {
        let power = self.power()?;
        let back = if self.recent.back()?.1 == power { 1 } else { CONFIRMATIONS };
        Some(self.recent[self.recent.len() - back].0)
    }
}

impl Recorded {
    pub(crate) fn see_voting_powers(&mut self, log: &mut Log, step: &Step<'_>) {
        if !step.has_voting_powers(self) {
            return;
        }
        let observed = step.observed;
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
}

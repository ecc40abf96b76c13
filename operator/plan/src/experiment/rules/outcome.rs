//! Decides the outcome of a run from its problems.

use serde::{Deserialize, Serialize};

use super::evidence::Evidence;
use crate::experiment::{Phase, Problem};

/// How much a problem counts for the outcome.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Weight {
    /// A listener may have caused whatever happened to the nodes.
    Interception,
    /// Nodes disagree on a final block, or one has misbehaved.
    Safety,
    /// A user has ended the run, or the testnet is gone.
    Interruption,
    /// An expectation was missed, or a node has exited or lost blocks, and nothing excuses that.
    Failure,
    /// The chain has exceeded the experiment's `abort`.
    Abort,
    /// Evidence is missing, or a miss is excused.
    Doubt,
    /// The reader should know of this, but it does not change the outcome.
    Remark,
}

/// The first of these weights that a run has decides its outcome. Its reasons are listed in the same order.
const PRECEDENCE: [(Weight, Phase); 6] = [
    (Weight::Interception, Phase::Invalid),
    (Weight::Safety, Phase::Failed),
    (Weight::Interruption, Phase::Aborted),
    (Weight::Failure, Phase::Failed),
    (Weight::Abort, Phase::Aborted),
    (Weight::Doubt, Phase::Invalid),
];

/// The end of a run whose faults may still have to be healed.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct Ending {
    found: Vec<(Weight, Problem)>,
    has_evidence: bool,
    /// Whether `found` has the conflict between two nodes.
    pub has_conflict: bool,
    /// How long the run has waited for the heals, excluding any time without an operator.
    pub waited_ms: u64,
}

impl Ending {
    /// Adds a problem, unless it is known already.
    pub fn add(&mut self, weight: Weight, problem: Problem) {
        if !self
            .problems()
            .any(|known| known.text == problem.text && known.expectation == problem.expectation)
        {
            self.found.push((weight, problem));
            let rank = |weight: Weight| PRECEDENCE.iter().take_while(|(own, _)| *own != weight).count();
            self.found.sort_by_key(|(weight, _)| rank(*weight));
        }
    }

    /// Allows the run to pass if it has no problem.
    pub fn add_evidence(&mut self, _: Evidence) {
        self.has_evidence = true;
    }

    /// Returns whether the run has reached its regular end with all of its evidence, and nothing has failed.
    pub fn is_complete(&self) -> bool {
        self.has_evidence && self.phase() != Phase::Failed
    }

    pub fn phase(&self) -> Phase {
        let first = PRECEDENCE.iter().find(|(weight, _)| self.found.iter().any(|(own, _)| own == weight));
        first.map_or(if self.has_evidence { Phase::Passed } else { Phase::Invalid }, |(_, phase)| *phase)
    }

    pub fn problems(&self) -> impl Iterator<Item = &Problem> {
        self.found.iter().map(|(_, problem)| problem)
    }
}

#[cfg(test)]
mod tests {
    use super::{Weight::*, *};
    use crate::experiment::Reason;

    #[test]
    fn the_weightier_problem_decides_and_comes_first_in_either_order() {
        for (heavy, light, phase) in [
            (Interception, Safety, Phase::Invalid),
            (Safety, Interruption, Phase::Failed),
            (Interruption, Failure, Phase::Aborted),
            (Failure, Abort, Phase::Failed),
            (Abort, Doubt, Phase::Aborted),
            (Doubt, Remark, Phase::Invalid),
        ] {
            for weights in [[heavy, light], [light, heavy]] {
                let mut ending = Ending { has_evidence: true, ..Ending::default() };
                for weight in weights {
                    ending.add(weight, Problem::new(Reason::Unspecified, format!("{weight:?}")));
                }
                assert_eq!((ending.phase(), &ending.found[0].1.text), (phase, &format!("{heavy:?}")));
            }
        }
        assert_eq!(Ending::default().phase(), Phase::Invalid, "nothing passes without evidence");
    }
}

//! Decides when a node that hangs without a fault becomes a finding.
//!
//! Such a hang does not depend on the experiment, so every run of a search is an attempt to repeat it.

use netsplit_plan::{Hang, experiment::Reason};
use serde::{Deserialize, Serialize};

use crate::{Finding, Rate, Trial, trial::unconditional};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Hangs {
    /// The number of runs of any purpose.
    runs: u32,
    /// The number of runs with a hang, by what is known about its processor time.
    starved: u32,
    unmeasured: u32,
    not_starved: u32,
    is_confirmed: bool,
}

impl Hangs {
    /// Records a run, and returns how it counts.
    pub fn weigh(&mut self, trial: Trial, hangs: &[Hang]) -> Trial {
        self.runs += 1;
        let Some(first) = hangs.first().filter(|_| trial.may_be_due_to_hang()) else { return trial };
        let is_repeat = self.starved + self.unmeasured + self.not_starved > 0;
        // One starved node may hold up the others.
        if hangs.iter().any(|hang| hang.starved == Some(true)) {
            self.starved += 1;
            return trial;
        }
        if hangs.iter().any(|hang| hang.starved.is_none()) {
            self.unmeasured += 1;
            return Trial::Invalid(Reason::NodeHung);
        }
        self.not_starved += 1;
        if !is_repeat {
            return Trial::Invalid(Reason::NodeHung);
        }
        self.is_confirmed = true;
        Trial::Failed(vec![unconditional(first.problem())])
    }

    /// Gives the finding of the hang its rate among all runs so far.
    pub fn update_rate(&self, findings: &mut [Finding]) {
        let invalid = self.starved + self.unmeasured;
        for finding in findings.iter_mut().filter(|finding| finding.failure.is_hang() && !finding.is_outdated)
        {
            finding.rate = Rate { failed: self.not_starved, runs: self.runs - invalid, invalid };
            finding.seen = self.not_starved + invalid;
        }
    }

    /// Returns the number of the hangs that neither starvation nor a finding explains.
    pub fn undecided(&self) -> u32 {
        if self.is_confirmed { 0 } else { self.unmeasured + self.not_starved }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hang(starved: Option<bool>) -> [Hang; 1] {
        [Hang { node: "a".to_owned(), silent: true, starved, detail: String::new() }]
    }

    #[test]
    fn a_hang_fails_only_when_it_recurs_without_starvation() {
        let cases: [(&[Option<bool>], bool, u32); 6] = [
            (&[Some(false)], false, 1),
            (&[Some(false), Some(false)], true, 0),
            (&[Some(true), Some(false)], true, 0),
            (&[Some(false), Some(true)], false, 1),
            (&[Some(false), None, None], false, 3),
            (&[Some(true), Some(true)], false, 0),
        ];
        for (runs, fails, undecided) in cases {
            let mut hangs = Hangs::default();
            let mut has_failed = false;
            for starved in runs {
                let trial = hangs.weigh(Trial::Invalid(Reason::HostOverloaded), &hang(*starved));
                has_failed |= matches!(trial, Trial::Failed(_));
                assert!(!trial.is_judged());
                assert_eq!(hangs.weigh(Trial::Passed, &[]), Trial::Passed);
                hangs = serde_json::from_value(serde_json::to_value(&hangs).unwrap()).unwrap();
            }
            assert_eq!((has_failed, hangs.undecided()), (fails, undecided), "{runs:?}");
        }
    }

    #[test]
    fn a_hang_on_a_broken_machine_is_not_blamed_on_the_node() {
        let full_disk = Trial::Invalid(Reason::StateNotWritten);
        assert_eq!(Hangs::default().weigh(full_disk.clone(), &hang(Some(false))), full_disk);
    }
}

//! Decides when a node that stops answering after a fault becomes a finding.
//!
//! One run cannot judge such a node, so it is Invalid. A deadlock usually depends on a race, so later runs that
//! pass do not clear it either.

use std::time::Duration;

use netsplit_plan::{Hang, experiment::Reason};
use serde::{Deserialize, Serialize};

use crate::{
    Failure, Measured, Trial,
    trial::{has_recovered, silence},
};

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Silences {
    /// The number of experiments of any purpose that gave up on a silent node.
    experiments: u32,
    is_confirmed: bool,
}

impl Silences {
    /// Records a run that had faults, and returns how it counts.
    pub fn weigh(
        &mut self,
        mut trial: Trial,
        run: &Measured<'_>,
        hangs: &[Hang],
        is_second_try: bool,
    ) -> Trial {
        if silence(run).is_none() {
            return trial;
        }
        if let Trial::Failed(failures) = &mut trial {
            // A slow recovery can be dismissed, and the silent node would be forgotten with it.
            for failure in failures {
                failure.is_slow_recovery = false;
            }
            return trial;
        }
        let is_first = self.experiments == 0;
        self.experiments += u32::from(is_first || !is_second_try);
        // A node that answers again by the end of the run was only slow.
        let Some(hang) = hangs.first() else { return Trial::Invalid(Reason::NodeHung) };
        if is_first || !trial.may_be_due_to_hang() || may_be_starved(run, hangs) || may_be_starting(run) {
            return Trial::Invalid(Reason::NodeHung);
        }
        self.is_confirmed = true;
        Trial::Failed(vec![Failure::silence(hang)])
    }

    /// Returns the number of the experiments that no finding explains.
    pub fn undecided(&self) -> u32 {
        if self.is_confirmed { 0 } else { self.experiments }
    }
}

/// If the node's own wait for a processor was not measured, the host's load decides.
fn may_be_starved(run: &Measured<'_>, hangs: &[Hang]) -> bool {
    let measured: Option<bool> = hangs.iter().filter_map(|hang| hang.starved).max();
    measured.unwrap_or_else(|| run.verdict.problem(&Reason::HostOverloaded).is_some())
}

/// The limits of a search's first runs may be too short for a node that always starts slowly.
pub(crate) fn may_be_starting(run: &Measured<'_>) -> bool {
    !has_recovered(run.verdict) && Duration::from_millis(run.verdict.lasted_ms) < run.setup() * 2
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::{Phase, Problem, Verdict};

    use super::*;
    use crate::{MeasuredFault, testing::measured, trial::unconditional};

    #[test]
    fn a_silent_node_fails_only_when_it_recurs_and_nothing_else_explains_it() {
        for (reason, starved, setup_seconds, fails) in [
            (Reason::NodeNotWatched, None, 5, true),
            (Reason::NodeNotWatched, Some(true), 5, false),
            (Reason::NodeNotWatched, Some(false), 45, false),
            (Reason::HostOverloaded, Some(false), 5, true),
            (Reason::HostOverloaded, None, 5, false),
            (Reason::HostOutOfMemory, Some(false), 5, false),
        ] {
            let verdict = Verdict::unjudged(
                Phase::Invalid,
                Problem::new(reason, "a did not answer the final audit").silent(),
                60_000,
            );
            let fault = MeasuredFault { applied_at_ms: Some(0), ..MeasuredFault::default() };
            let lasted = Duration::from_secs(60 + setup_seconds);
            let run = measured(&verdict, lasted, vec![fault]);
            let hangs = [Hang { node: "a".to_owned(), silent: true, starved, detail: "a hung".to_owned() }];
            let mut silences = Silences::default();
            let [first, second] =
                [false, true].map(|is_retry| silences.weigh(Trial::of(&verdict), &run, &hangs, is_retry));
            assert_eq!(first, Trial::Invalid(Reason::NodeHung));
            let expected =
                if fails { (Trial::Failed(vec![Failure::silence(&hangs[0])]), 0) } else { (first, 1) };
            assert_eq!((second, silences.undecided()), expected, "{run:?}, {starved:?}");
            assert_eq!(
                silences.weigh(Trial::of(&verdict), &run, &[], false),
                Trial::Invalid(Reason::NodeHung)
            );
            let missed = |is_slow_recovery| {
                Trial::Failed(vec![Failure {
                    is_slow_recovery,
                    ..unconditional(Problem::new(Reason::NotRecovered, ""))
                }])
            };
            assert_eq!(silences.weigh(missed(true), &run, &hangs, false), missed(false));
        }
    }
}

//! Keeps the runs of a changed program out of the findings of the earlier one.

use std::collections::BTreeMap;

use super::Search;
use crate::hangs::Hangs;

/// The digests of a run's programs. Each key identifies a use of a program, and is the same in all runs.
pub type Programs = BTreeMap<String, String>;

impl Search {
    /// Notes the programs of a run, and returns the numbers of the findings that are outdated from now on. Call
    /// this before [`Self::weigh_hangs`].
    pub fn see_programs(&mut self, programs: Programs) -> Vec<u32> {
        let mut outdated = Vec::new();
        for finding in self.findings.iter_mut().filter(|finding| !finding.is_outdated) {
            // A missing program is no change: not every run has an upgrade, or starts all of its nodes.
            if finding.programs.iter().any(|(key, old)| programs.get(key).is_some_and(|new| new != old)) {
                finding.is_outdated = true;
                outdated.push(finding.number);
                if finding.failure.is_hang() {
                    self.hangs = Hangs::default();
                }
            }
        }
        self.live.programs = programs;
        outdated
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use netsplit_plan::experiment::{Problem, Reason};

    use super::*;
    use crate::{
        Case, Event, Limits, Trial,
        testing::{FOUR, documents},
        trial::unconditional,
    };

    #[test]
    fn a_run_of_another_program_does_not_count_for_a_finding() {
        let (testnet, experiment) = documents("", FOUR, "{at: 5s, for: 2s, kill: [n-0]}");
        let mut search = Search::shrinking(Case::of(experiment));
        let fork = Trial::Failed(vec![unconditional(Problem::new(Reason::Fork, "fork"))]);
        let mut run = |key: &str, digest: &str| {
            search = Search::from_stored(serde_json::to_value(&search).unwrap()).unwrap();
            let job = search.next(None, Limits { time: Duration::from_hours(1), jobs: 1 }).unwrap();
            let outdated = search.see_programs([(key.to_owned(), digest.to_owned())].into());
            (outdated, search.record(job, &fork, Duration::ZERO, &testnet))
        };
        assert_eq!(run("n-0", "old"), (vec![], vec![Event::Found(1)]));
        assert_eq!(run("upgrade", "new"), (vec![], vec![]));
        assert_eq!(run("n-0", "new"), (vec![1], vec![Event::Found(2)]));
        let old = &search.findings[0];
        assert_eq!((old.rate.runs, old.seen, old.wanted()), (2, 1, None));
        assert!(old.progress().contains("other programs"));
    }
}

//! Counts the malicious acts of Byzantine nodes during a run. The nodes' own counters start with their
//! processes, which may be much older than the run.
//!
//! If the testnet was started for this run, all acts count, because a validator may lose its seat before the
//! baseline begins.

use std::collections::BTreeMap;

use netsplit_observe::NodeView;
use netsplit_plan::experiment::{ConductObserved, Observed, State};

use crate::collectors::{Collector, Snapshot};

/// The counter of each Byzantine node, by node name.
#[derive(Default)]
pub(crate) struct Attacks(BTreeMap<String, Counter>);

impl Collector for Attacks {
    fn collect(&mut self, snapshot: &Snapshot<'_>, state: &mut State, observed: &mut Observed) {
        for (view, seen) in snapshot.views.iter().zip(&mut observed.nodes) {
            if let ConductObserved::Byzantine(acts) = &mut seen.conduct {
                let counter = self.0.entry(view.name.clone());
                let counter = counter.or_insert_with(|| Counter::new(snapshot.valid.begins_with_testnet));
                *acts = counter.see(view, state.started_ms());
            }
        }
    }
}

struct Counter {
    /// The node's count in its newest answer during the run.
    last: Option<u64>,
    in_run: u64,
}

impl Counter {
    fn new(begins_with_testnet: bool) -> Self {
        Self { last: begins_with_testnet.then_some(0), in_run: 0 }
    }

    /// Updates and returns the number of acts in the run so far. An answer to a request from before the run
    /// is ignored.
    fn see(&mut self, view: &NodeView, started_ms: u64) -> u64 {
        if view.answered_at_ms.is_some_and(|at_ms| at_ms >= started_ms)
            && let Some(before) = self.last.replace(view.attack_acts)
        {
            // A lower count comes from a new process, which began at zero.
            self.in_run += view.attack_acts.checked_sub(before).unwrap_or(view.attack_acts);
        }
        self.in_run
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the count of a run that began at 1,000 ms, after answers with these times and counts.
    fn counted(answers: &[(Option<u64>, u64)]) -> u64 {
        counted_by(Counter::new(false), answers)
    }

    fn counted_by(mut counter: Counter, answers: &[(Option<u64>, u64)]) -> u64 {
        for &(answered_at_ms, attack_acts) in answers {
            counter.see(&NodeView { answered_at_ms, attack_acts, ..NodeView::default() }, 1_000);
        }
        counter.in_run
    }

    #[test]
    fn acts_from_before_the_run_do_not_count() {
        assert_eq!(counted(&[(Some(1_200), 40), (Some(1_700), 40)]), 0);
        assert_eq!(counted(&[(Some(700), 30), (Some(1_200), 40)]), 0, "they may precede the start");
        assert_eq!(counted(&[(None, 0), (Some(1_200), 40)]), 0, "a new operator has no answer at first");
        assert_eq!(counted(&[(Some(1_200), 40), (Some(1_700), 43), (Some(1_700), 43)]), 3);
    }

    #[test]
    fn all_acts_count_on_a_testnet_that_was_started_for_the_run() {
        assert_eq!(counted_by(Counter::new(true), &[(Some(1_200), 40), (Some(1_700), 43)]), 43);
    }

    #[test]
    fn the_acts_of_a_restarted_node_are_added() {
        assert_eq!(counted(&[(Some(1_200), 40), (Some(1_700), 43), (Some(4_000), 2)]), 5);
    }
}

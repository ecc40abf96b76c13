//! Counts the kinds and pairs of faults, so that the generator can prefer those that it has not tried.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::{Drawn, Kind, Style};

/// The number of runs that had faults of both kinds. If the two kinds are equal, it counts the runs that had that
/// kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pair {
    kinds: [Kind; 2],
    runs: u32,
}

/// The pairs that have occurred, sorted by their kinds.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Pairs(Vec<Pair>);

impl Pairs {
    pub fn runs(&self, one: Kind, other: Kind) -> u32 {
        self.place([one.min(other), one.max(other)]).map_or(0, |place| self.0[place].runs)
    }

    /// Returns whether no run has had this kind.
    pub fn lacks(&self, kind: Kind) -> bool {
        self.runs(kind, kind) == 0
    }

    /// Changes the count of each of these kinds, and of each pair of them.
    pub(crate) fn count(&mut self, kinds: &BTreeSet<Kind>, change: i32) {
        for kinds in kinds.iter().flat_map(|first| kinds.range(first..).map(|second| [*first, *second])) {
            let place = self.place(kinds).unwrap_or_else(|place| {
                self.0.insert(place, Pair { kinds, runs: 0 });
                place
            });
            self.0[place].runs = self.0[place].runs.saturating_add_signed(change);
        }
    }

    fn place(&self, kinds: [Kind; 2]) -> Result<usize, usize> {
        self.0.binary_search_by_key(&kinds, |pair| pair.kinds)
    }
}

/// What has been drawn. A run counts from its start and whatever its verdict, so parallel runs differ, and a kind
/// whose runs are Invalid does not crowd out the others.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Tried {
    /// The kinds in the runs that are not storms.
    pub mixed: Pairs,
    pub storms: BTreeMap<Kind, u32>,
}

impl Tried {
    /// Returns whether no mixed run has had this kind.
    pub fn lacks(&self, kind: Kind) -> bool {
        self.mixed.lacks(kind)
    }

    pub fn add(&mut self, drawn: &Drawn) {
        if drawn.style == Style::Storm {
            for kind in &drawn.kinds {
                *self.storms.entry(*kind).or_default() += 1;
            }
            return;
        }
        // A pair that did not fit may never fit, so it counts. The kind that was left out remains untried.
        self.mixed.count(&(&drawn.kinds | &drawn.left_out), 1);
        for kind in &drawn.left_out {
            self.mixed.count(&[*kind].into(), -1);
        }
    }
}

//! Finds the value of one field at which the verdict changes. That value is called the edge.
//!
//! Bisection alone would find an edge in any range whose ends have different verdicts. A sweep therefore
//! starts with a coarse grid, and repeats the runs on both sides of an edge.

mod range;

use std::collections::BTreeMap;

use serde::Serialize;

pub use self::range::Range;
use crate::{Trial, finding::MOST_INVALID};

/// The number of intervals in the initial grid, which consists of both ends and three values between them.
const GRID_STEPS: u32 = 4;
/// Bisection ends when the two sides of the edge differ by at most the upper side divided by this number.
const PRECISION: u64 = 20;

/// The runs at one value.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Runs {
    pub passed: u32,
    pub failed: u32,
    pub invalid: u32,
}

impl Runs {
    fn judged(self) -> u32 {
        self.passed + self.failed
    }

    /// Returns whether all judged runs have passed, or `None` if their verdicts differ.
    fn passes(self) -> Option<bool> {
        (self.passed == 0 || self.failed == 0).then_some(self.passed > 0)
    }

    fn needs_runs(self, judged: u32) -> bool {
        self.judged() < judged && self.invalid < MOST_INVALID
    }
}

/// What the runs so far show. Values are in the unit of the [`Range`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// No run has a verdict.
    Unknown,
    /// All runs have the same verdict.
    Flat { passes: bool },
    /// All runs up to `below` have one verdict, and all runs from `above` on have the other. No run in
    /// between has passed or failed.
    Edge { below: u64, above: u64, passes_below: bool },
    /// Between these two values, the verdicts differ at one value or change more than once.
    Mixed { from: u64, to: u64 },
}

/// The state of `netsplit sweep`.
#[derive(Debug)]
pub struct Sweep {
    pub range: Range,
    /// The number of judged runs that are required on each side of an edge.
    repeats: u32,
    pub values: BTreeMap<u64, Runs>,
}

impl Sweep {
    pub fn new(range: Range, repeats: u32) -> Self {
        Self { range, repeats, values: BTreeMap::new() }
    }

    /// Returns the value to run next, or `None` if the sweep is finished.
    pub fn next(&self) -> Option<u64> {
        let needs_runs =
            |value: &u64, judged| self.values.get(value).copied().unwrap_or_default().needs_runs(judged);
        let mut grid = (0..=GRID_STEPS).map(|step| self.range.at(f64::from(step) / f64::from(GRID_STEPS)));
        if let Some(value) = grid.find(|value| needs_runs(value, 1)) {
            return Some(value);
        }
        let sides = match self.shape() {
            Shape::Unknown | Shape::Flat { .. } => return None,
            Shape::Edge { below, above, .. } => {
                let middle = self.range.between(below, above);
                if above - below > (above / PRECISION).max(1) && needs_runs(&middle, 1) {
                    return Some(middle);
                }
                [below, above]
            }
            Shape::Mixed { from, to } => [from, to],
        };
        sides.into_iter().find(|value| needs_runs(value, self.repeats))
    }

    pub fn record(&mut self, value: u64, trial: &Trial) {
        let runs = self.values.entry(value).or_default();
        match trial {
            Trial::Passed => runs.passed += 1,
            Trial::Failed(_) => runs.failed += 1,
            Trial::Invalid(_) => runs.invalid += 1,
        }
    }

    pub fn shape(&self) -> Shape {
        let judged: Vec<(&u64, &Runs)> = self.values.iter().filter(|(_, runs)| runs.judged() > 0).collect();
        let verdicts: Vec<Option<bool>> = judged.iter().map(|(_, runs)| runs.passes()).collect();
        let (Some(first), Some(last)) = (verdicts.first(), verdicts.last()) else { return Shape::Unknown };
        let leading = verdicts.iter().take_while(|verdict| verdict.is_some() && *verdict == first).count();
        let trailing =
            verdicts.iter().rev().take_while(|verdict| verdict.is_some() && *verdict == last).count();
        let below = *judged[leading.saturating_sub(1)].0;
        let above = *judged[judged.len() - trailing.max(1)].0;
        match (*first, *last) {
            (Some(passes), _) if leading == judged.len() => Shape::Flat { passes },
            (Some(passes_below), Some(_)) if leading + trailing == judged.len() => {
                Shape::Edge { below, above, passes_below }
            }
            _ => Shape::Mixed { from: below, to: above },
        }
    }

    /// Returns the values at which no run passed or failed.
    pub fn unjudged(&self) -> impl Iterator<Item = u64> {
        self.values.iter().filter(|(_, runs)| runs.judged() == 0).map(|(value, _)| *value)
    }

    /// Returns whether the sweep is finished, and got a verdict wherever it needed one.
    pub fn is_conclusive(&self) -> bool {
        let is_repeated = |value| self.values.get(&value).is_some_and(|runs| runs.judged() >= self.repeats);
        let has_firm_sides = match self.shape() {
            Shape::Edge { below, above, .. } => is_repeated(below) && is_repeated(above),
            _ => true,
        };
        self.next().is_none() && self.unjudged().next().is_none() && has_firm_sides
    }

    /// Returns the result as a sentence.
    pub fn conclusion(&self) -> String {
        let text = |value| self.range.text(value);
        let verb = |passes| if passes { "passes" } else { "fails" };
        let shape = match self.shape() {
            Shape::Unknown => return "no run had a verdict".to_owned(),
            Shape::Flat { passes } => format!("no edge: it {} at each value that was judged", verb(passes)),
            Shape::Edge { below, above, passes_below } => format!(
                "it {} up to {}, and {} from {} on",
                verb(passes_below),
                text(below),
                verb(!passes_below),
                text(above)
            ),
            Shape::Mixed { from, to } => {
                format!("no single edge: it both passes and fails between {} and {}", text(from), text(to))
            }
        };
        let unjudged: Vec<String> = self.unjudged().map(text).collect();
        if unjudged.is_empty() { shape } else { format!("{shape}; no verdict at {}", unjudged.join(", ")) }
    }
}

#[cfg(test)]
mod tests {
    use netsplit_plan::experiment::Reason;

    use super::*;

    /// Runs a sweep. `passes` receives the value and the number of the run, and returns `None` for Invalid.
    fn swept(range: &str, passes: impl Fn(u64, u32) -> Option<bool>) -> Sweep {
        let mut sweep = Sweep::new(format!("spec.x={range}").parse().unwrap(), 3);
        for run in 0..100 {
            let Some(value) = sweep.next() else { return sweep };
            let trial = match passes(value, run) {
                Some(true) => Trial::Passed,
                Some(false) => Trial::Failed(Vec::new()),
                None => Trial::Invalid(Reason::HostOverloaded),
            };
            sweep.record(value, &trial);
        }
        panic!("it does not end: {sweep:?}");
    }

    #[test]
    fn each_edge_is_enclosed_within_a_twentieth_and_both_sides_are_repeated() {
        for edge in 11..=2_000 {
            for rises in [true, false] {
                let sweep = swept("10ms..2s", |value, _| Some((value < edge) == rises));
                let Shape::Edge { below, above, passes_below } = sweep.shape() else { panic!("{sweep:?}") };
                assert!(below < edge && edge <= above && above - below <= (above / 20).max(1), "{sweep:?}");
                assert_eq!(passes_below, rises);
                assert!(sweep.values[&below].judged() == 3 && sweep.values[&above].judged() == 3);
                assert!(sweep.is_conclusive() && sweep.values.len() <= 11, "{sweep:?}");
            }
        }
        assert_eq!(
            swept("0..3", |value, _| Some(value < 2)).conclusion(),
            "it passes up to 1, and fails from 2 on"
        );
    }

    #[test]
    fn no_edge_is_claimed_where_there_is_none_or_more_than_one() {
        let conclusion = |passes: fn(u64, u32) -> Option<bool>| swept("0..100", passes).conclusion();
        assert_eq!(conclusion(|_, _| Some(true)), "no edge: it passes at each value that was judged");
        assert_eq!(
            conclusion(|value, _| Some(!(40..60).contains(&value))),
            "no single edge: it both passes and fails between 25 and 75"
        );
        let by_chance = conclusion(|value, run| Some(value < 30 || (value < 70 && run % 2 == 0)));
        assert!(by_chance.starts_with("no single edge"), "{by_chance}");
    }

    #[test]
    fn an_invalid_run_is_on_neither_side() {
        let sweep = swept("0..100", |value, _| (value < 80).then_some(true));
        assert_eq!(sweep.conclusion(), "no edge: it passes at each value that was judged; no verdict at 100");
        assert!(!sweep.is_conclusive());
        assert!(!swept("0..100", |_, _| None).is_conclusive());
        assert!(!swept("0..100", |value, run| (run < 9).then_some(value < 60)).is_conclusive());
    }
}

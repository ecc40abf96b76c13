//! `anonymity`: the spies guess the origin of at most a given share of the load's transfers.

use netsplit_spec::Share;
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::experiment::{Guesses, Problem, Reason, record::view::Record, rules::evidence::Need};

/// The minimum number of guesses. If there were fewer, one transfer would change the share by more than two
/// percentage points.
const MIN_GUESSES: u64 = 50;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Anonymity {
    at_most: Share,
    /// The counts at the last step. They start from zero again when another operator takes over the run.
    last: Option<Guesses>,
    of_run: Guesses,
}

pub(super) fn text(at_most: Share) -> String {
    format!("at most {at_most} of origins guessed")
}

impl Anonymity {
    pub fn new(at_most: Share) -> Self {
        Self { at_most, last: None, of_run: Guesses::default() }
    }

    pub fn see(&mut self, now: Guesses) {
        let before = self.last.replace(now).unwrap_or(now);
        self.of_run.all += now.all.saturating_sub(before.all);
        self.of_run.right += now.right.saturating_sub(before.right);
    }

    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        let Guesses { all, right } = record.at_end.then_some(self.of_run)?;
        if all < MIN_GUESSES {
            let detail = format!(
                "the spies saw {all} transfers, and {MIN_GUESSES} are needed: raise the load or `settle`"
            );
            return Some(Ruling::invalid(Reason::TooFewGuesses, detail));
        }
        let detail = format!(
            "{:.1}%: the spies were right about {right} of {all} transfers",
            100.0 * right as f64 / all as f64
        );
        Some(
            if right * u64::from(Share::ALL.as_millionths()) > all * u64::from(self.at_most.as_millionths()) {
                Ruling::failed(Problem::new(Reason::OriginsGuessed, detail))
            } else {
                Ruling::passed_with(record, &[Need::Streams], detail, None)
            },
        )
    }
}

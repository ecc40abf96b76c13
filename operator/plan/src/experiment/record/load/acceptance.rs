//! Tracks whether the load has reached the chain. A run that was meant to be under load proves too little if
//! no transaction was accepted, or if the transactions only fail.

use serde::{Deserialize, Serialize};

use super::Window;
use crate::experiment::{Accepted, Problem, Reason, WrongSuccess, record::view::Record};

/// A load that has worked before counts as failing after this many failures without a success.
const FAILING_AFTER: u64 = 20;

impl Accepted {
    fn is_failing(&self) -> bool {
        let least = if self.has_success { FAILING_AFTER } else { 1 };
        self.failed_in_a_row >= least
    }

    /// Returns the failure for a transaction that no correct chain can execute.
    pub(crate) fn failure(&self) -> Option<Problem> {
        let WrongSuccess { id, height } = self.wrong_success.as_ref()?;
        let text = format!("transaction {id} was meant to fail, but has succeeded in block {height}");
        Some(Problem::new(Reason::InvalidTransactionSucceeded, text))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Acceptance {
    #[default]
    NoLoad,
    /// The load runs, but its count has not changed during this run, or its transactions only fail.
    Awaited(Accepted),
    Seen,
}

impl Acceptance {
    pub fn see(&mut self, now: Option<&Accepted>) {
        *self = match (&*self, now) {
            (_, Some(now)) if now.is_failing() => Self::Awaited(now.clone()),
            (Self::Seen, _) => Self::Seen,
            // A load that was restarted counts from zero again.
            (Self::Awaited(before), Some(now)) if now.count > 0 && now.count != before.count => Self::Seen,
            (_, Some(now)) => Self::Awaited(now.clone()),
            (_, None) => Self::NoLoad,
        };
    }

    /// Returns a problem if the load has had only errors since it started. A chain that works until the end of the
    /// baseline is more likely to get unsuitable transactions than to be broken.
    pub fn refused_from_start(&self) -> Option<Problem> {
        let Self::Awaited(Accepted { count: 0, most_frequent_error: Some(error), .. }) = self else {
            return None;
        };
        let text = format!(
            "no node accepted a transaction of the load since it started: check the Chain's `send`, or the parameters \
             `fee`, `gas` and `denom` of its `transfers`; most frequent error: {error}"
        );
        Some(Problem::new(Reason::LoadNotSent, text))
    }

    pub fn missing_evidence(&self) -> Option<Problem> {
        self.refused_from_start().or_else(|| self.missing_in_run())
    }

    fn missing_in_run(&self) -> Option<Problem> {
        let Self::Awaited(accepted) = self else { return None };
        if accepted.is_failing() {
            let text = format!(
                "the last {} transactions of the load all failed in their blocks: check their gas and funds, \
                 and `block.success` in the Chain",
                accepted.failed_in_a_row
            );
            return Some(Problem::new(Reason::LoadNotSent, text));
        }
        let error =
            accepted.most_frequent_error.as_ref().map(|error| format!("; most frequent error: {error}"));
        let text =
            format!("no node accepted a transaction of the load during the run{}", error.unwrap_or_default());
        Some(Problem::new(Reason::LoadNotSent, text))
    }
}

impl Record<'_> {
    /// Returns the results of the load, if they say something about the chain.
    pub fn load_window(&self) -> Result<Window, Problem> {
        self.acceptance.refused_from_start().map_or_else(|| self.load.window(), Err)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_load_that_only_fails_is_no_evidence_until_it_works_again() {
        let mut acceptance = Acceptance::Seen;
        let steps =
            [(false, 1, true), (true, 0, false), (true, 19, false), (true, 20, true), (true, 0, false)];
        for (count, (has_success, failed_in_a_row, is_missing)) in (1..).zip(steps) {
            acceptance.see(Some(&Accepted { count, has_success, failed_in_a_row, ..Accepted::default() }));
            assert_eq!(acceptance.missing_evidence().is_some(), is_missing, "step {count}");
        }
    }
}

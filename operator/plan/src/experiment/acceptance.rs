//! Tracks whether the load has reached the chain. A run that was meant to be under load proves too little if
//! no transaction was accepted.

use serde::{Deserialize, Serialize};

use super::{
    observed::Accepted,
    reason::{Problem, Reason},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Acceptance {
    #[default]
    NoLoad,
    /// The load runs, and its count has not changed during this run.
    Awaited(Accepted),
    Seen,
}

impl Acceptance {
    pub fn see(&mut self, now: Option<&Accepted>) {
        *self = match (&*self, now) {
            (Self::Seen, _) => Self::Seen,
            // A load that was restarted counts from zero again.
            (Self::Awaited(before), Some(now)) if now.count > 0 && now.count != before.count => Self::Seen,
            (_, Some(now)) => Self::Awaited(now.clone()),
            (_, None) => Self::NoLoad,
        };
    }

    pub fn missing_evidence(&self) -> Option<Problem> {
        let Self::Awaited(Accepted { most_frequent_error, .. }) = self else { return None };
        let error = most_frequent_error.as_ref().map(|error| format!("; most frequent error: {error}"));
        let text =
            format!("no node accepted a transaction of the load during the run{}", error.unwrap_or_default());
        Some(Problem::new(Reason::LoadNotSent, text))
    }
}

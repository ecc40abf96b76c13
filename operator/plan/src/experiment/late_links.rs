//! Links without a fault that are slightly late. On a busy host that is an overload, and not a wrong link.

use serde::{Deserialize, Serialize};

use super::{
    limits::{CONTENDED_LAG_MS, CONTENDED_PRESSURE, PROOF_MS},
    observed::{HostPressure, Lateness, Observed},
    reason::{Problem, Reason},
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LateLinks {
    /// For how long links have been late without a break, and for how much of that time the host was seen to be busy.
    lasted_ms: u64,
    busy_ms: u64,
    /// How the first link was late that has counted as an overload.
    first: Option<String>,
}

impl LateLinks {
    /// To be called at each step, which `watched_ms` of observed time have preceded.
    pub fn see(&mut self, watched_ms: u64, observed: &Observed) {
        let Some((problem, lateness)) = observed.link_problem.as_ref().zip(observed.link_lateness) else {
            self.lasted_ms = 0;
            self.busy_ms = 0;
            return;
        };
        self.lasted_ms += watched_ms;
        if lateness == Lateness::OfAgent || is_contended(&observed.host) {
            self.busy_ms += watched_ms;
        }
        if self.is_overload() {
            self.first.get_or_insert_with(|| problem.clone());
        }
    }

    /// Whether links are late now, and the host explains that.
    pub fn is_explained(&self) -> bool {
        self.lasted_ms > 0 && 2 * self.busy_ms >= self.lasted_ms
    }

    /// A link may differ for as long as a proof may take, without any consequence.
    pub fn is_overload(&self) -> bool {
        self.is_explained() && self.lasted_ms > PROOF_MS
    }

    /// What the reader of a run that has passed should know.
    pub fn remark(&self) -> Option<Problem> {
        let text = format!(
            "the host was busy, and links were late by less than a tenth of the block time: {}",
            self.first.as_ref()?
        );
        Some(Problem::new(Reason::HostOverloaded, text))
    }
}

/// It takes far less than an overload to delay a packet by a few milliseconds.
fn is_contended(host: &HostPressure) -> bool {
    host.lag_max_ms > CONTENDED_LAG_MS || host.cpu_pressure.is_some_and(|share| share > CONTENDED_PRESSURE)
}

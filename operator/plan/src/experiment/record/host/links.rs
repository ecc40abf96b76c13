//! Tracks the links that have no fault, but differ from the testnet's `links`. If they are only slightly late on a busy
//! host, this counts as an overload.

use serde::{Deserialize, Serialize};

use super::pressure::Pressure;
use crate::experiment::{
    HostPressure, Lateness, Observed, Problem, Reason, TimelineKind,
    limits::{CONTENDED_LAG_MS, CONTENDED_PRESSURE, PROOF_MS},
    log::Log,
    span::Span,
};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Links {
    /// How long some link has differed, without a busy host to explain that.
    pub off_ms: u64,
    pub late: LateLinks,
    /// The errors of the link emulation from before this run, once they were observed.
    earlier_errors: Option<Vec<String>>,
}

impl Links {
    pub fn see(&mut self, log: &mut Log, watched_ms: u64, observed: &Observed, pressure: &mut Pressure) {
        if self.earlier_errors.is_none() {
            self.earlier_errors.clone_from(&observed.emulation_faults);
        }
        self.late.see(watched_ms, observed);
        let step = Span::new(log.now_ms - watched_ms, log.now_ms);
        if let Some(problem) = observed.link_problem.as_ref().filter(|_| self.late.is_overload())
            && let Some(text) = pressure.record_late_link(step, problem)
        {
            log.note(TimelineKind::HostOverloaded, format!("host overloaded: {text}"));
        }
        let is_off = observed.link_problem.is_some() && !self.late.is_explained();
        self.off_ms = if is_off { self.off_ms.saturating_add(watched_ms) } else { 0 };
    }

    /// Returns how the link emulation has lost packets, or let them pass unshaped, since the run began.
    pub fn new_error<'a>(&self, observed: &'a Observed) -> Option<&'a String> {
        let earlier = self.earlier_errors.as_ref()?;
        observed.emulation_faults.iter().flatten().find(|error| !earlier.contains(error))
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LateLinks {
    /// How long links have been late without interruption.
    lasted_ms: u64,
    /// The part of `lasted_ms` in which the host was seen to be busy.
    busy_ms: u64,
    /// The description of the first late link that counted as an overload.
    first: Option<String>,
}

impl LateLinks {
    /// Records one step. `watched_ms` is the observed time since the last step.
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

    /// Returns whether links are late now, and the host explains that.
    pub fn is_explained(&self) -> bool {
        self.lasted_ms > 0 && 2 * self.busy_ms >= self.lasted_ms
    }

    /// Returns whether the lateness counts as an overload. A link may differ without any consequence for as
    /// long as a proof may take.
    pub fn is_overload(&self) -> bool {
        self.is_explained() && self.lasted_ms > PROOF_MS
    }

    /// Returns a remark about late links, for the verdict of a run that has passed.
    pub fn remark(&self) -> Option<Problem> {
        let text = format!(
            "the host was busy, and links were late by less than a tenth of the block time: {}",
            self.first.as_ref()?
        );
        Some(Problem::new(Reason::HostOverloaded, text))
    }
}

/// Returns whether the host is busy enough to delay a packet by a few milliseconds, which takes far less than
/// an overload.
fn is_contended(host: &HostPressure) -> bool {
    host.lag_max_ms > CONTENDED_LAG_MS || host.cpu_pressure.is_some_and(|share| share > CONTENDED_PRESSURE)
}

//! The first half of the rule for time limits: an overload excuses a miss only if it explains the delay.
//!
//! If the expectation is still unmet at that point, a [`Watch`](super::watch::Watch) decides.

use netsplit_spec::NodeIndex;

use crate::experiment::{
    Problem, Reason, limits::DELAY_PER_OVERLOAD, log::seconds, record::view::Record, span::Span,
};

/// How a time limit was missed.
pub(super) struct Delay {
    /// The time from the start of the limit until it expired.
    pub window: Span,
    /// By how much the limit has been exceeded so far.
    pub by_ms: u64,
    /// When the delay ended, or the current time if it is still going on.
    pub until_ms: u64,
    /// The nodes that the expectation still waits for. The list is empty if the chain has recovered.
    pub awaited: Vec<NodeIndex>,
    /// The length of the limit, which determines the length of a watch.
    pub limit_ms: u64,
    /// Why the delay does not show that the chain has stopped, even if its nodes can work.
    pub hindrance: Option<&'static str>,
    /// How much of the delay may be due to nodes that answer polls slowly, and not to the chain.
    pub poll_lag_ms: u64,
}

/// The [hindrance](Delay::hindrance) of nodes that are slow, and have not stopped.
pub(super) const CATCHING_UP: &str = "the late nodes are still catching up";

impl Delay {
    /// Returns a delay that has ended by now.
    pub fn new(record: &Record<'_>, window: Span, by_ms: u64) -> Self {
        Self {
            window,
            by_ms,
            until_ms: record.now_ms,
            awaited: Vec::new(),
            limit_ms: 0,
            hindrance: None,
            poll_lag_ms: 0,
        }
    }

    /// Returns a delay of unknown length, for work that was stopped at its limit. The work might have
    /// finished a moment later, so any overload explains the miss.
    pub fn unknown(record: &Record<'_>, window: Span) -> Self {
        Self::new(record, window, 0)
    }

    /// Sets the limit and, if `goes_on` is true, marks the delay as still waiting for all honest nodes.
    pub fn awaiting_chain(self, record: &Record<'_>, limit_ms: u64, goes_on: bool) -> Self {
        let awaited = record.honest().map(|(node, _)| node).filter(|_| goes_on).collect();
        Self { awaited, limit_ms, ..self }
    }

    /// Returns the reason, if one is known so far, why this delay says nothing about the chain.
    pub fn excuse(&self, record: &Record<'_>) -> Option<Problem> {
        if let Some(interference) = record.interference(self.window) {
            return Some(interference);
        }
        self.overload(record).or_else(|| self.slow_polls(record))
    }

    fn slow_polls(&self, record: &Record<'_>) -> Option<Problem> {
        (self.by_ms < self.poll_lag_ms).then(|| {
            let lag = seconds(self.poll_lag_ms);
            let unread = Span::new(
                self.window.to_ms.saturating_sub(self.poll_lag_ms),
                self.until_ms.max(self.window.to_ms),
            );
            record.answered_late(unread, &format!("its blocks were read up to {lag} late"))
        })
    }

    fn overload(&self, record: &Record<'_>) -> Option<Problem> {
        // An overload that began after the limit had expired did not cause the miss.
        let overload = record.pressure.overload_in(self.window)?;
        let whole = Span::new(self.window.from_ms, self.until_ms.max(self.window.to_ms));
        let is_explained = self.by_ms <= DELAY_PER_OVERLOAD * record.pressure.overloaded_ms(whole);
        record
            .interference(whole)
            .or_else(|| is_explained.then(|| Problem::new(Reason::HostOverloaded, overload)))
    }
}

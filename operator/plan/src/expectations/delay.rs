//! The first half of the rule for time limits: an overload excuses a miss only if it explains the delay.
//!
//! If the expectation is still unmet at that point, a [`Watch`](super::watch::Watch) decides.

use netsplit_spec::NodeIndex;

use crate::experiment::{
    Problem, Reason, limits::DELAY_PER_OVERLOAD, log::seconds, record::Record, span::Span,
};

/// How a time limit was missed.
pub(super) struct Delay {
    /// From the start of the limit until it expired.
    pub window: Span,
    /// By how much the limit was exceeded so far, and when that delay ended. It ends now if it goes on.
    pub by_ms: u64,
    pub until_ms: u64,
    /// The nodes that the expectation still waits for. Empty if the chain has come back.
    pub awaited: Vec<NodeIndex>,
    /// The limit, from which the length of a watch follows.
    pub limit_ms: u64,
    /// Why the delay does not show that the chain has stopped, even if its nodes can work.
    pub hindrance: Option<&'static str>,
    /// How much of the delay may be due to nodes that answer polls slowly, and not to the chain.
    pub poll_lag_ms: u64,
}

/// The [hindrance](Delay::hindrance) of nodes that are slow, and have not stopped.
pub(super) const CATCHING_UP: &str = "the late nodes are still catching up";

impl Delay {
    /// A delay that has ended by now.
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

    /// For work that was ended at its limit. It might have finished a moment later, so any overload explains that.
    pub fn unknown(record: &Record<'_>, window: Span) -> Self {
        Self::new(record, window, 0)
    }

    /// If `goes_on`, the expectation with this limit still waits for the chain as a whole.
    pub fn awaiting_chain(self, record: &Record<'_>, limit_ms: u64, goes_on: bool) -> Self {
        let awaited = record.honest().map(|(node, _)| node).filter(|_| goes_on).collect();
        Self { awaited, limit_ms, ..self }
    }

    /// Why this delay says nothing about the chain, as far as is known now.
    pub fn excuse(&self, record: &Record<'_>) -> Option<Problem> {
        if let Some(interference) = record.interference(self.window) {
            return Some(interference);
        }
        self.overload(record).or_else(|| self.slow_polls())
    }

    fn slow_polls(&self) -> Option<Problem> {
        (self.by_ms < self.poll_lag_ms).then(|| {
            let lag = seconds(self.poll_lag_ms);
            let text =
                format!("host overloaded, or a node slow to answer: its blocks were read up to {lag} late");
            Problem::new(Reason::HostOverloaded, text)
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

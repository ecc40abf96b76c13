//! Each node has its own time limit. A fault that affects the node pauses that limit, and never resets it.

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::experiment::{
    Reason,
    record::{faults::history::Condition, view::Record},
    span::Span,
};

/// The periods that do not count towards one node's limit, in order of time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pauses(Vec<Span>);

impl Pauses {
    /// Returns the periods in which the node had this condition.
    pub fn of(record: &Record<'_>, node: NodeIndex, condition: Condition) -> Self {
        Self(record.history.spans(node, condition).collect())
    }

    /// Adds a pause. `span` must not end before a span that was added earlier.
    pub fn add(&mut self, span: Span) {
        match self.0.last_mut() {
            Some(last) if last.overlaps(span) => last.to_ms = span.to_ms,
            _ => self.0.push(span),
        }
    }

    /// Returns the pauses up to this time.
    pub fn until(&self, to_ms: u64) -> Self {
        Self(self.within(Span::new(0, to_ms)).collect())
    }

    /// Returns the end of the last pause that was longer than `length_ms`.
    pub fn end_of_last_longer_than(&self, length_ms: u64) -> Option<u64> {
        Some(self.0.iter().rfind(|span| span.lasts_ms() > length_ms)?.to_ms)
    }

    /// Returns how much of `span` counts towards the limit.
    pub fn counted_ms(&self, span: Span) -> u64 {
        span.lasts_ms() - self.within(span).map(Span::lasts_ms).sum::<u64>()
    }

    /// Returns the time from the first moment that counts until the limit expires. The window grows while the limit
    /// is paused.
    pub fn window(&self, from_ms: u64, limit_ms: u64) -> Span {
        let mut window = Span::new(from_ms, from_ms + limit_ms);
        for pause in self.within(Span::new(from_ms, u64::MAX)) {
            if pause.from_ms >= window.to_ms {
                break;
            }
            if pause.from_ms == window.from_ms {
                window.from_ms = pause.to_ms;
            }
            window.to_ms += pause.lasts_ms();
        }
        window
    }

    /// Names the moment from which the node's time counts, for use in a message about `since_heal`.
    pub fn origin(&self, since_heal: Span) -> &'static str {
        match self.within(since_heal).last() {
            None => "the heal",
            Some(pause) if pause.from_ms == since_heal.from_ms => "the other faults",
            Some(_) => "the heal (not counting the time of other faults)",
        }
    }

    /// Returns the parts of the pauses that lie within `span`.
    fn within(&self, span: Span) -> impl Iterator<Item = Span> {
        let clip =
            move |pause: &Span| Span::new(pause.from_ms.max(span.from_ms), pause.to_ms.min(span.to_ms));
        self.0.iter().map(clip).filter(|pause| pause.lasts_ms() > 0)
    }
}

impl Ruling {
    /// Turns a pass into Invalid if no node's window began by `limit_ms`, when the limit would have expired without
    /// other faults. The chain has then recovered from those faults, and not from this one.
    pub fn unless_all_paused(
        self,
        mut windows: impl Iterator<Item = Span>,
        limit_ms: u64,
        verb: &str,
    ) -> Self {
        if windows.all(|window| window.from_ms > limit_ms) {
            let detail = format!("other faults suspended every node or left no quorum: none could {verb}");
            return Self::invalid(Reason::AllNodesHeld, detail);
        }
        self
    }
}

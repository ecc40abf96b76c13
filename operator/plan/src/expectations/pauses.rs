//! Each node has its own time limit. A fault that affects the node pauses that limit, and never resets it.

use std::collections::BTreeMap;

use netsplit_spec::NodeIndex;
use serde::{Deserialize, Serialize};

use super::ruling::Ruling;
use crate::experiment::{Reason, record::Record, span::Span};

/// The periods that do not count towards each node's limit, in order of time. Adjacent periods are merged.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pauses(BTreeMap<NodeIndex, Vec<Span>>);

impl Pauses {
    /// Adds a pause. `span` must not end before a span that was added earlier.
    pub fn add(&mut self, node: NodeIndex, span: Span) {
        let spans = self.0.entry(node).or_default();
        match spans.last_mut() {
            Some(last) if last.overlaps(span) => last.to_ms = span.to_ms,
            _ => spans.push(span),
        }
    }

    pub fn forget(&mut self, node: NodeIndex) {
        self.0.remove(&node);
    }

    /// Returns the end of the last pause of any node.
    pub fn last_end_ms(&self) -> Option<u64> {
        self.0.values().filter_map(|spans| Some(spans.last()?.to_ms)).max()
    }

    /// Returns the end of the node's last pause that was longer than `length_ms`.
    pub fn end_of_last_longer_than(&self, node: NodeIndex, length_ms: u64) -> Option<u64> {
        Some(self.0.get(&node)?.iter().rfind(|span| span.lasts_ms() > length_ms)?.to_ms)
    }

    /// Returns how much of `span` counts towards the node's limit.
    pub fn counted_ms(&self, node: NodeIndex, span: Span) -> u64 {
        span.lasts_ms() - self.within(node, span).map(Span::lasts_ms).sum::<u64>()
    }

    /// Returns the time from the first moment that counts for the node until its limit expires. The window
    /// grows while the limit is paused.
    pub fn window(&self, node: NodeIndex, from_ms: u64, limit_ms: u64) -> Span {
        let mut window = Span::new(from_ms, from_ms + limit_ms);
        for pause in self.within(node, Span::new(from_ms, u64::MAX)) {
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

    /// Turns a pass into Invalid if other faults paused every node for the whole limit after the heal. The
    /// chain has then recovered from those faults, and not from this one. A miss stands, because the nodes
    /// still had all of their time.
    pub fn unless_all_suspended(
        &self,
        record: &Record<'_>,
        limit: Span,
        verb: &str,
        ruling: Ruling,
    ) -> Ruling {
        let was_suspended =
            |(node, _)| self.window(node, limit.from_ms, limit.lasts_ms()).from_ms > limit.to_ms;
        if ruling.is_met() && record.honest().all(was_suspended) {
            let detail = format!("other faults suspended every node or left no quorum: none could {verb}");
            return Ruling::invalid(Reason::AllNodesHeld, detail);
        }
        ruling
    }

    /// Names the moment from which the node's time counts, for use in a message about `since_heal`.
    pub fn origin(&self, node: NodeIndex, since_heal: Span) -> &'static str {
        match self.within(node, since_heal).last() {
            None => "the heal",
            Some(pause) if pause.from_ms == since_heal.from_ms => "the other faults",
            Some(_) => "the heal (not counting the time of other faults)",
        }
    }

    /// Returns the parts of the node's pauses that lie within `span`.
    fn within(&self, node: NodeIndex, span: Span) -> impl Iterator<Item = Span> {
        let clip =
            move |pause: &Span| Span::new(pause.from_ms.max(span.from_ms), pause.to_ms.min(span.to_ms));
        self.0.get(&node).into_iter().flatten().map(clip).filter(|pause| pause.lasts_ms() > 0)
    }
}

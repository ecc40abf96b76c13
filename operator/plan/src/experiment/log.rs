//! The timeline, and the actions of one step.

use serde::{Deserialize, Serialize};

use super::Action;
use super::verdict::{TimelineEvent, TimelineKind};

/// Events kept at most; the verdict is always among them.
const MAX_EVENTS: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timeline {
    pub events: Vec<TimelineEvent>,
}

/// The events and actions of one step.
pub(crate) struct Log<'a> {
    pub now_ms: u64,
    timeline: &'a mut Timeline,
    pub actions: Vec<Action>,
}

impl<'a> Log<'a> {
    pub fn new(now_ms: u64, timeline: &'a mut Timeline) -> Self {
        Self { now_ms, timeline, actions: Vec::new() }
    }

    pub fn note(&mut self, kind: TimelineKind, text: impl Into<String>) {
        self.note_at(self.now_ms, kind, text);
    }

    /// For what was observed late. The timeline is printed as it grows, so no event is dated before the one
    /// above it.
    pub fn note_at(&mut self, at_ms: u64, kind: TimelineKind, text: impl Into<String>) {
        let at_ms = self.timeline.events.last().map_or(at_ms, |last| last.at_ms.max(at_ms));
        let event = TimelineEvent { at_ms, kind, text: text.into() };
        let events = &mut self.timeline.events;
        match events.len() {
            full if full >= MAX_EVENTS && kind != TimelineKind::Verdict => return,
            last if last + 1 == MAX_EVENTS && kind != TimelineKind::Verdict => events.push(TimelineEvent {
                at_ms,
                kind: TimelineKind::Note,
                text: "the timeline is full: later events are left out".to_owned(),
            }),
            _ => events.push(event.clone()),
        }
        self.actions.push(Action::Note(event));
    }
}

/// `12.3s`
pub(crate) fn seconds(ms: u64) -> String {
    if ms < 10_000 { format!("{:.2}s", ms as f64 / 1_000.0) } else { format!("{:.1}s", ms as f64 / 1_000.0) }
}

/// `a, b and c`, or `a, b, c, d, e and 2 more`; empty without names.
pub(crate) fn listed(names: impl Iterator<Item = String>) -> String {
    const MOST: usize = 5;
    let mut names: Vec<String> = names.collect();
    if names.len() > MOST + 1 {
        let more = names.split_off(MOST).len();
        names.push(format!("{more} more"));
    }
    let last = names.pop().unwrap_or_default();
    if names.is_empty() { last } else { format!("{} and {last}", names.join(", ")) }
}

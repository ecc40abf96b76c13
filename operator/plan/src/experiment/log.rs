//! The timeline, and the actions of one step.

use serde::{Deserialize, Serialize};

use super::{Action, TimelineEvent, TimelineKind};

/// The maximum number of events that are kept. The verdict is added even if the timeline is full.
const MAX_EVENTS: usize = 1_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Timeline {
    pub events: Vec<TimelineEvent>,
}

impl Timeline {
    /// Adds the events of one step in order of time, and returns the ones that fitted. The timeline is
    /// printed as it grows, so no event is dated before an event of an earlier step.
    pub fn add(&mut self, mut events: Vec<TimelineEvent>) -> Vec<TimelineEvent> {
        events.sort_by_key(|event| event.at_ms);
        let last_ms = self.events.last().map_or(0, |last| last.at_ms);
        events.retain_mut(|event| {
            event.at_ms = event.at_ms.max(last_ms);
            self.push(event)
        });
        events
    }

    fn push(&mut self, event: &TimelineEvent) -> bool {
        let room = MAX_EVENTS.saturating_sub(self.events.len());
        match room {
            _ if event.kind == TimelineKind::Verdict => self.events.push(event.clone()),
            0 => return false,
            1 => self.events.push(TimelineEvent {
                at_ms: event.at_ms,
                kind: TimelineKind::Note,
                text: "the timeline is full: later events are left out".to_owned(),
            }),
            _ => self.events.push(event.clone()),
        }
        true
    }
}

/// The events and actions of one step.
pub(crate) struct Log {
    pub now_ms: u64,
    pub events: Vec<TimelineEvent>,
    pub actions: Vec<Action>,
}

impl Log {
    pub fn new(now_ms: u64) -> Self {
        Self { now_ms, events: Vec::new(), actions: Vec::new() }
    }

    pub fn note(&mut self, kind: TimelineKind, text: impl Into<String>) {
        self.note_at(self.now_ms, kind, text);
    }

    /// Adds an event that happened at `at_ms`, but was observed later.
    pub fn note_at(&mut self, at_ms: u64, kind: TimelineKind, text: impl Into<String>) {
        self.events.push(TimelineEvent { at_ms: at_ms.min(self.now_ms), kind, text: text.into() });
    }
}

/// Formats a duration, such as `12.3s`.
pub(crate) fn seconds(ms: u64) -> String {
    if ms < 10_000 { format!("{:.2}s", ms as f64 / 1_000.0) } else { format!("{:.1}s", ms as f64 / 1_000.0) }
}

/// Formats a range of heights, such as `blocks 3 to 5`.
pub(crate) fn blocks_text(from: u64, to: u64) -> String {
    if from < to { format!("blocks {from} to {to}") } else { format!("block {to}") }
}

/// Joins names as in `a, b and c`, or `a, b, c, d, e and 2 more`. Returns an empty string if there are none.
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

#[cfg(test)]
mod tests {
    use super::*;

    fn event(at_ms: u64, kind: TimelineKind) -> TimelineEvent {
        TimelineEvent { at_ms, kind, text: at_ms.to_string() }
    }

    #[test]
    fn a_full_timeline_says_so_and_still_takes_the_verdict() {
        let mut timeline = Timeline::default();
        let many = (0..2 * MAX_EVENTS as u64).map(|at_ms| event(at_ms, TimelineKind::NodeUp));
        assert_eq!(timeline.add(many.collect()).len(), MAX_EVENTS);
        timeline.add(vec![event(5_000, TimelineKind::Verdict)]);
        let texts: Vec<&str> = timeline.events[MAX_EVENTS - 2..].iter().map(|event| &*event.text).collect();
        assert_eq!(texts, ["998", "the timeline is full: later events are left out", "5000"]);
    }

    #[test]
    fn a_long_list_is_cut_short() {
        let of = |count: u32| listed((0..count).map(|n| n.to_string()));
        let lists = ["", "0", "0 and 1", "0, 1, 2, 3, 4 and 5", "0, 1, 2, 3, 4 and 2 more"];
        assert_eq!([0, 1, 2, 6, 7].map(of), lists);
        assert_eq!([9_990, 10_000].map(seconds), ["9.99s", "10.0s"]);
    }
}

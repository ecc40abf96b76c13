//! `progress`: the chain's highest final height rises at least once in every `within`.

use std::{cmp::Reverse, time::Duration};

use netsplit_spec::units::format_duration;
use serde::{Deserialize, Serialize};

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{
    Problem, Reason,
    limits::{REPORT_GRACE_MS, UNREAD_MS, UNWATCHED_MS},
    log::seconds,
    record::{
        faults::history::Condition,
        nodes::block_time::{BlockTime, Doubt, Doubtful},
        view::Record,
    },
    rules::evidence::Need,
    span::Span,
};

/// The maximum number of misses that are kept, longest first. Each of them may have an excuse, and any miss
/// without one fails the run.
const MAX_MISSES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub within_ms: u64,
    /// The length of the longest pause that has ended.
    longest_ms: u64,
    /// The pauses that may have exceeded the limit, the longest first.
    misses: Vec<Pause>,
}

/// The time from one final block to the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Pause {
    /// The height of the first block.
    height: u64,
    from: BlockTime,
    /// When the next block was reported, or the current time if the pause goes on.
    to_ms: u64,
    /// How long the pause has certainly lasted.
    least_ms: u64,
    /// Why the next block may be older than `to_ms`.
    early_end: Option<Doubt>,
}

impl Pause {
    /// Returns the pause that has not ended yet.
    fn open(record: &Record<'_>) -> Self {
        let (nodes, now_ms, started_ms) = (&record.nodes, record.now_ms, record.started_ms);
        let from = BlockTime::or_start(nodes.advanced, started_ms);
        // The block that ends it may be final already.
        let lag_ms = nodes.poll_lags_ms().max().unwrap_or(0);
        let least_ms = now_ms.saturating_sub(from.latest_ms() + lag_ms + nodes.unseen_ms());
        let early_end =
            (lag_ms > 0).then(|| Doubt::ReadLate(Span::new(now_ms.saturating_sub(lag_ms), now_ms)));
        Self { height: nodes.height, from, to_ms: now_ms, least_ms, early_end }
    }

    fn seen(self) -> Span {
        Span::new(self.from.latest_ms(), self.to_ms)
    }

    fn most_ms(self) -> u64 {
        self.to_ms.saturating_sub(self.from.earliest_ms())
    }
}

pub(super) fn text(within: Duration) -> String {
    format!("progress every {}", format_duration(within))
}

impl Progress {
    pub fn new(within: Duration) -> Self {
        Self { within_ms: within.as_millis() as u64, longest_ms: 0, misses: Vec::new() }
    }

    pub fn advanced(&mut self, height: u64, from: BlockTime, to: BlockTime) {
        let silence = Span::new(from.latest_ms(), to.read.from_ms);
        // Blocks that were made unseen would split the silence in two.
        let least_ms = to.hidden.filter(|hidden| hidden.unseen_ms > 0).map_or(silence.lasts_ms(), |hidden| {
            let unseen_from_ms = hidden.since_ms.saturating_sub(UNREAD_MS).max(silence.from_ms);
            let before_ms = hidden.since_ms.min(silence.to_ms).saturating_sub(silence.from_ms);
            before_ms.max(silence.to_ms.saturating_sub(unseen_from_ms + hidden.unseen_ms))
        });
        let early_end = to.may_be_before((from.latest_ms() + self.within_ms + 1).min(to.latest_ms()));
        let pause = Pause { height: height - 1, from, to_ms: to.latest_ms(), least_ms, early_end };
        self.longest_ms = self.longest_ms.max(pause.seen().lasts_ms());
        if pause.most_ms() > self.within_ms {
            self.misses.push(pause);
            self.misses.sort_by_key(|miss| Reverse(miss.least_ms));
            self.misses.truncate(MAX_MISSES);
        }
    }

    /// Returns whether the run may end. The pause that is open when the final audit begins might never end,
    /// so the run waits until it ends or exceeds the limit.
    pub fn can_end(&self, record: &Record<'_>) -> bool {
        let open = Pause::open(record);
        let grace_ms = if record.unwatched().is_some() { UNWATCHED_MS } else { REPORT_GRACE_MS };
        let from_ms = open.from.unwatched.map_or(open.from.latest_ms(), |_| open.from.read.from_ms);
        let goes_on =
            Some(from_ms) >= record.final_audit.began_ms && record.now_ms <= from_ms + self.within_ms;
        goes_on
            || (open.least_ms > self.within_ms + grace_ms && !record.awaits_polls(from_ms + self.within_ms))
    }

    /// Judges the expectation only at the end, so that the measured pause covers the whole run.
    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        if !record.at_end {
            return None;
        }
        let open = Pause::open(record);
        self.worst_miss(record, Some(open)).or_else(|| {
            let pause_ms = self.longest_ms.max(open.seen().lasts_ms());
            let detail = format!("the longest pause was {}", seconds(pause_ms));
            Some(Ruling::passed_with(record, &[Need::Streams], detail, Some(pause_ms)))
        })
    }

    /// Returns the failure, if any, that is already certain when a run ends early.
    pub fn failure_so_far(&self, record: &Record<'_>) -> Option<Ruling> {
        let open = Some(Pause::open(record)).filter(|open| open.least_ms > self.within_ms + REPORT_GRACE_MS);
        self.worst_miss(record, open).filter(Ruling::has_failed)
    }

    /// Returns the ruling for the worst pause above the limit. That is the longest one without an excuse, or
    /// else the longest one that may lose its excuse, or else the longest of all.
    fn worst_miss(&self, record: &Record<'_>, open: Option<Pause>) -> Option<Ruling> {
        let mut misses = self.misses.clone();
        misses.extend(open.filter(|open| open.most_ms() > self.within_ms));
        misses.sort_by_key(|miss| Reverse(miss.least_ms));
        let rulings = misses.into_iter().map(|pause| self.missed(record, pause, Some(pause) == open));
        rulings.min_by_key(|ruling| (!ruling.has_failed(), !ruling.is_open()))
    }

    fn missed(&self, record: &Record<'_>, pause: Pause, goes_on: bool) -> Ruling {
        let seen = pause.seen();
        if pause.least_ms <= self.within_ms {
            return Ruling::invalid_because(self.doubt(record, pause));
        }
        // That node may have had the blocks that no other reported.
        let mut nodes =
            record.honest().filter(|(node, _)| record.history.was(*node, Condition::Unwatched, seen));
        if let Some(node) = nodes.next().map(|(_, node)| node).or(record.unwatched().filter(|_| goes_on)) {
            return Ruling::invalid_because(record.not_watched(&[node], seen));
        }
        let miss =
            Problem::new(Reason::NoBlockFinalized, format!("no block finalized {}", record.during(seen)));
        let by_ms = pause.least_ms - self.within_ms;
        let window = Span::new(seen.from_ms, seen.to_ms.saturating_sub(by_ms));
        let delay = Delay { until_ms: seen.to_ms, ..Delay::new(record, window, by_ms) };
        let delay = delay.awaiting_chain(record, self.within_ms, goes_on);
        Ruling::late(record, delay, record.with_causes(miss, seen)).measured(Some(seen.lasts_ms()))
    }

    /// Returns the problem for a pause that may or may not have exceeded the limit.
    fn doubt(&self, record: &Record<'_>, pause: Pause) -> Problem {
        let (height, why, consequence) = if pause.seen().lasts_ms() <= self.within_ms {
            let most = seconds(pause.most_ms());
            let why = pause.from.may_be_before(pause.to_ms - self.within_ms);
            (pause.height, why, format!("the pause after it may have lasted {most}"))
        } else {
            (
                pause.height + 1,
                pause.early_end,
                "the pause before it may have been within the limit".to_owned(),
            )
        };
        match why {
            None | Some(Doubt::Unwatched(_)) => {
                let most = Span::new(pause.from.read.from_ms, pause.to_ms);
                Problem::new(
                    Reason::NodeNotWatched,
                    format!("no block has a known time {}", record.during(most)),
                )
            }
            Some(why) => Doubtful { height, why }.problem(record, &consequence),
        }
    }
}

//! `progress`: the chain's highest final height rises at least once in every `within`.

use std::{cmp::Reverse, time::Duration};

use netsplit_spec::units::format_duration;
use serde::{Deserialize, Serialize};

use super::{delay::Delay, ruling::Ruling};
use crate::experiment::{
    Problem, Reason,
    evidence::Need,
    limits::{REPORT_GRACE_MS, UNWATCHED_MS},
    log::seconds,
    record::Record,
    span::{Pause, Span},
};

/// The maximum number of misses that are kept, longest first. Each of them may have an excuse, and any miss
/// without one fails the run.
const MAX_MISSES: usize = 32;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Progress {
    pub within_ms: u64,
    /// The length of the longest pause that has ended.
    longest_ms: u64,
    /// The pauses above the limit, the longest first.
    misses: Vec<Pause>,
    /// The first pause that is within the limit only if the block before it was read in time.
    lagged: Option<Pause>,
}

pub(super) fn text(within: Duration) -> String {
    format!("progress every {}", format_duration(within))
}

impl Progress {
    pub fn new(within: Duration) -> Self {
        Self { within_ms: within.as_millis() as u64, longest_ms: 0, misses: Vec::new(), lagged: None }
    }

    pub fn advanced(&mut self, pause: Pause) {
        let most_ms = pause.most.lasts_ms();
        self.longest_ms = self.longest_ms.max(most_ms);
        if most_ms > self.within_ms {
            self.misses.push(pause);
            self.misses.sort_by_key(|miss| Reverse(miss.least_ms));
            self.misses.truncate(MAX_MISSES);
        } else if self.may_exceed(pause) {
            self.lagged.get_or_insert(pause);
        }
    }

    fn may_exceed(&self, pause: Pause) -> bool {
        pause.most.lasts_ms() + pause.lag_ms > self.within_ms
    }

    /// Returns the pause that has not ended yet.
    fn open_pause(record: &Record<'_>) -> Pause {
        let since =
            |at_ms: Option<u64>| Span::new(at_ms.unwrap_or_default().max(record.started_ms), record.now_ms);
        Pause {
            most: since(record.nodes.advanced_earliest_ms()),
            // The block that ends it may be final already.
            least_ms: since(record.nodes.advanced_at_ms)
                .lasts_ms()
                .saturating_sub(record.nodes.poll_lags_ms().max().unwrap_or(0) + record.nodes.unseen_ms()),
            lag_ms: record.nodes.advanced_lag_ms,
        }
    }

    /// Returns whether the run may end. The pause that is open when the final audit begins might never end,
    /// so the run waits until it ends or exceeds the limit.
    pub fn can_end(&self, record: &Record<'_>) -> bool {
        let Pause { most, least_ms, .. } = Self::open_pause(record);
        let grace_ms = if record.unwatched().is_some() { UNWATCHED_MS } else { REPORT_GRACE_MS };
        let goes_on = Some(most.from_ms) >= record.final_audit.began_ms && most.lasts_ms() <= self.within_ms;
        let awaits_poll = record.awaits_polls(most.from_ms + self.within_ms);
        goes_on || (least_ms > self.within_ms + grace_ms && !awaits_poll)
    }

    /// Judges the expectation only at the end, so that the measured pause covers the whole run.
    pub fn judge(&self, record: &Record<'_>) -> Option<Ruling> {
        if !record.at_end {
            return None;
        }
        let open = Self::open_pause(record);
        let lagged = || {
            let Pause { most, lag_ms, .. } = self.lagged.or(self.may_exceed(open).then_some(open))?;
            let doubt = format!("the pause after it may have lasted {}", seconds(most.lasts_ms() + lag_ms));
            let unread = Span::new(most.from_ms.saturating_sub(lag_ms), most.from_ms);
            Some(Ruling::invalid_because(record.read_late(unread, &doubt)))
        };
        self.worst_miss(record, Some(open)).or_else(lagged).or_else(|| {
            let pause_ms = self.longest_ms.max(open.most.lasts_ms());
            let detail = format!("the longest pause was {}", seconds(pause_ms));
            Some(Ruling::passed_with(record, &[Need::Streams], detail, Some(pause_ms)))
        })
    }

    /// Returns the failure, if any, that is already certain when a run ends early.
    pub fn failure_so_far(&self, record: &Record<'_>) -> Option<Ruling> {
        let is_overdue = |open: &Pause| open.least_ms > self.within_ms + REPORT_GRACE_MS;
        let open = Some(Self::open_pause(record)).filter(is_overdue);
        self.worst_miss(record, open).filter(Ruling::has_failed)
    }

    /// Returns the ruling for the worst pause above the limit. That is the longest one without an excuse, or
    /// else the longest one that may lose its excuse, or else the longest of all.
    fn worst_miss(&self, record: &Record<'_>, open: Option<Pause>) -> Option<Ruling> {
        let mut misses = self.misses.clone();
        misses.extend(open);
        misses.retain(|pause| pause.most.lasts_ms() > self.within_ms);
        misses.sort_by_key(|miss| Reverse(miss.least_ms));
        let rulings = misses.into_iter().map(|pause| self.missed(record, pause, Some(pause) == open));
        rulings.min_by_key(|ruling| (!ruling.has_failed(), !ruling.is_open()))
    }

    fn missed(
        &self,
        record: &Record<'_>,
        Pause { most: pause, least_ms, .. }: Pause,
        goes_on: bool,
    ) -> Ruling {
        if least_ms <= self.within_ms {
            let detail = format!("no block has a known time {}", record.during(pause));
            return Ruling::invalid(Reason::NodeNotWatched, detail);
        }
        // That node may have had the blocks that no other reported.
        let unwatched = record.gaps.nodes(pause).next().map(|node| &record.nodes.list[node]);
        if let Some(node) = unwatched.or(record.unwatched().filter(|_| pause.to_ms == record.now_ms)) {
            return Ruling::invalid_because(record.not_watched(&[node], pause));
        }
        let miss =
            Problem::new(Reason::NoBlockFinalized, format!("no block finalized {}", record.during(pause)));
        let by_ms = least_ms - self.within_ms;
        let window = Span::new(pause.from_ms, pause.to_ms.saturating_sub(by_ms));
        let delay = Delay { until_ms: pause.to_ms, ..Delay::new(record, window, by_ms) };
        let delay = delay.awaiting_chain(record, self.within_ms, goes_on);
        Ruling::late(record, delay, record.with_causes(miss, pause)).measured(Some(pause.lasts_ms()))
    }
}

//! The figures of a load.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use netsplit_plan::experiment::{CommittedAt, LatencyHistogram, SendErrors};
use serde::Serialize;

use super::RefusalKind;
use super::errors::Errors;

/// Counts since the start of the load.
///
/// `offered = submitted + dropped + not yet handed over`, and
/// `submitted = accepted + refused + unanswered + answers outstanding`.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadReport {
    /// The transfers that the rate requires until now.
    pub offered: u64,
    /// Handed to a node. A transfer that is sent again counts again.
    pub submitted: u64,
    /// Accepted by a node.
    pub accepted: u64,
    /// Refused by a node, by reason; sent again later.
    pub refused: BTreeMap<String, u64>,
    /// Sent, but the call failed: a node may have them or not. Sent again later.
    pub unanswered: u64,
    /// Never sent, by reason: the load could not keep its rate.
    pub dropped: BTreeMap<String, u64>,
    /// Refused, unanswered or lost, and not sent again: a node that makes transactions itself might pay twice.
    #[serde(skip_serializing_if = "is_zero")]
    pub given_up: u64,
    /// Why the last call for one of those has failed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The most frequent error for which a transaction was refused or given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub most_frequent_error: Option<String>,
    /// What has become of those that were `offered`.
    pub transactions: Transactions,
    /// Seen in a final block, where it has succeeded.
    pub committed: u64,
    /// Seen in a final block, where it has failed.
    pub failed: u64,
    /// Committed, divided by the time from the start to the end of the load or to the last commit, if later.
    pub committed_per_second: f64,
    /// From submitting to a node until the first node reports the block.
    pub latency: Latency,
    /// The same for each kind of a mix.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub kinds: BTreeMap<&'static str, Latency>,
    /// The same as a histogram, from the first bar with a transfer to the last.
    pub latency_histogram: Vec<Bar>,
    /// How long the load has run, without settling.
    pub seconds: f64,
    /// Whether the chain checks a signature on each transfer.
    pub signatures_checked: bool,
    /// Processor time that signing has taken before the clock started, and beside the nodes.
    pub signing_ahead_seconds: f64,
    pub signing_seconds: f64,
    /// All latencies, so that those of an interval can be computed.
    #[serde(skip)]
    pub latencies: LatencyHistogram,
    /// The ages of the transfers that were sent and are not final.
    #[serde(skip)]
    pub waiting: LatencyHistogram,
    /// The ages of the calls that ask a node to make a transaction, and have no answer yet.
    #[serde(skip)]
    pub open_calls: LatencyHistogram,
    /// For how long a final block has been known whose transactions are not read yet. Transfers that seem to wait may be in it.
    #[serde(skip)]
    pub unread_ms: u64,
    /// What `committed` was after each of the latest blocks, ascending.
    #[serde(skip)]
    pub committed_by_height: Vec<CommittedAt>,
    /// Such calls that have failed, but not at once, by how long they took.
    #[serde(skip)]
    pub slow_failures: LatencyHistogram,
    /// The part of `latencies` that was final before such a call was answered.
    #[serde(skip)]
    pub final_before_answer: LatencyHistogram,
    /// The transfers that fell due while their node hung, by how long it had hung.
    #[serde(skip)]
    pub due_in_hangs: LatencyHistogram,
    /// The lost transactions, by their age when they were given up.
    #[serde(skip)]
    pub lost: LatencyHistogram,
    /// By the name of the node.
    #[serde(skip)]
    pub send_errors: BTreeMap<String, SendErrors>,
    /// The part of `given_up` that the chain has neither lost nor refused for a reason of its own.
    #[serde(skip)]
    pub failed_calls: u64,
}

/// Each transaction that the rate has required, counted once, by its last state.
///
/// Sending one again takes the place of a new one. So a refusal stays counted, and after any other repeat the new
/// transaction counts as not sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Transactions {
    #[serde(rename = "final")]
    pub finalized: u64,
    /// It is in a final block, where it has failed.
    pub failed: u64,
    pub refused: u64,
    /// A node accepted it, and the chain has long gone on without it.
    pub lost: u64,
    pub pending: u64,
    pub not_sent: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl LoadReport {
    /// All refusals, whatever the reason.
    pub fn refused_total(&self) -> u64 {
        self.refused.values().sum()
    }

    /// All that was never sent, whatever the reason.
    pub fn dropped_total(&self) -> u64 {
        self.dropped.values().sum()
    }

    /// What was never sent for a reason that is not the chain's backlog.
    pub fn not_sent(&self) -> u64 {
        self.dropped_total() - self.throttled() + self.failed_calls
    }

    /// What was never sent because too many earlier transfers were not final.
    pub fn throttled(&self) -> u64 {
        self.dropped.get(Dropped::InFlight.label()).copied().unwrap_or(0)
    }
}

/// A latency distribution, in milliseconds; all zero without samples.
#[derive(Debug, Clone, Copy, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Latency {
    pub samples: u64,
    pub mean_ms: f64,
    pub p50_ms: f64,
    pub p90_ms: f64,
    pub p99_ms: f64,
    pub max_ms: f64,
}

impl Latency {
    fn of(micros: &Histogram<u64>) -> Self {
        if micros.is_empty() {
            return Self::default();
        }
        let quantile = |share| micros.value_at_quantile(share) as f64 / 1000.0;
        Self {
            samples: micros.len(),
            mean_ms: micros.mean() / 1000.0,
            p50_ms: quantile(0.5),
            p90_ms: quantile(0.9),
            p99_ms: quantile(0.99),
            max_ms: micros.max() as f64 / 1000.0,
        }
    }
}

/// Transfers that took at most `up_to_ms`, and longer than the limit of the bar before.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Bar {
    pub up_to_ms: f64,
    pub count: u64,
}

/// Bounds of the bars of each decade, in microseconds: round figures, each a third to a half above the one
/// before.
const BOUNDS_US: [u64; 7] = [1_000, 1_500, 2_000, 3_000, 4_000, 6_000, 8_000];

fn histogram(latency: &Histogram<u64>) -> Vec<Bar> {
    let mut bars: Vec<Bar> = Vec::new();
    let mut bounds = (0..).flat_map(|decade| BOUNDS_US.map(|bound| bound * 10_u64.pow(decade)));
    let mut bound = 0;
    for value in latency.iter_recorded() {
        while bound < latency.lowest_equivalent(value.value_iterated_to()) {
            bound = bounds.next().unwrap_or(u64::MAX);
            bars.push(Bar { up_to_ms: bound as f64 / 1000.0, count: 0 });
        }
        if let Some(bar) = bars.last_mut() {
            bar.count += value.count_at_value();
        }
    }
    let empty = bars.iter().take_while(|bar| bar.count == 0).count();
    bars.split_off(empty)
}

/// Why credit was not used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Dropped {
    /// The node did not answer.
    Unreachable,
    /// Every account of the lane has its full number of transfers that are not final.
    InFlight,
    /// Signing or the node's answers did not keep up with the rate.
    Behind,
    /// The contract or the offers of a mix did not become final.
    NotSetUp,
}

impl Dropped {
    fn label(self) -> &'static str {
        match self {
            Self::Unreachable => "node unreachable",
            Self::InFlight => "too many in flight",
            Self::Behind => "behind",
            Self::NotSetUp => "mix not set up",
        }
    }
}

/// Latencies above this are recorded as this.
const LATENCY_LIMIT: Duration = Duration::from_hours(1);

/// The numbers behind a report.
pub(super) struct Counters {
    pub submitted: u64,
    pub accepted: u64,
    pub unanswered: u64,
    pub given_up: u64,
    pub last_error: Option<String>,
    pub committed: u64,
    pub failed: u64,
    pub failed_calls: u64,
    pub errors: Errors,
    pub final_before_answer: LatencyHistogram,
    pub slow_failures: LatencyHistogram,
    refused: BTreeMap<RefusalKind, u64>,
    /// The refusals after which the transaction is no longer in flight.
    turned_away: u64,
    send_errors: BTreeMap<String, SendErrors>,
    lost: LatencyHistogram,
    dropped: BTreeMap<Dropped, u64>,
    due_in_hangs: LatencyHistogram,
    /// Microseconds.
    latency: Histogram<u64>,
    kinds: BTreeMap<&'static str, Histogram<u64>>,
    /// When the last transfer was committed, since the start.
    pub last_commit: Duration,
}

impl Counters {
    pub fn new() -> Self {
        let limit = LATENCY_LIMIT.as_micros() as u64;
        Self {
            submitted: 0,
            accepted: 0,
            unanswered: 0,
            given_up: 0,
            last_error: None,
            committed: 0,
            failed: 0,
            failed_calls: 0,
            errors: Errors::default(),
            final_before_answer: LatencyHistogram::default(),
            slow_failures: LatencyHistogram::default(),
            refused: BTreeMap::new(),
            turned_away: 0,
            send_errors: BTreeMap::new(),
            lost: LatencyHistogram::default(),
            dropped: BTreeMap::new(),
            due_in_hangs: LatencyHistogram::default(),
            latency: Histogram::new_with_bounds(1, limit, 3)
                .expect("1 to an hour at three digits are valid bounds"),
            kinds: BTreeMap::new(),
            last_commit: Duration::ZERO,
        }
    }

    pub fn refuse(&mut self, kind: RefusalKind) {
        *self.refused.entry(kind).or_default() += 1;
    }

    /// Counts a refusal after which the transaction is no longer in flight.
    pub fn turn_away(&mut self, node: &str, kind: RefusalKind, error: &str) {
        self.refuse(kind);
        self.turned_away += 1;
        self.errors.add(error);
        let errors = self.send_errors.entry(node.to_owned()).or_default();
        if kind.is_caused_by_load() {
            errors.blamed_on_load += 1;
        } else {
            errors.refused += 1;
        }
    }

    /// Counts transactions for which the node gave neither an id nor an error. It may have closed the connection.
    pub fn count_without_id(&mut self, node: &str, count: u64) {
        self.send_errors.entry(node.to_owned()).or_default().unusable += count;
    }

    pub fn lose(&mut self, age: Duration) {
        self.given_up += 1;
        self.lost.record(age.as_micros() as u64, 1);
    }

    pub fn transactions(&self, offered: u64, pending: u64) -> Transactions {
        let (finalized, failed, refused, lost) =
            (self.committed, self.failed, self.turned_away, self.lost.total());
        let not_sent = offered.saturating_sub(finalized + failed + refused + lost + pending);
        Transactions { finalized, failed, refused, lost, pending, not_sent }
    }

    pub fn drop_credit(&mut self, why: Dropped, count: u64) {
        *self.dropped.entry(why).or_default() += count;
    }

    pub fn fall_due_in_hang(&mut self, hang: Duration, count: u64) {
        self.due_in_hangs.record(hang.as_micros() as u64, count);
    }

    pub fn commit(&mut self, latency: Duration, since_start: Duration) {
        self.committed += 1;
        self.last_commit = since_start;
        self.latency.saturating_record(latency.as_micros() as u64);
    }

    pub fn commit_of(&mut self, kind: &'static str, latency: Duration) {
        self.kinds
            .entry(kind)
            .or_insert_with(|| Histogram::new_from(&self.latency))
            .saturating_record(latency.as_micros() as u64);
    }

    /// `ran` is how long the load has run, `offered` the transfers that its rate required.
    pub fn report(&self, offered: u64, ran: Duration, signatures_checked: bool) -> LoadReport {
        let mut latencies = LatencyHistogram::default();
        for value in self.latency.iter_recorded() {
            latencies.record(value.value_iterated_to(), value.count_at_value());
        }
        let over = ran.max(self.last_commit).as_secs_f64();
        LoadReport {
            offered,
            submitted: self.submitted,
            accepted: self.accepted,
            refused: self.refused.iter().map(|(kind, count)| (kind.label().to_owned(), *count)).collect(),
            unanswered: self.unanswered,
            given_up: self.given_up,
            last_error: self.last_error.clone(),
            dropped: self.dropped.iter().map(|(why, count)| (why.label().to_owned(), *count)).collect(),
            committed: self.committed,
            failed: self.failed,
            committed_per_second: if over > 0.0 { self.committed as f64 / over } else { 0.0 },
            latency: Latency::of(&self.latency),
            kinds: self.kinds.iter().map(|(kind, latency)| (*kind, Latency::of(latency))).collect(),
            latency_histogram: histogram(&self.latency),
            seconds: ran.as_secs_f64(),
            signatures_checked,
            latencies,
            due_in_hangs: self.due_in_hangs.clone(),
            most_frequent_error: self.errors.most_frequent(),
            lost: self.lost.clone(),
            final_before_answer: self.final_before_answer.clone(),
            slow_failures: self.slow_failures.clone(),
            send_errors: self.send_errors.clone(),
            failed_calls: self.failed_calls,
            ..LoadReport::default()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_latency_counts_in_the_first_bar_that_reaches_it() {
        let mut counters = Counters::new();
        assert_eq!(counters.report(0, Duration::ZERO, true).latency_histogram, []);
        for (ms, times) in [(55, 2), (60, 1), (61, 4), (140, 1)] {
            (0..times).for_each(|_| counters.commit(Duration::from_millis(ms), Duration::ZERO));
        }
        let report = counters.report(8, Duration::from_secs(1), true);
        let bars: Vec<(f64, u64)> =
            report.latency_histogram.iter().map(|bar| (bar.up_to_ms, bar.count)).collect();
        assert_eq!(bars, [(60.0, 3), (80.0, 4), (100.0, 0), (150.0, 1)]);
    }
}

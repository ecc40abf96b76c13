//! The counters and latencies of a load.

use std::collections::BTreeMap;
use std::time::Duration;

use hdrhistogram::Histogram;
use netsplit_chain_api::RefusalKind;
use netsplit_plan::experiment::{CommittedAt, LatencyHistogram, SendErrors, WrongSuccess};
use serde::Serialize;

use super::errors::Errors;

/// The statistics of a load since its start.
///
/// `offered = submitted + dropped + not yet sent`, and
/// `submitted = accepted + refused + unanswered + answers outstanding`.
#[derive(Debug, Clone, Default, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LoadReport {
    /// The number of transfers that the rate has required so far.
    pub offered: u64,
    /// The number of transfers that were sent to a node. A transfer that is sent again counts again.
    pub submitted: u64,
    /// The number of transfers that a node accepted.
    pub accepted: u64,
    /// The number of transfers that a node refused, by reason. Signed transfers are sent again later.
    pub refused: BTreeMap<String, u64>,
    /// The number of transfers whose call failed, so that the node may or may not have them. Signed transfers
    /// are sent again later.
    pub unanswered: u64,
    /// The number of transfers that have failed in their blocks since the last one succeeded.
    #[serde(skip)]
    pub failed_in_a_row: u64,
    /// The number of transfers that were never sent because the load could not keep its rate, by reason.
    pub dropped: BTreeMap<String, u64>,
    /// The number of transactions that were refused, unanswered or lost, and were not sent again. A node that
    /// creates transactions itself might otherwise pay twice.
    #[serde(skip_serializing_if = "is_zero")]
    pub given_up: u64,
    /// The error of the last failed call that is counted in `given_up`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_error: Option<String>,
    /// The most frequent error for which a transaction was refused or given up.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub most_frequent_error: Option<String>,
    /// The current state of the transactions that were `offered`.
    pub transactions: Transactions,
    /// The number of transactions that were final in the last report before a loss of blocks restarted the load.
    /// All other fields count from the last restart.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub final_before_restart: Option<u64>,
    /// The number of transactions that succeeded in a final block.
    pub committed: u64,
    /// The number of transactions that are in a final block but failed there.
    pub failed: u64,
    /// The first transaction that was meant to fail, and has succeeded.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub wrong_success: Option<WrongSuccess>,
    /// `committed`, divided by the time from the start of the load to its end, or to the last commit if that
    /// was later.
    pub committed_per_second: f64,
    /// The time from submitting a transaction until the first node reports its block.
    pub latency: Latency,
    /// The latency for each kind of transaction in a mix.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub kinds: BTreeMap<&'static str, Latency>,
    /// The latency as a histogram, from the first bar that is not empty to the last.
    pub latency_histogram: Vec<Bar>,
    /// The time for which the load has run, excluding the wait for transfers in flight at its end.
    pub seconds: f64,
    /// Whether the chain checks a signature on each transfer.
    pub signatures_checked: bool,
    /// The processor time spent on signing before the load's clock started.
    pub signing_ahead_seconds: f64,
    /// The processor time spent on signing during the load, when it competes with the nodes.
    pub signing_seconds: f64,
    /// All latencies, so that those of an interval can be computed.
    #[serde(skip)]
    pub latencies: LatencyHistogram,
    /// The ages of the transfers that were sent and are not final.
    #[serde(skip)]
    pub waiting: LatencyHistogram,
    /// See [`Observed::stranded`](netsplit_plan::experiment::Observed::stranded).
    #[serde(skip)]
    pub stranded: LatencyHistogram,
    /// The ages of the unanswered calls that ask a node to create a transaction.
    #[serde(skip)]
    pub open_calls: LatencyHistogram,
    /// The time since a node reported the oldest final block whose transactions have not been read yet.
    /// Transfers that appear to be waiting may be in that block.
    #[serde(skip)]
    pub unread_ms: u64,
    /// The value of `committed` after each of the latest blocks, in ascending order of height.
    #[serde(skip)]
    pub committed_by_height: Vec<CommittedAt>,
    /// The durations of the calls to create a transaction that failed, excluding those that failed
    /// immediately.
    #[serde(skip)]
    pub slow_failures: LatencyHistogram,
    /// The subset of `latencies` whose transactions were final before the call that created them was
    /// answered.
    #[serde(skip)]
    pub final_before_answer: LatencyHistogram,
    /// The transfers that became due while their node hung, by how long it had been hanging.
    #[serde(skip)]
    pub due_in_hangs: LatencyHistogram,
    /// The lost transactions, by their age when they were given up.
    #[serde(skip)]
    pub lost: LatencyHistogram,
    /// The errors of each node, by its name.
    #[serde(skip)]
    pub send_errors: BTreeMap<String, SendErrors>,
    /// The number of transactions in `given_up` that the chain neither lost nor refused for a reason of its
    /// own.
    #[serde(skip)]
    pub failed_calls: u64,
}

/// Counts each transaction that the rate has required exactly once, by its latest state.
///
/// Sending a transaction again uses the credit of a new one. If it is repeated after a refusal, the refusal
/// stays counted. After any other repeat, the new transaction counts as not sent.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Transactions {
    #[serde(rename = "final")]
    pub finalized: u64,
    /// The transactions that are in a final block but failed there.
    pub failed: u64,
    /// The `failures` of a mix that have failed in a final block. They are not among `failed`.
    #[serde(skip_serializing_if = "is_zero")]
    pub failed_as_intended: u64,
    pub refused: u64,
    /// The transactions that a node accepted, but that the chain has left out of its blocks for a long time.
    pub lost: u64,
    pub pending: u64,
    pub not_sent: u64,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl LoadReport {
    /// Returns the number of refusals for any reason.
    pub fn refused_total(&self) -> u64 {
        self.refused.values().sum()
    }

    /// Returns the number of transfers that were never sent, for any reason.
    pub fn dropped_total(&self) -> u64 {
        self.dropped.values().sum()
    }

    /// Returns the number of transfers that were not sent for a reason other than the chain's backlog.
    pub fn not_sent(&self) -> u64 {
        self.dropped_total() - self.throttled() + self.failed_calls
    }

    /// Returns the number of transfers that were not sent because too many earlier ones were not final.
    pub fn throttled(&self) -> u64 {
        self.dropped.get(Dropped::InFlight.label()).copied().unwrap_or(0)
    }
}

/// A latency distribution in milliseconds. All fields are zero if there are no samples.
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

/// A histogram bar. It counts the transfers that took at most `up_to_ms`, and longer than the previous bar's
/// limit.
#[derive(Debug, Clone, Copy, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Bar {
    pub up_to_ms: f64,
    pub count: u64,
}

/// The upper bounds of the bars in the first decade, in microseconds. They are round numbers, each a third to
/// a half above the previous one.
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
    /// Every account of the lane has the maximum number of transfers in flight.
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

/// Higher latencies are recorded as this value.
const LATENCY_LIMIT: Duration = Duration::from_hours(1);

/// The numbers behind a report.
pub(super) struct Counters {
    pub submitted: u64,
    pub accepted: u64,
    pub unanswered: u64,
    failed_at_last_commit: u64,
    pub given_up: u64,
    pub last_error: Option<String>,
    pub committed: u64,
    pub failed: u64,
    pub failed_as_intended: u64,
    pub wrong_success: Option<WrongSuccess>,
    pub failed_calls: u64,
    pub errors: Errors,
    pub final_before_answer: LatencyHistogram,
    pub slow_failures: LatencyHistogram,
    refused: BTreeMap<RefusalKind, u64>,
    /// The number of refusals after which the transaction is no longer in flight.
    rejected: u64,
    send_errors: BTreeMap<String, SendErrors>,
    lost: LatencyHistogram,
    /// The lost part of [`LoadReport::stranded`], which is not in `lost`.
    pub stranded_and_lost: LatencyHistogram,
    dropped: BTreeMap<Dropped, u64>,
    due_in_hangs: LatencyHistogram,
    /// The latencies in microseconds.
    latency: Histogram<u64>,
    kinds: BTreeMap<&'static str, Histogram<u64>>,
    /// The time of the last commit, relative to the start of the load.
    pub last_commit: Duration,
}

impl Counters {
    pub fn new() -> Self {
        let limit = LATENCY_LIMIT.as_micros() as u64;
        Self {
            submitted: 0,
            accepted: 0,
            unanswered: 0,
            failed_at_last_commit: 0,
            given_up: 0,
            last_error: None,
            committed: 0,
            failed: 0,
            failed_as_intended: 0,
            wrong_success: None,
            failed_calls: 0,
            errors: Errors::default(),
            final_before_answer: LatencyHistogram::default(),
            slow_failures: LatencyHistogram::default(),
            refused: BTreeMap::new(),
            rejected: 0,
            send_errors: BTreeMap::new(),
            lost: LatencyHistogram::default(),
            stranded_and_lost: LatencyHistogram::default(),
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
    pub fn reject(&mut self, node: &str, kind: RefusalKind, error: &str) {
        self.refuse(kind);
        self.rejected += 1;
        self.errors.add(error);
        let errors = self.send_errors.entry(node.to_owned()).or_default();
        if kind.is_caused_by_load() {
            errors.blamed_on_load += 1;
        } else {
            errors.refused += 1;
        }
    }

    /// Records that a node has blamed the load for this many refusals since it last accepted a transaction.
    pub fn count_blamed_in_a_row(&mut self, node: &str, count: u64) {
        let longest = &mut self.send_errors.entry(node.to_owned()).or_default().blamed_in_a_row;
        *longest = count.max(*longest);
    }

    /// Counts a transfer as not sent, because the node says that netsplit made it wrongly. Only the node's word
    /// supports that, so the transfer also counts among the node's errors.
    pub fn blame_load(&mut self, node: &str, kind: RefusalKind, error: &str) {
        self.refuse(kind);
        self.failed_calls += 1;
        self.errors.add(error);
        let errors = self.send_errors.entry(node.to_owned()).or_default();
        errors.blamed_on_load += 1;
        // A signed load corrects its own sequences, so accepted transfers in between excuse nothing.
        errors.blamed_in_a_row += 1;
    }

    /// Counts transactions for which the node returned neither an id nor an error, for example because it
    /// closed the connection.
    pub fn count_without_id(&mut self, node: &str, count: u64) {
        self.send_errors.entry(node.to_owned()).or_default().unusable += count;
    }

    pub fn lose(&mut self, age: Duration, stranded_after: Option<Duration>) {
        self.given_up += 1;
        match stranded_after {
            Some(waited) => self.stranded_and_lost.record(waited.as_micros() as u64, 1),
            None => self.lost.record(age.as_micros() as u64, 1),
        }
    }

    pub fn transactions(&self, offered: u64, pending: u64) -> Transactions {
        let (finalized, failed, refused, lost) =
            (self.committed, self.failed, self.rejected, self.lost.total() + self.stranded_and_lost.total());
        let failed_as_intended = self.failed_as_intended;
        let not_sent =
            offered.saturating_sub(finalized + failed + failed_as_intended + refused + lost + pending);
        Transactions { finalized, failed, failed_as_intended, refused, lost, pending, not_sent }
    }

    pub fn drop_credit(&mut self, why: Dropped, count: u64) {
        *self.dropped.entry(why).or_default() += count;
    }

    pub fn fall_due_in_hang(&mut self, hang: Duration, count: u64) {
        self.due_in_hangs.record(hang.as_micros() as u64, count);
    }

    pub fn commit(&mut self, latency: Duration, since_start: Duration) {
        // Until now, the nodes may still have been starting, and their errors would hide those of the run.
        if self.committed == 0 {
            self.errors.demote();
        }
        self.committed += 1;
        self.failed_at_last_commit = self.failed;
        self.last_commit = since_start;
        self.latency.saturating_record(latency.as_micros() as u64);
    }

    pub fn commit_of(&mut self, kind: &'static str, latency: Duration) {
        self.kinds
            .entry(kind)
            .or_insert_with(|| Histogram::new_from(&self.latency))
            .saturating_record(latency.as_micros() as u64);
    }

    /// Builds a report. `ran` is how long the load has run, and `offered` is the number of transfers that its
    /// rate required.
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
            failed_in_a_row: self.failed - self.failed_at_last_commit,
            given_up: self.given_up,
            last_error: self.last_error.clone(),
            dropped: self.dropped.iter().map(|(why, count)| (why.label().to_owned(), *count)).collect(),
            committed: self.committed,
            failed: self.failed,
            wrong_success: self.wrong_success.clone(),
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
    fn a_success_ends_a_row_of_failures() {
        let mut counters = Counters::new();
        counters.failed += 5;
        counters.commit(Duration::from_secs(1), Duration::ZERO);
        counters.failed += 2;
        assert_eq!(counters.report(8, Duration::from_secs(1), true).failed_in_a_row, 2);
    }

    #[test]
    fn the_errors_of_the_start_do_not_hide_a_later_one() {
        let mut counters = Counters::new();
        (0..9).for_each(|_| counters.errors.add("connection refused"));
        counters.commit(Duration::from_secs(1), Duration::ZERO);
        assert_eq!(counters.errors.most_frequent().unwrap(), "connection refused");
        counters.errors.add("full");
        assert_eq!(counters.errors.most_frequent().unwrap(), "full");
    }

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

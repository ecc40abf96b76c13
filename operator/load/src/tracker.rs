//! Matches sent transfers with final blocks, and keeps the counts.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use netsplit_chain_api::{BlockSeen, Id, LoadSource, SignedTransfer};
use netsplit_plan::experiment::{CommittedAt, LatencyHistogram, WrongSuccess};
use netsplit_spec::TransactionKind;
use parking_lot::Mutex;
use tokio::time::Instant;

use super::hang::FAILS_WITHIN;
use super::report::{Counters, LoadReport};
use super::signer::Signer;
use super::{Final, Finals};

/// A transfer whose nonce the chain has passed may still appear on a lagging stream. It is forgotten after
/// this time.
const LATE: Duration = Duration::from_mins(1);

/// The longest time by which the answer with a transaction's id may follow its block.
const UNCLAIMED_FOR: Duration = Duration::from_secs(6);
/// The maximum number of final transactions that are kept while waiting for such an answer.
const MAX_UNCLAIMED: usize = 500_000;
/// The number of recent heights in [`LoadReport::committed_by_height`]. It exceeds the number of blocks that
/// become final between two steps of a run, even when finality resumes after a long fault.
const COUNTED_HEIGHTS: usize = 4_096;
/// A transaction that a node created counts as lost once it is older than [`LATE`] and is missing from this
/// many later blocks.
const LOST_AFTER_BLOCKS: u64 = 300;

/// The information that shows when a transfer can no longer be expected in a block.
#[derive(Clone, Copy)]
enum Expiry {
    Nonce {
        account: usize,
        nonce: u64,
    },
    /// The final height at the time when a node created the transaction.
    After(u64),
}

/// A transfer in flight.
struct Flight {
    place: Expiry,
    sent: Instant,
    kind: Option<&'static str>,
    first_sent: Instant,
    delivery: Delivery,
    /// The node that has created the transaction, which is never sent again.
    holder: Option<Box<str>>,
    /// How long it had waited when a fault ended that node.
    stranded_after: Option<Duration>,
}

/// Whether any node has ever received a transfer.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Delivery {
    /// The transfer's call is still open, has succeeded, or has hung.
    Assumed,
    /// All calls for the transfer failed immediately. It is waiting for its node to come back, and that time
    /// does not count as the chain's latency.
    Unknown,
    /// A node has accepted the transfer before, regardless of how later calls end.
    Known,
}

impl Flight {
    fn new(place: Expiry, sent: Instant, kind: Option<&'static str>) -> Self {
        Self {
            place,
            sent,
            kind,
            first_sent: sent,
            delivery: Delivery::Assumed,
            holder: None,
            stranded_after: None,
        }
    }

    fn send_again(&mut self, now: Instant) {
        if self.delivery == Delivery::Unknown {
            self.sent = now;
            self.delivery = Delivery::Assumed;
        } else {
            self.delivery = Delivery::Known;
        }
    }
}

/// When and where a transaction became final.
struct Inclusion {
    final_at: Instant,
    height: u64,
    has_failed: bool,
}

/// The number of a call that asks a node to create a transaction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Call(u64);

struct State {
    flights: HashMap<Id, Flight>,
    /// Final transactions whose id no sender has returned yet.
    unclaimed: HashMap<Id, Inclusion>,
    /// The start time of each unanswered call that asks a node to create a transaction. The id of that
    /// transaction is not known yet.
    open_calls: BTreeMap<Call, Instant>,
    /// The time at which a node reported the oldest block whose transactions have not been read yet.
    unread_since: Option<Instant>,
    counters: Counters,
    committed_by_height: VecDeque<CommittedAt>,
}

/// The state that is shared by the lanes, which report what they send, and the follower, which reports
/// blocks. It is locked once per batch and once per block.
pub(super) struct Tracker {
    /// The signer of a load that has a wallet.
    pub signer: Option<Arc<Signer>>,
    /// The processor time that the lanes have spent on signing without [`Self::signer`].
    pub signing_micros: AtomicU64,
    state: Mutex<State>,
    /// The lowest nonce of each account that is not known to be final.
    confirmed: Vec<AtomicU64>,
    /// The height of the newest block seen so far.
    height: AtomicU64,
    started: OnceLock<Instant>,
    signatures_checked: bool,
    pub finals: Finals,
}

impl Tracker {
    pub fn new(source: &LoadSource, finals: Finals) -> Self {
        let signer = match source {
            LoadSource::Signed { wallet, .. } => Some(Signer::new(Arc::clone(wallet))),
            LoadSource::Sent { .. } | LoadSource::Sequenced { .. } => None,
        };
        Self {
            signer,
            signing_micros: AtomicU64::new(0),
            state: Mutex::new(State {
                flights: HashMap::new(),
                unclaimed: HashMap::new(),
                open_calls: BTreeMap::new(),
                unread_since: None,
                counters: Counters::new(),
                committed_by_height: VecDeque::new(),
            }),
            confirmed: (0..source.accounts()).map(|_| AtomicU64::new(0)).collect(),
            height: AtomicU64::new(0),
            started: OnceLock::new(),
            signatures_checked: source.is_checked(),
            finals,
        }
    }

    /// Starts the load's clock, and returns the start time.
    pub fn start(&self) -> Instant {
        *self.started.get_or_init(Instant::now)
    }

    pub fn count(&self, with: impl FnOnce(&mut Counters)) {
        with(&mut self.state.lock().counters);
    }

    pub fn report(&self, offered: u64, ran: Duration) -> LoadReport {
        let [signing_ahead_seconds, signing_seconds] =
            self.signer.as_ref().map_or_default(|signer| signer.seconds());
        let now = Instant::now();
        let state = self.state.lock();
        let mut waiting = LatencyHistogram::default();
        // A transfer whose nonce the chain has passed is final, even if this load's stream has not shown it.
        let waits = |flight: &&Flight| !self.is_passed(flight) && flight.delivery != Delivery::Unknown;
        let age_us = |sent: Instant| now.saturating_duration_since(sent).as_micros() as u64;
        let mut stranded = state.counters.stranded_and_lost.clone();
        let mut pending = 0;
        for flight in state.flights.values().filter(waits) {
            pending += 1;
            match flight.stranded_after {
                Some(waited) => stranded.record(waited.as_micros() as u64, 1),
                None => waiting.record(age_us(flight.sent), 1),
            }
        }
        let mut open_calls = LatencyHistogram::default();
        for sent in state.open_calls.values() {
            open_calls.record(age_us(*sent), 1);
        }
        LoadReport {
            transactions: state.counters.transactions(offered, pending + open_calls.total()),
            signing_ahead_seconds,
            signing_seconds: signing_seconds + self.signing_micros.load(Ordering::Relaxed) as f64 / 1e6,
            waiting,
            stranded,
            open_calls,
            unread_ms: state.unread_since.map_or(0, |since| age_us(since) / 1_000),
            committed_by_height: state.committed_by_height.iter().copied().collect(),
            ..state.counters.report(offered, ran, self.signatures_checked)
        }
    }

    /// Returns the lowest nonce of this account that is not known to be final.
    pub fn confirmed(&self, account: usize) -> u64 {
        self.confirmed[account].load(Ordering::Relaxed)
    }

    /// Records that the chain reports `next` as the account's next nonce.
    pub fn confirm(&self, account: usize, next: u64) {
        self.confirmed[account].fetch_max(next, Ordering::Relaxed);
    }

    pub fn height(&self) -> u64 {
        self.height.load(Ordering::Relaxed)
    }

    pub fn set_unread_since(&self, since: Option<Instant>) {
        self.state.lock().unread_since = since;
    }

    /// Returns the number of transfers in flight.
    pub fn outstanding(&self) -> usize {
        self.state.lock().flights.len()
    }

    /// Returns whether the transfer was sent and is neither refused nor final.
    pub fn is_in_flight(&self, id: &Id) -> bool {
        self.state.lock().flights.contains_key(id)
    }

    /// Records transfers before they are sent, so that their block cannot arrive first. A transfer that is
    /// sent again keeps its original time if a node had accepted it.
    pub fn sending<'a>(&self, transfers: impl Iterator<Item = (&'a SignedTransfer, usize, u64)>) {
        let sent = Instant::now();
        let mut state = self.state.lock();
        for (transfer, account, nonce) in transfers {
            let first = Flight::new(Expiry::Nonce { account, nonce }, sent, transfer.kind);
            state.flights.entry(transfer.id).and_modify(|flight| flight.send_again(sent)).or_insert(first);
            state.counters.submitted += 1;
        }
    }

    /// Records a call that asks a node to create a transaction. The transaction's latency counts from `sent`.
    pub fn calling(&self, sent: Instant) -> Call {
        let mut state = self.state.lock();
        let call = Call(state.counters.submitted);
        state.counters.submitted += 1;
        state.open_calls.insert(call, sent);
        call
    }

    /// Records that a call has failed. `count` updates the counters for that failure.
    pub fn call_failed(&self, call: Call, count: impl FnOnce(&mut Counters)) {
        let mut state = self.state.lock();
        state.open_calls.remove(&call);
        count(&mut state.counters);
    }

    /// Records the transaction id with which the node answered a call. The transaction's block may have
    /// arrived already. `holder` is the node, if it may lose the transaction when it is stopped.
    pub fn sent(&self, call: Call, id: Id, holder: Option<&str>) {
        let mut state = self.state.lock();
        let Some(sent) = state.open_calls.remove(&call) else { return };
        state.counters.accepted += 1;
        if let Some(Inclusion { final_at, height, has_failed }) = state.unclaimed.remove(&id) {
            self.finals.add(Final { id, height });
            if has_failed {
                state.counters.failed += 1;
                return;
            }
            let since_start = self.started.get().map_or(Duration::ZERO, |start| final_at - *start);
            state.counters.commit(final_at - sent, since_start);
            state.counters.final_before_answer.record((final_at - sent).as_micros() as u64, 1);
        } else {
            let flight = Flight::new(Expiry::After(self.height()), sent, None);
            state.flights.entry(id).or_insert(Flight { holder: holder.map(Box::from), ..flight });
        }
    }

    /// See [`LoadGenerator::strand`](super::LoadGenerator::strand).
    pub fn strand(&self, nodes: &[String], max_age: Duration) {
        for flight in self.state.lock().flights.values_mut() {
            let age = flight.sent.elapsed();
            if age <= max_age && nodes.iter().any(|node| flight.holder.as_deref() == Some(node)) {
                flight.stranded_after.get_or_insert(age);
            }
        }
    }

    /// Records the transfer that was signed for a call, before it is sent. Its latency counts from `sent`.
    pub fn signed(&self, call: Call, sent: Instant, transfer: &SignedTransfer, account: usize, nonce: u64) {
        let mut state = self.state.lock();
        state.open_calls.remove(&call);
        state.flights.insert(transfer.id, Flight::new(Expiry::Nonce { account, nonce }, sent, transfer.kind));
    }

    /// Forgets a refused transfer. Returns false if a block has shown it in the meantime.
    pub fn withdraw(&self, id: &Id) -> bool {
        self.state.lock().flights.remove(id).is_some()
    }

    /// Records that a node has a transfer. `accepted_at` is `None` if the node had it from an earlier call.
    pub fn delivered(&self, id: &Id, accepted_at: Option<Instant>) {
        if let Some(flight) = self.state.lock().flights.get_mut(id) {
            flight.send_again(accepted_at.unwrap_or(flight.first_sent));
        }
    }

    fn is_passed(&self, flight: &Flight) -> bool {
        matches!(flight.place, Expiry::Nonce { account, nonce } if nonce < self.confirmed(account))
    }

    /// Records that the call with these transfers has failed. A transfer that becomes final anyway counts
    /// like any other.
    pub fn unanswered(&self, ids: impl Iterator<Item = Id>) {
        let mut state = self.state.lock();
        for id in ids {
            state.counters.unanswered += 1;
            if let Some(flight) = state.flights.get_mut(&id)
                && flight.delivery == Delivery::Assumed
                && flight.sent.elapsed() < FAILS_WITHIN
            {
                flight.delivery = Delivery::Unknown;
            }
        }
    }

    /// Records that the node already had this transfer from an earlier call.
    pub fn repeated(&self, id: Id) {
        self.state.lock().flights.entry(id).and_modify(|flight| flight.sent = flight.first_sent);
    }

    /// Forgets transfers that the node refused.
    pub fn refused(&self, ids: &[Id]) {
        let mut state = self.state.lock();
        for id in ids {
            state.flights.remove(id);
        }
    }

    /// Matches a final block with the transfers in flight. `final_at` is the time at which the first node
    /// reported the block.
    pub fn block(&self, block: &BlockSeen, final_at: Instant) {
        let since_start = self.started.get().map_or(Duration::ZERO, |start| final_at - *start);
        let mut state = self.state.lock();
        for (place, id) in (0..).zip(&block.transaction_ids) {
            let has_failed = block.failed.binary_search(&place).is_ok();
            let Some(flight) = state.flights.remove(id) else {
                if self.signer.is_none() && state.unclaimed.len() < MAX_UNCLAIMED {
                    state.unclaimed.insert(*id, Inclusion { final_at, height: block.height, has_failed });
                }
                continue;
            };
            self.finals.add(Final { id: *id, height: block.height });
            if let Expiry::Nonce { account, nonce } = flight.place {
                self.confirm(account, nonce + 1);
            }
            if flight.kind == Some(TransactionKind::Failures.as_str()) {
                if has_failed {
                    state.counters.failed_as_intended += 1;
                    continue;
                }
                let wrong = || WrongSuccess { id: id.to_string(), height: block.height };
                state.counters.wrong_success.get_or_insert_with(wrong);
            }
            if has_failed {
                state.counters.failed += 1;
                continue;
            }
            state.counters.commit(final_at - flight.sent, since_start);
            if let Some(kind) = flight.kind {
                state.counters.commit_of(kind, final_at - flight.sent);
            }
        }
        if state.committed_by_height.len() == COUNTED_HEIGHTS {
            state.committed_by_height.pop_front();
        }
        let count = CommittedAt { height: block.height, committed: state.counters.committed };
        state.committed_by_height.push_back(count);
        drop(state);
        self.height.fetch_max(block.height, Ordering::Relaxed);
    }

    /// Forgets late transfers whose nonce the chain has passed and that appeared in no block. The number of
    /// remaining transfers is bounded by the number of accounts times the limit of transfers in flight.
    pub fn forget_late(&self) {
        let now = Instant::now();
        let State { flights, unclaimed, counters, .. } = &mut *self.state.lock();
        unclaimed.retain(|_, inclusion| now - inclusion.final_at < UNCLAIMED_FOR);
        flights.retain(|_, flight| {
            let is_late = now - flight.sent >= LATE;
            let is_lost = is_late
                && matches!(flight.place, Expiry::After(height) if self.height() > height + LOST_AFTER_BLOCKS);
            if is_lost {
                counters.lose(now - flight.sent, flight.stranded_after);
            }
            !(is_lost || is_late && self.is_passed(flight))
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn block(height: u64, transaction_ids: Vec<Id>, failed: Vec<u32>) -> BlockSeen {
        BlockSeen {
            height,
            transactions: transaction_ids.len() as u32,
            transaction_ids,
            failed,
            ..BlockSeen::default()
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_that_no_block_has_for_a_long_time_is_lost_and_was_sent() {
        let source =
            LoadSource::Sent { senders: Vec::new(), followed: Vec::new(), accounts: 1, is_checked: false };
        let tracker = Tracker::new(&source, Finals::default());
        tracker.sent(tracker.calling(Instant::now()), Id([1; 32]), None);
        tracker.height.store(LOST_AFTER_BLOCKS + 1, Ordering::Relaxed);
        tokio::time::advance(LATE).await;
        tracker.sent(tracker.calling(Instant::now()), Id([2; 32]), None);
        tracker.forget_late();
        let report = tracker.report(2, LATE);
        let counts = report.transactions;
        assert_eq!((counts.lost, counts.pending, counts.not_sent, report.not_sent()), (1, 1, 0, 0));
        assert_eq!(report.lost.at_least_ms(60_000).total(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn only_the_young_transactions_of_a_stopped_node_are_stranded_until_they_are_final() {
        let source =
            LoadSource::Sent { senders: Vec::new(), followed: Vec::new(), accounts: 1, is_checked: false };
        let tracker = Tracker::new(&source, Finals::default());
        let send = |id, holder| tracker.sent(tracker.calling(Instant::now()), Id([id; 32]), holder);
        send(1, Some("a"));
        tokio::time::advance(Duration::from_secs(2)).await;
        for (id, holder) in [(2, Some("a")), (3, Some("a")), (4, Some("b")), (5, None)] {
            send(id, holder);
        }
        tracker.strand(&["a".to_owned()], Duration::from_secs(1));
        let report = tracker.report(5, LATE);
        assert_eq!((report.stranded.total(), report.waiting.total(), report.transactions.pending), (2, 3, 5));

        tokio::time::advance(LATE).await;
        tracker.block(&block(LOST_AFTER_BLOCKS + 1, vec![Id([2; 32])], Vec::new()), Instant::now());
        tracker.forget_late();
        let report = tracker.report(5, LATE);
        assert_eq!((report.stranded.total(), report.lost.total(), report.transactions.lost), (1, 3, 4));
        assert_eq!(report.latencies.at_least_ms(59_000).total(), 1, "a late one keeps its whole latency");
    }

    #[tokio::test(start_paused = true)]
    async fn a_transaction_that_failed_counts_as_failed_even_if_its_block_comes_before_its_id() {
        let source =
            LoadSource::Sent { senders: Vec::new(), followed: Vec::new(), accounts: 1, is_checked: false };
        let tracker = Tracker::new(&source, Finals::default());
        let ids = [1, 2, 3].map(|byte| Id([byte; 32]));
        let calls = ids.map(|_| tracker.calling(Instant::now()));
        tracker.sent(calls[0], ids[0], None);
        tracker.block(&block(1, ids.into(), vec![0, 2]), Instant::now());
        tracker.sent(calls[1], ids[1], None);
        tracker.sent(calls[2], ids[2], None);
        let report = tracker.report(3, LATE);
        assert_eq!((report.committed, report.failed, report.latency.samples), (1, 2, 1));
    }

    #[tokio::test(start_paused = true)]
    async fn intended_failures_are_counted_apart_and_one_that_succeeds_is_named() {
        let source = LoadSource::Sequenced { nodes: Vec::new(), followed: Vec::new(), accounts: 1 };
        let tracker = Tracker::new(&source, Finals::default());
        let ids = [1, 2, 3].map(|byte| Id([byte; 32]));
        for (nonce, (id, kind)) in (0..).zip(ids.into_iter().zip(["failures", "transfers", "failures"])) {
            let transfer = SignedTransfer { id, bytes: Vec::new().into(), kind: Some(kind) };
            tracker.signed(tracker.calling(Instant::now()), Instant::now(), &transfer, 0, nonce);
        }
        tracker.block(&block(7, ids.into(), vec![0, 1]), Instant::now());
        let report = tracker.report(3, LATE);
        let counts = report.transactions;
        assert_eq!((counts.failed_as_intended, counts.failed, counts.not_sent), (1, 1, 0));
        assert_eq!(report.wrong_success, Some(WrongSuccess { id: ids[2].to_string(), height: 7 }));
    }

    #[tokio::test(start_paused = true)]
    async fn the_report_has_the_count_after_each_of_the_latest_blocks() {
        let source =
            LoadSource::Sent { senders: Vec::new(), followed: Vec::new(), accounts: 1, is_checked: false };
        let tracker = Tracker::new(&source, Finals::default());
        tracker.sent(tracker.calling(Instant::now()), Id([1; 32]), None);
        for height in 1..=COUNTED_HEIGHTS as u64 + 1 {
            let ids = if height == 3 { vec![Id([1; 32])] } else { Vec::new() };
            tracker.block(&block(height, ids, Vec::new()), Instant::now());
        }
        let counts = tracker.report(1, LATE).committed_by_height;
        assert_eq!(counts.len(), COUNTED_HEIGHTS);
        assert_eq!(
            counts[..2],
            [CommittedAt { height: 2, committed: 0 }, CommittedAt { height: 3, committed: 1 }]
        );
    }

    #[tokio::test(start_paused = true)]
    async fn a_transfer_whose_answer_was_lost_keeps_its_age_if_the_node_had_it_or_hung() {
        let source =
            LoadSource::Sent { senders: Vec::new(), followed: Vec::new(), accounts: 1, is_checked: false };
        let tracker = Tracker::new(&source, Finals::default());
        let transfer = SignedTransfer { id: Id([1; 32]), bytes: Vec::new().into(), kind: None };
        let send = || tracker.sending([(&transfer, 0, 0)].into_iter());
        let age = || tracker.state.lock().flights[&transfer.id].sent.elapsed().as_secs();
        send();
        tracker.unanswered([transfer.id].into_iter());
        tokio::time::advance(Duration::from_secs(5)).await;
        send();
        assert_eq!(age(), 0);
        tokio::time::advance(Duration::from_secs(3)).await;
        tracker.unanswered([transfer.id].into_iter());
        send();
        assert_eq!(age(), 3);
        tracker.repeated(transfer.id);
        assert_eq!(age(), 8);
    }
}

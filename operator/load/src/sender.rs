//! Load for a chain that takes one transaction per call.
//!
//! If the nodes create the transactions themselves, an id is known only from the node's answer, and no
//! transaction is sent again, because that might pay twice. Otherwise a [`Sequencer`] signs and delivers them.

use std::{sync::Arc, time::Duration};

use futures::{StreamExt as _, stream::FuturesUnordered};
use netsplit_chain_api::{ClientError, RefusalKind, Sender};
use tokio::time::{Instant, sleep_until};

use super::{
    gate::Gate,
    hang::{FAILS_WITHIN, Hang},
    report::{Counters, Dropped},
    sequenced::Sequencer,
    tracker::{Call, Tracker},
};

/// The maximum number of concurrent calls to one node.
const MAX_CALLS: usize = 32;
/// Credit that is older than this is dropped, because a lane that was delayed must not send a burst
/// afterwards.
const CREDIT_SECONDS: f64 = 0.25;
/// The pause after a call that could not reach the node.
const BACKOFF: Duration = Duration::from_millis(200);

/// What creates a lane's transactions.
pub(super) enum Maker {
    Node(Arc<dyn Sender>),
    Sequencer(Sequencer),
}

/// One node's share of the load.
pub(super) struct SenderLane {
    pub maker: Maker,
    pub tracker: Arc<Tracker>,
    pub gate: Arc<Gate>,
    /// The lane's accounts, which it uses round-robin.
    pub accounts: Vec<usize>,
    pub rate: f64,
    /// The maximum number of transactions across all lanes that are not final yet.
    pub max_in_flight: usize,
}

/// A period in which a lane makes no calls.
struct Backoff {
    until: Instant,
    /// The node that a call could not reach. Like that call, the skipped transactions count against this
    /// node.
    node: String,
}

impl SenderLane {
    /// Runs until the gate is closed, its credit is used up, and every call has ended.
    pub async fn run(self) {
        match &self.maker {
            Maker::Node(_) => self.spend_credit().await,
            Maker::Sequencer(sequencer) => tokio::select! {
                () = self.spend_credit() => {}
                () = sequencer.resend_lost() => {}
            },
        }
    }

    /// Sends one transaction, and counts the result.
    async fn send(&self, call: Call, sent: Instant, account: usize) -> Result<(), ClientError> {
        match &self.maker {
            Maker::Node(sender) => {
                let lowest_height = self.tracker.height() + 1;
                let id = sender.send(account).await.inspect_err(|error| {
                    self.tracker.call_failed(call, |counters| give_up(counters, error, sent.elapsed()));
                })?;
                // This comes first, because `sent` replaces the entry if the block has been read already.
                if sender.is_answer_final() {
                    self.tracker.finals.acknowledge(id, lowest_height);
                }
                // A node may not forget a transaction that it has called final.
                self.tracker.sent(call, id, (!sender.is_answer_final()).then(|| sender.node_name()));
                Ok(())
            }
            Maker::Sequencer(sequencer) => sequencer.send(call, sent, account).await,
        }
    }

    async fn spend_credit(&self) {
        let Self { tracker, gate, .. } = self;
        let credit_limit = ((self.rate * CREDIT_SECONDS) as u64).max(MAX_CALLS as u64);
        let mut accounts = self.accounts.iter().copied().cycle();
        let mut calls = FuturesUnordered::new();
        let mut backoff: Option<Backoff> = None;
        let mut hang = Hang::default();
        let mut blamed_in_a_row = 0;
        gate.set_ready();
        loop {
            let retry_at = backoff.as_ref().map(|backoff| backoff.until);
            let is_full = tracker.outstanding() >= self.max_in_flight;
            while retry_at.is_none() && !is_full && gate.credit() > 0 && calls.len() < MAX_CALLS {
                gate.spend(1);
                let account = accounts.next().unwrap_or_default();
                let sent = hang.call();
                let call = tracker.calling(sent);
                calls.push(async move { (sent, self.send(call, sent, account).await) });
            }
            // Count only the unsent transactions, because those that were sent have their own latency.
            let unsent = gate.newly_due().min(gate.credit());
            if let Some(age) = hang.age().filter(|_| unsent > 0 && !is_full) {
                tracker.count(|counters| counters.fall_due_in_hang(age, unsent));
            }
            let (why, excess) = match retry_at {
                Some(_) => (Dropped::Unreachable, gate.credit()),
                None if is_full => (Dropped::InFlight, gate.credit()),
                None => (Dropped::Behind, gate.credit().saturating_sub(credit_limit)),
            };
            if excess > 0 {
                gate.spend(excess);
                tracker.count(|counters| {
                    counters.drop_credit(why, excess);
                    if let Some(Backoff { node, .. }) = &backoff {
                        counters.count_without_id(node, excess);
                    }
                });
            }
            if gate.is_closed() && gate.credit() == 0 && calls.is_empty() {
                return;
            }
            tokio::select! {
                () = gate.changed() => {}
                Some((sent, ended)) = calls.next() => {
                    hang.end(sent, !matches!(ended, Err(ClientError::Unreachable { .. })));
                    match &ended {
                        Ok(()) => blamed_in_a_row = 0,
                        Err(ClientError::Refused { node, message, .. })
                            if RefusalKind::of_message(&message.answer).is_caused_by_load() =>
                        {
                            blamed_in_a_row += 1;
                            tracker.count(|counters| counters.count_blamed_in_a_row(node, blamed_in_a_row));
                        }
                        Err(_) => {}
                    }
                    if let Err(ClientError::Unreachable { node, .. }) = ended && backoff.is_none() {
                        backoff = Some(Backoff { until: Instant::now() + BACKOFF, node });
                    }
                }
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => backoff = None,
            }
        }
    }
}

/// Counts a call that failed after the time `waited`.
pub(super) fn give_up(counters: &mut Counters, error: &ClientError, waited: Duration) {
    let text = error.with_causes();
    counters.given_up += 1;
    if waited >= FAILS_WITHIN {
        counters.slow_failures.record(waited.as_micros() as u64, 1);
    }
    match error {
        ClientError::Refused { node, message, .. } => {
            let kind = RefusalKind::of_message(&message.answer);
            counters.reject(node, kind, &text);
            counters.failed_calls += u64::from(kind.is_caused_by_load());
        }
        ClientError::Unreachable { node, .. } => {
            counters.unanswered += 1;
            counters.failed_calls += 1;
            counters.errors.add(&text);
            counters.count_without_id(node, 1);
            if waited >= FAILS_WITHIN {
                counters.fall_due_in_hang(waited, 1);
            }
        }
        ClientError::Unusable { node, .. }
        | ClientError::NoFirstBlock { node, .. }
        | ClientError::Malformed { node, .. }
        | ClientError::Pruned { node, .. } => {
            counters.refuse(RefusalKind::Other);
            counters.count_without_id(node, 1);
            counters.failed_calls += 1;
            counters.errors.add(&text);
        }
    }
    counters.last_error = Some(text);
}

#[cfg(test)]
mod tests {
    use netsplit_chain_api::{Id, LoadSource};
    use netsplit_plan::experiment::SendErrors;

    use async_trait::async_trait;

    use super::*;
    use crate::{Finals, LoadReport};

    enum Broken {
        Hangs,
        Drops,
        HasNoFunds,
        Forgets { is_answer_final: bool },
    }

    #[async_trait]
    impl Sender for Broken {
        fn node_name(&self) -> &'static str {
            "n-0"
        }

        fn is_answer_final(&self) -> bool {
            !matches!(self, Self::Forgets { is_answer_final: false })
        }

        async fn send(&self, _: usize) -> Result<Id, ClientError> {
            match self {
                Self::Forgets { .. } => Ok(Id([1; 32])),
                Self::Hangs => std::future::pending().await,
                Self::Drops => Err(ClientError::unreachable("n-0", "send", "connection closed")),
                Self::HasNoFunds => Err(ClientError::Refused {
                    node: "n-0".to_owned(),
                    call: "send",
                    message: "insufficient funds".to_owned().into(),
                }),
            }
        }
    }

    /// Offers a transaction every 50 ms, for one second.
    async fn offer_twenty(sender: Broken) -> LoadReport {
        offer_and_record(sender, Finals::default()).await
    }

    async fn offer_and_record(sender: Broken, finals: Finals) -> LoadReport {
        let source = LoadSource::Sent { senders: vec![], followed: vec![], accounts: 1, is_checked: false };
        let tracker = Arc::new(Tracker::new(&source, finals));
        let gate = Arc::new(Gate::default());
        let lane = SenderLane {
            maker: Maker::Node(Arc::new(sender)),
            tracker: Arc::clone(&tracker),
            gate: Arc::clone(&gate),
            accounts: vec![0],
            rate: 20.0,
            max_in_flight: 64,
        };
        tokio::spawn(lane.run());
        for _ in 0..20 {
            gate.give(1);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        tracker.report(20, Duration::from_secs(1))
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_that_is_not_answered_is_pending_with_its_age() {
        let report = offer_twenty(Broken::Hangs).await;
        assert_eq!((report.transactions.pending, report.open_calls.at_least_ms(525).total()), (20, 10));
    }

    #[tokio::test(start_paused = true)]
    async fn transactions_that_are_skipped_after_a_dropped_connection_count_against_its_node() {
        let report = offer_twenty(Broken::Drops).await;
        assert!(report.submitted < 10, "{report:?}");
        assert_eq!((report.send_errors["n-0"].unusable, report.transactions.pending), (20, 0));
    }

    #[tokio::test(start_paused = true)]
    async fn consecutive_refusals_that_blame_the_load_are_counted() {
        assert_eq!(offer_twenty(Broken::HasNoFunds).await.send_errors["n-0"].blamed_in_a_row, 20);
    }

    #[tokio::test(start_paused = true)]
    async fn only_an_answer_that_means_final_is_recorded_without_a_block() {
        for (sender, count) in [
            (Broken::Forgets { is_answer_final: true }, 1),
            (Broken::Forgets { is_answer_final: false }, 0),
            (Broken::Drops, 0),
        ] {
            let finals = Finals::default();
            let keeping = finals.keep();
            offer_and_record(sender, finals).await;
            assert_eq!(keeping.so_far().acknowledged.len(), count);
        }
    }

    #[test]
    fn only_a_refusal_that_the_load_did_not_cause_counts_against_its_node() {
        let refused = |request: &str, answer: &str| ClientError::Refused {
            node: "n-0".to_owned(),
            call: "send",
            message: netsplit_chain_api::ErrorAnswer {
                request: Some(request.to_owned()),
                answer: format!("the error {answer}"),
            },
        };
        let mut counters = Counters::new();
        for error in [
            refused("send(nonce=1)", "mempool is full"),
            refused("send(nonce=2)", "mempool is full"),
            refused("send(nonce=3)", "Nonce too low"),
            refused("send(nonce=4)", "already known"),
            ClientError::Unusable { node: "n-0".to_owned(), call: "send", what: "no id".to_owned() },
            ClientError::unreachable("n-0", "send", "no route"),
        ] {
            give_up(&mut counters, &error, Duration::ZERO);
        }
        let report = counters.report(6, Duration::ZERO, false);
        assert_eq!(
            report.send_errors["n-0"],
            SendErrors { refused: 2, unusable: 2, blamed_on_load: 2, ..SendErrors::default() }
        );
        assert_eq!(report.not_sent(), 4);
        assert!(report.most_frequent_error.is_some_and(|error| error.ends_with("mempool is full")));
        let counts = counters.transactions(6, 0);
        assert_eq!((counts.refused, counts.not_sent), (4, 2));
        give_up(&mut counters, &ClientError::unreachable("n-0", "send", "timed out"), FAILS_WITHIN);
        let report = counters.report(7, Duration::ZERO, false);
        assert_eq!((report.send_errors["n-0"].unusable, report.slow_failures.total()), (3, 1));
    }
}

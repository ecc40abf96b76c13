//! Load for a chain whose nodes make transactions themselves: the id of each is known only from the answer, and
//! none is sent again, since that might pay twice.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use futures::{StreamExt as _, stream::FuturesUnordered};
use tokio::time::{Instant, sleep_until};

use super::{
    RefusalKind,
    gate::Gate,
    hang::{FAILS_WITHIN, Hang},
    report::Dropped,
    tracker::Tracker,
};
use crate::client::{ClientError, Id};

/// Calls to one node at the same time.
const MAX_CALLS: usize = 32;
/// Credit of a longer time is dropped: a lane that was delayed must not send a burst afterwards.
const CREDIT_SECONDS: f64 = 0.25;
/// The pause after a call that found no node.
const BACKOFF: Duration = Duration::from_millis(200);

/// A node that makes a transaction when it is asked to.
#[async_trait]
pub trait Sender: Send + Sync {
    /// Returns its id in a block. On an error it may have been made all the same.
    async fn send(&self, account: usize) -> Result<Id, ClientError>;
}

/// One node's share of such a load.
pub(super) struct SenderLane {
    pub sender: Arc<dyn Sender>,
    pub tracker: Arc<Tracker>,
    pub gate: Arc<Gate>,
    /// It takes them in turn.
    pub accounts: Vec<usize>,
    pub rate: f64,
    /// The most transactions of all lanes that are not final.
    pub max_in_flight: usize,
}

impl SenderLane {
    /// Runs until the gate is closed, its credit used, and each call answered.
    pub async fn run(self) {
        let Self { sender, tracker, gate, .. } = &self;
        let credit_limit = ((self.rate * CREDIT_SECONDS) as u64).max(MAX_CALLS as u64);
        let mut accounts = self.accounts.iter().copied().cycle();
        let mut calls = FuturesUnordered::new();
        let mut retry_at: Option<Instant> = None;
        let mut hang = Hang::default();
        gate.set_ready();
        loop {
            let is_full = tracker.outstanding() >= self.max_in_flight;
            while retry_at.is_none() && !is_full && gate.credit() > 0 && calls.len() < MAX_CALLS {
                gate.spend(1);
                tracker.count(|counters| counters.submitted += 1);
                let account = accounts.next().unwrap_or_default();
                let sent = hang.call();
                calls.push(async move { (sent, sender.send(account).await) });
            }
            // One that was sent has a latency of its own.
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
                tracker.count(|counters| counters.drop_credit(why, excess));
            }
            if gate.is_closed() && gate.credit() == 0 && calls.is_empty() {
                return;
            }
            tokio::select! {
                () = gate.changed() => {}
                Some((sent, answer)) = calls.next() => match answer {
                    Ok(id) => {
                        hang.end(sent, true);
                        tracker.sent(id, sent);
                    }
                    Err(error) => {
                        let is_unanswered = matches!(error, ClientError::Unreachable { .. });
                        hang.end(sent, !is_unanswered);
                        self.give_up(&error, is_unanswered, sent.elapsed());
                        retry_at = retry_at.or(is_unanswered.then(|| Instant::now() + BACKOFF));
                    }
                },
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => retry_at = None,
            }
        }
    }

    fn give_up(&self, error: &ClientError, is_unanswered: bool, waited: Duration) {
        self.tracker.count(|counters| {
            counters.given_up += 1;
            if is_unanswered && waited >= FAILS_WITHIN {
                counters.fall_due_in_hang(waited, 1);
            }
            counters.last_error = Some(error.with_causes());
            if is_unanswered {
                counters.unanswered += 1;
            } else {
                counters.refuse(RefusalKind::Other);
            }
        });
    }
}

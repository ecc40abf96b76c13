//! Signs and delivers transfers for a node that executes the sequences of an account only in order.
//!
//! An account has one call open at a time. A sequence always gives the same transfer, so sending it again
//! neither pays twice nor displaces a copy that other nodes still have.
//!
//! A node cannot hide a transfer by blaming its sequence. Either a correction succeeds, and the latency counts
//! from the first attempt, or the transfer counts among the node's errors.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use netsplit_chain_api::{
    ClientError, Refusal, RefusalKind, SignedTransfer,
    load::{AccountState, Admission, SequencedNode},
};
use tokio::sync::{Mutex, MutexGuard};
use tokio::time::{Instant, sleep};

use super::account::{Account, Nonce};
use super::hang::FAILS_WITHIN;
use super::lane::{CHECK, CHECKS_WITHOUT_PROGRESS};
use super::sender::give_up;
use super::signer::timed;
use super::tracker::{Call, Tracker};

/// How often one transfer may move on from a sequence that another load has used.
const MAX_SKIPS: usize = 64;
/// The maximum number of earlier transfers that are sent again to make way for one transfer.
const MAX_RESENT: usize = 4_096;
/// The number of accounts that are checked for lost transfers concurrently.
const CHECKS_AT_ONCE: usize = 8;
/// Replaces [`CHECKS_WITHOUT_PROGRESS`] for a node that accepts gaps, because no later transfer reveals a loss
/// there. A chain with epochs grows at only one check in each epoch.
const CHECKS_BEFORE_GAP_SEARCH: u32 = 3;

struct Slot {
    account: Account,
    /// See [`AccountState::number`].
    number_on_chain: u64,
    /// The value of [`Sequencer::failures`] when the node last had all transfers of the account, or `None` if
    /// there is another reason to think that it lacks one.
    failures: Option<u64>,
}

/// The accounts of one lane.
pub(super) struct Sequencer {
    node: Arc<dyn SequencedNode>,
    tracker: Arc<Tracker>,
    slots: BTreeMap<usize, Mutex<Slot>>,
    /// The number of calls that did not reach the node. Each may mean a restart, which empties the mempool.
    failures: AtomicU64,
    /// Whether the latest call did not reach the node.
    is_down: AtomicBool,
}

impl Sequencer {
    pub fn new(
        node: Arc<dyn SequencedNode>,
        tracker: Arc<Tracker>,
        accounts: impl Iterator<Item = usize>,
    ) -> Self {
        let slot = |number| Slot { account: Account::new(number), number_on_chain: 0, failures: Some(0) };
        let slots = accounts.map(|number| (number, Mutex::new(slot(number)))).collect();
        Self { node, tracker, slots, failures: AtomicU64::new(0), is_down: AtomicBool::new(false) }
    }

    /// Sends the account's next transfer, and counts the result. A refusal is not an error.
    pub async fn send(&self, call: Call, sent: Instant, account: usize) -> Result<(), ClientError> {
        let mut slot = self.prepare(account).await.inspect_err(|error| {
            self.tracker.call_failed(call, |counters| give_up(counters, error, sent.elapsed()));
        })?;
        let mut sequence = slot.account.next;
        let mut skips = 0;
        let ended = loop {
            let transfer = self.sign(&slot, sequence);
            self.tracker.signed(call, sent, &transfer, account, sequence);
            let admission = match self.deliver(&mut slot, sequence, &transfer).await {
                Ok(admission) => admission,
                Err(error) => {
                    self.count_unanswered(&transfer, &error);
                    break Err(error);
                }
            };
            let free = admission.next_after(sequence).filter(|_| skips < MAX_SKIPS);
            match admission {
                Admission::Refused { refusal, .. } if self.tracker.withdraw(&transfer.id) => {
                    let Some(free) = self.confirm_free(account, free).await else {
                        self.count_refusal(&mut slot, &refusal, sent.elapsed());
                        return Ok(());
                    };
                    sequence = free;
                    skips += 1;
                }
                Admission::NotReady => {
                    slot.failures = None;
                    self.tracker.count(|counters| counters.unanswered += 1);
                    break Ok(());
                }
                _ => {
                    self.tracker.count(|counters| counters.accepted += 1);
                    self.node.note_accepted(account, AccountState { number: slot.number_on_chain, sequence });
                    break Ok(());
                }
            }
        };
        // An unanswered transfer keeps its sequence, and is sent again if the node turns out to lack it.
        slot.account.next = sequence + 1;
        ended
    }

    /// Returns the sequence to try after a refusal that suggests `free`. A node that accepts gaps is asked for
    /// it, because trying one after the other would flood a node that refuses them all.
    async fn confirm_free(&self, account: usize, free: Option<u64>) -> Option<u64> {
        let free = free?;
        if !self.node.accepts_gaps() {
            return Some(free);
        }
        // Without an answer, the refusal stands and is counted.
        let state = self.note_reach(self.node.account(account).await).ok()?;
        (state.sequence >= free).then_some(state.sequence)
    }

    /// Waits until the account has no open call, and reads it from the node if necessary.
    async fn prepare(&self, account: usize) -> Result<MutexGuard<'_, Slot>, ClientError> {
        let failures = self.failures.load(Ordering::Relaxed);
        let mut slot = self.slots[&account].lock().await;
        // Otherwise the calls that wait for one account would time out one after the other.
        if self.failures.load(Ordering::Relaxed) != failures {
            return Err(ClientError::unreachable(
                self.node.name(),
                "a transfer",
                "an earlier call has failed",
            ));
        }
        // A node that is down is probed with a read, which leaves no doubt about a transfer.
        if slot.account.nonce != Nonce::Known || self.is_down.load(Ordering::Relaxed) {
            let state = self.note_reach(self.node.account(account).await)?;
            // Only a block may show that a pending transfer is final.
            if !self.has_pending(&slot) {
                self.tracker.confirm(account, state.sequence);
            }
            slot.number_on_chain = state.number;
            slot.account.nonce = Nonce::Known;
            slot.account.next = slot.account.next.max(state.sequence);
        }
        Ok(slot)
    }

    fn has_pending(&self, slot: &Slot) -> bool {
        slot.account.next > self.tracker.confirmed(slot.account.number)
    }

    fn sign(&self, slot: &Slot, sequence: u64) -> SignedTransfer {
        let state = AccountState { number: slot.number_on_chain, sequence };
        timed(&self.tracker.signing_micros, || self.node.sign(slot.account.number, state))
    }

    /// Submits the newest transfer of an account, and also the earlier ones if the node lacks them.
    async fn deliver(
        &self,
        slot: &mut Slot,
        sequence: u64,
        transfer: &SignedTransfer,
    ) -> Result<Admission, ClientError> {
        let failures = self.failures.load(Ordering::Relaxed);
        if self.node.accepts_gaps() && slot.failures != Some(failures) && self.has_pending(slot) {
            let account = slot.account.number;
            let lacked = self.note_reach(self.node.account(account).await)?.sequence;
            // A node that has fallen behind gets the final transfers with their blocks.
            let first = lacked.max(self.tracker.confirmed(account));
            if let Some(refused) = self.resend(slot, first..sequence).await? {
                return Ok(refused);
            }
        }
        let mut admission = self.submit(sequence, transfer).await?;
        if let Admission::Refused { expected: Some(expected), .. } = admission
            && expected < sequence
        {
            if let Some(refused) = self.resend(slot, expected..sequence).await? {
                return Ok(refused);
            }
            admission = self.submit(sequence, transfer).await?;
        }
        if admission.next_after(sequence).is_some() {
            slot.failures = Some(failures);
        }
        Ok(admission)
    }

    /// Submits earlier transfers again. Returns the answer to the first one that the node does not take.
    async fn resend(&self, slot: &Slot, sequences: Range<u64>) -> Result<Option<Admission>, ClientError> {
        for sequence in sequences.take(MAX_RESENT) {
            let admission = self.submit(sequence, &self.sign(slot, sequence)).await?;
            if admission.next_after(sequence).is_none() {
                return Ok(Some(admission));
            }
        }
        Ok(None)
    }

    async fn submit(&self, sequence: u64, transfer: &SignedTransfer) -> Result<Admission, ClientError> {
        let called_at = Instant::now();
        let admission = match self.note_reach(self.node.submit(transfer).await) {
            Err(ClientError::Refused { message, .. }) => {
                let refusal =
                    Refusal { kind: RefusalKind::of_message(&message.answer), message: message.to_string() };
                Admission::Refused { refusal, expected: None }
            }
            // Such a node says only that the sequence is taken.
            Ok(Admission::Refused { refusal, expected: None })
                if refusal.kind == RefusalKind::StaleNonce && self.node.accepts_gaps() =>
            {
                Admission::Refused { refusal, expected: Some(sequence + 1) }
            }
            other => other?,
        };
        if admission.next_after(sequence).is_some() {
            self.tracker.delivered(&transfer.id, (admission == Admission::Accepted).then_some(called_at));
        }
        Ok(admission)
    }

    /// Records whether a call has reached the node.
    fn note_reach<T>(&self, result: Result<T, ClientError>) -> Result<T, ClientError> {
        let is_down = matches!(result, Err(ClientError::Unreachable { .. }));
        self.is_down.store(is_down, Ordering::Relaxed);
        self.failures.fetch_add(is_down.into(), Ordering::Relaxed);
        result
    }

    fn count_unanswered(&self, transfer: &SignedTransfer, error: &ClientError) {
        self.tracker.unanswered([transfer.id].into_iter());
        self.tracker.count(|counters| {
            counters.count_without_id(self.node.name(), 1);
            counters.errors.add(&error.with_causes());
        });
    }

    fn count_refusal(&self, slot: &mut Slot, refusal: &Refusal, waited: Duration) {
        let node = self.node.name();
        let text = format!("node `{node}` refused a transfer: {}", refusal.message);
        // netsplit chooses every field of the transfer, so each of the other kinds blames the load.
        let blames_load = !matches!(refusal.kind, RefusalKind::Full | RefusalKind::Other);
        if blames_load {
            slot.account.nonce = Nonce::Unknown;
        }
        self.tracker.count(|counters| {
            if blames_load {
                counters.blame_load(node, refusal.kind, &text);
            } else {
                counters.reject(node, refusal.kind, &text);
            }
            if waited >= FAILS_WITHIN {
                counters.slow_failures.record(waited.as_micros() as u64, 1);
            }
            counters.given_up += 1;
            counters.last_error = Some(text);
        });
    }

    /// Sends the transfers again that the node may have lost, and never returns. An account's next transfer
    /// would do the same, but at a low rate it is minutes away.
    pub async fn resend_lost(&self) {
        let mut height = 0;
        loop {
            sleep(CHECK).await;
            let before = std::mem::replace(&mut height, self.tracker.height());
            let has_grown = height > before;
            let accounts: Vec<usize> = self.slots.keys().copied().collect();
            let checks = stream::iter(accounts)
                .map(Ok)
                .try_for_each_concurrent(CHECKS_AT_ONCE, |account| self.check(account, has_grown));
            if let Err(error) = checks.await {
                tracing::debug!(%error, "lost transfers wait for the next check");
            }
        }
    }

    async fn check(&self, account: usize, has_grown: bool) -> Result<(), ClientError> {
        // An open call delivers the account's earlier transfers anyway.
        let Ok(mut slot) = self.slots[&account].try_lock() else { return Ok(()) };
        let accepts_gaps = self.node.accepts_gaps();
        let limit = if accepts_gaps { CHECKS_BEFORE_GAP_SEARCH } else { CHECKS_WITHOUT_PROGRESS };
        let is_stuck = slot.account.check(self.tracker.confirmed(account), has_grown) >= limit;
        if is_stuck && accepts_gaps {
            slot.failures = None;
        }
        let may_lack_one = slot.failures != Some(self.failures.load(Ordering::Relaxed));
        if self.has_pending(&slot) && (is_stuck || may_lack_one) {
            if self.is_down.load(Ordering::Relaxed) {
                self.note_reach(self.node.account(account).await)?;
            }
            slot.account.checks_without_progress = 0;
            let newest = slot.account.next - 1;
            let transfer = self.sign(&slot, newest);
            // After a refusal, the transfers stay pending, and count with their age.
            self.deliver(&mut slot, newest, &transfer).await?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests;

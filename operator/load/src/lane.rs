//! One node's share of a load. A lane owns some accounts and their signed transfers, and has at most one
//! submit call open at a time. A node that answers slowly gets larger batches, up to its limit per call.

use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt, StreamExt};
use netsplit_chain_api::{ClientError, Refusal, RefusalKind, SignedTransfer, Submission, Submitter, Wallet};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

use super::account::{Account, Nonce};
use super::gate::Gate;
use super::hang::Hang;
use super::report::Dropped;
use super::signer::Signer;
use super::tracker::Tracker;

/// Credit that is older than this is dropped, because a lane that was delayed must not send a burst
/// afterwards.
const CREDIT_SECONDS: f64 = 0.25;
/// The lower bound of a lane's credit limit, so that rounding does not reduce low rates.
const MIN_CREDIT_LIMIT: u64 = 32;
/// The maximum amount that is signed ahead, in seconds at the lane's rate.
const SIGNED_SECONDS: f64 = 0.25;
/// The lower and upper bounds on the number of transfers that are signed ahead.
const MIN_SIGNED: usize = 16;
const MAX_SIGNED: usize = 2048;
/// The maximum number of transfers in one signing job, which occupies a thread for a few milliseconds.
const SIGN_PIECE: usize = 256;
/// The maximum number of concurrent nonce requests.
const MAX_NONCE_REQUESTS: usize = 32;
/// The pause after a failed call. It doubles up to [`BACKOFF_LIMIT`].
const BACKOFF: Duration = Duration::from_millis(50);
const BACKOFF_LIMIT: Duration = Duration::from_millis(500);
/// The interval at which the accounts are checked for progress.
pub(super) const CHECK: Duration = Duration::from_secs(1);
/// An account's nonce is requested again after this many checks without progress on a growing chain, because
/// the node may have lost transfers that it had accepted.
pub(super) const CHECKS_WITHOUT_PROGRESS: u32 = 10;
/// The maximum number of lost transfers that one check signs again, which it does in the lane's own task.
/// Further lost transfers wait for their account's turn.
const MAX_LOST_PER_CHECK: usize = 256;

/// A signed transfer. `slot` is the index of its account in the lane.
struct Signed {
    slot: usize,
    epoch: u32,
    nonce: u64,
    transfer: SignedTransfer,
}

/// The result of a job.
enum Done {
    Nonce { slot: usize, called_at: Instant, result: Result<u64, ClientError> },
    Signed(Option<Vec<Signed>>),
    Submitted { batch: Vec<Signed>, called_at: Instant, result: Result<Vec<Submission>, ClientError> },
}

pub(super) struct Lane {
    client: Arc<dyn Submitter>,
    wallet: Arc<dyn Wallet>,
    signer: Arc<Signer>,
    tracker: Arc<Tracker>,
    gate: Arc<Gate>,
    accounts: Vec<Account>,
    /// The slot of the account that signs next.
    turn: usize,
    signed: VecDeque<Signed>,
    /// The transfers that were lost or whose call failed, by slot. They wait here until their account's nonce
    /// is known again.
    to_repeat: HashMap<usize, Vec<Signed>>,
    hang: Hang,
    jobs: FuturesUnordered<BoxFuture<'static, Done>>,
    requesting: usize,
    signing: usize,
    submitting: bool,
    credit_limit: u64,
    signed_target: usize,
    max_in_flight: u64,
    /// After a failed call, the time before which the lane makes no further calls.
    retry_at: Option<Instant>,
    backoff: Duration,
    height: u64,
}

impl Lane {
    pub fn new(
        client: Arc<dyn Submitter>,
        wallet: Arc<dyn Wallet>,
        tracker: Arc<Tracker>,
        gate: Arc<Gate>,
        accounts: impl Iterator<Item = usize>,
        rate: f64,
        max_in_flight: u64,
    ) -> Self {
        Self {
            client,
            signer: tracker.signer.clone().expect("a load with a wallet has a signer"),
            wallet,
            tracker,
            gate,
            accounts: accounts.map(Account::new).collect(),
            turn: 0,
            signed: VecDeque::new(),
            to_repeat: HashMap::new(),
            hang: Hang::default(),
            jobs: FuturesUnordered::new(),
            requesting: 0,
            signing: 0,
            submitting: false,
            credit_limit: ((rate * CREDIT_SECONDS) as u64).max(MIN_CREDIT_LIMIT),
            signed_target: ((rate * SIGNED_SECONDS) as usize).clamp(MIN_SIGNED, MAX_SIGNED),
            max_in_flight,
            retry_at: None,
            backoff: BACKOFF,
            height: 0,
        }
    }

    /// Runs until the gate is closed and its credit is used up.
    pub async fn run(mut self) {
        let mut checks = interval(CHECK);
        checks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let gate = Arc::clone(&self.gate);
        loop {
            self.count_due_in_hang();
            self.request_nonces();
            self.sign();
            self.drop_stale_credit();
            self.submit();
            let idle = !self.submitting && gate.credit() == 0;
            if idle && gate.is_closed() {
                return;
            }
            let retry_at = self.retry_at;
            tokio::select! {
                () = gate.changed() => {}
                Some(done) = self.jobs.next(), if !self.jobs.is_empty() => self.handle(done),
                () = sleep_until(retry_at.unwrap_or_else(Instant::now)), if retry_at.is_some() => {
                    self.retry_at = None;
                }
                _ = checks.tick() => self.check(),
            }
        }
    }

    fn count_due_in_hang(&self) {
        let due = self.gate.newly_due();
        if let Some(age) = self.hang.age().filter(|_| due > 0) {
            self.tracker.count(|counters| counters.fall_due_in_hang(age, due));
        }
    }

    /// Requests the nonces that are not known.
    fn request_nonces(&mut self) {
        if self.retry_at.is_some() {
            return;
        }
        for slot in 0..self.accounts.len() {
            if self.requesting >= MAX_NONCE_REQUESTS {
                return;
            }
            let account = &mut self.accounts[slot];
            if account.nonce != Nonce::Unknown {
                continue;
            }
            account.nonce = Nonce::Requested;
            self.requesting += 1;
            let client = Arc::clone(&self.client);
            let wallet = Arc::clone(&self.wallet);
            let number = account.number;
            let called_at = self.hang.call();
            self.jobs.push(
                async move {
                    Done::Nonce { slot, called_at, result: client.next_nonce(wallet.address(number)).await }
                }
                .boxed(),
            );
        }
        if self.requesting == 0 {
            self.gate.set_ready();
        }
    }

    /// Signs transfers ahead on a blocking thread, one job at a time.
    fn sign(&mut self) {
        let missing = self.signed_target.saturating_sub(self.signed.len());
        if self.signing > 0 || missing == 0 {
            return;
        }
        let wanted = missing.min(SIGN_PIECE);
        let mut pieces = Vec::with_capacity(wanted);
        while pieces.len() < wanted {
            let Some(slot) = self.next_slot() else { break };
            let account = &mut self.accounts[slot];
            pieces.push((slot, account.epoch, account.number, account.next));
            account.next += 1;
        }
        if pieces.is_empty() {
            return;
        }
        self.signing = pieces.len();
        let signer = Arc::clone(&self.signer);
        let sign = move || {
            let transfers = signer.sign(pieces.iter().map(|&(_, _, number, nonce)| (number, nonce)));
            pieces
                .into_iter()
                .zip(transfers)
                .map(|((slot, epoch, _, nonce), transfer)| Signed { slot, epoch, nonce, transfer })
                .collect()
        };
        self.jobs.push(async move { Done::Signed(tokio::task::spawn_blocking(sign).await.ok()) }.boxed());
    }

    /// Returns the slot of the next account, in round-robin order, that may have one more transfer in flight.
    fn next_slot(&mut self) -> Option<usize> {
        for _ in 0..self.accounts.len() {
            let slot = self.turn;
            self.turn = (self.turn + 1) % self.accounts.len();
            let account = &mut self.accounts[slot];
            let confirmed = self.tracker.confirmed(account.number);
            account.next = account.next.max(confirmed);
            if account.nonce == Nonce::Known && account.next - confirmed < self.max_in_flight {
                return Some(slot);
            }
        }
        None
    }

    fn drop_stale_credit(&mut self) {
        let credit = self.gate.credit();
        let (why, excess) = if self.retry_at.is_some() {
            (Dropped::Unreachable, credit)
        } else if self.signed.is_empty() && self.signing == 0 && self.all_in_flight() {
            (Dropped::InFlight, credit)
        } else {
            (Dropped::Behind, credit.saturating_sub(self.credit_limit))
        };
        if excess > 0 {
            self.gate.spend(excess);
            self.tracker.count(|counters| counters.drop_credit(why, excess));
        }
    }

    fn all_in_flight(&self) -> bool {
        self.accounts.iter().all(|account| {
            let in_flight = account.next.saturating_sub(self.tracker.confirmed(account.number));
            account.nonce == Nonce::Known && in_flight >= self.max_in_flight
        })
    }

    fn submit(&mut self) {
        let credit = self.gate.credit();
        if self.submitting || credit == 0 || self.retry_at.is_some() {
            return;
        }
        let most = self.client.max_batch().min(usize::try_from(credit).unwrap_or(usize::MAX));
        let mut batch = Vec::with_capacity(most.min(self.signed.len()));
        while batch.len() < most {
            let Some(signed) = self.signed.pop_front() else { break };
            let account = &self.accounts[signed.slot];
            // Skip obsolete transfers, whose account has started over or whose nonce the chain has already
            // passed.
            if signed.nonce < self.tracker.confirmed(account.number) {
                continue;
            }
            if signed.epoch == account.epoch {
                batch.push(signed);
            } else if signed.nonce >= account.next {
                self.signer.keep((account.number, signed.nonce), &signed.transfer);
            }
        }
        if batch.is_empty() {
            return;
        }
        self.gate.spend(batch.len() as u64);
        let accounts = &self.accounts;
        self.tracker.sending(batch.iter().map(|s| (&s.transfer, accounts[s.slot].number, s.nonce)));
        self.submitting = true;
        let called_at = self.hang.call();
        let client = Arc::clone(&self.client);
        let transactions = batch.iter().map(|signed| signed.transfer.bytes.clone()).collect();
        self.jobs.push(
            async move { Done::Submitted { result: client.submit(transactions).await, batch, called_at } }
                .boxed(),
        );
    }

    fn handle(&mut self, done: Done) {
        match done {
            Done::Nonce { slot, called_at, result } => {
                self.hang.end(called_at, result.is_ok());
                self.requesting -= 1;
                match result {
                    Ok(next) => self.set_nonce(slot, next),
                    Err(error) => {
                        self.accounts[slot].nonce = Nonce::Unknown;
                        self.failed(&error);
                    }
                }
            }
            Done::Signed(signed) => {
                self.signing = 0;
                // This is `None` if the runtime is shutting down, which also ends this task.
                self.signed.extend(signed.into_iter().flatten());
            }
            Done::Submitted { batch, called_at, result } => {
                self.hang.end(called_at, result.is_ok());
                self.submitting = false;
                match result {
                    Ok(outcomes) if outcomes.len() == batch.len() => self.answered(&batch, outcomes),
                    Ok(outcomes) => {
                        let (sent, got) = (batch.len(), outcomes.len());
                        self.unanswered(batch);
                        self.failed(&ClientError::Malformed {
                            node: self.client.node().to_owned(),
                            call: "submit",
                            what: format!("{got} results for {sent} transactions"),
                        });
                    }
                    Err(error) => {
                        self.unanswered(batch);
                        self.failed(&error);
                    }
                }
            }
        }
    }

    fn set_nonce(&mut self, slot: usize, next: u64) {
        self.backoff = BACKOFF;
        let account = &mut self.accounts[slot];
        self.tracker.confirm(account.number, next);
        account.set_nonce(next);
        // Repeated transfers are sent first, because at a low rate their account's next turn is minutes away.
        let mut again = Vec::new();
        for signed in self.to_repeat.remove(&slot).unwrap_or_default() {
            if signed.nonce == account.next {
                account.next += 1;
                again.push(Signed { epoch: account.epoch, ..signed });
            }
        }
        for signed in again.into_iter().rev() {
            self.signed.push_front(signed);
        }
    }

    fn answered(&mut self, batch: &[Signed], outcomes: Vec<Submission>) {
        self.backoff = BACKOFF;
        let mut refused_ids = Vec::new();
        let mut refusals = Vec::new();
        let mut accepted = 0;
        for (signed, outcome) in batch.iter().zip(outcomes) {
            match outcome {
                Submission::Accepted(_) => accepted += 1,
                Submission::Refused(refusal) => {
                    let is_in_flight =
                        matches!(refusal.kind, RefusalKind::Duplicate | RefusalKind::StaleNonce);
                    if is_in_flight {
                        self.tracker.repeated(signed.transfer.id);
                    } else {
                        refused_ids.push(signed.transfer.id);
                    }
                    self.refused(signed, &refusal);
                    refusals.push((refusal, is_in_flight));
                }
            }
        }
        self.tracker.count(|counters| {
            counters.accepted += accepted;
            for (Refusal { kind, message }, is_in_flight) in refusals {
                if is_in_flight {
                    counters.refuse(kind);
                } else {
                    counters.reject(self.client.node(), kind, &message);
                }
            }
        });
        if !refused_ids.is_empty() {
            self.tracker.refused(&refused_ids);
        }
    }

    fn refused(&mut self, signed: &Signed, refusal: &Refusal) {
        let account = &mut self.accounts[signed.slot];
        if refusal.kind == RefusalKind::Full {
            self.signer.keep((account.number, signed.nonce), &signed.transfer);
        }
        // The account has started over already.
        if account.epoch != signed.epoch {
            return;
        }
        match refusal.kind {
            // The node already has the transfer, so there is nothing to do.
            RefusalKind::Duplicate => {}
            // Send this nonce again, and also the later ones, which would otherwise wait behind a gap.
            RefusalKind::Full => {
                account.rewind(signed.nonce);
            }
            kind => {
                tracing::debug!(
                    node = self.client.node(), account = account.number, nonce = signed.nonce,
                    reason = kind.label(), message = %refusal.message,
                    "a transfer was refused; requesting the account's nonce"
                );
                account.start_over();
            }
        }
    }

    /// Handles a batch whose call failed. The node may have accepted any of its transfers.
    fn unanswered(&mut self, batch: Vec<Signed>) {
        self.tracker.unanswered(batch.iter().map(|signed| signed.transfer.id));
        for signed in batch {
            let account = &mut self.accounts[signed.slot];
            if account.epoch == signed.epoch {
                account.start_over();
            }
            self.to_repeat.entry(signed.slot).or_default().push(signed);
        }
    }

    fn failed(&mut self, error: &ClientError) {
        // Calls that fail together count as one failure.
        if self.retry_at.is_none() {
            tracing::debug!(node = self.client.node(), %error, "load to this node pauses");
            self.retry_at = Some(Instant::now() + self.backoff);
            self.backoff = (self.backoff * 2).min(BACKOFF_LIMIT);
        }
    }

    /// Finds the accounts whose transfers were accepted and then lost. A check counts only if the chain has
    /// grown since the previous one, because a stalled chain has not lost anything.
    fn check(&mut self) {
        let height = self.tracker.height();
        let grown = height > self.height;
        self.height = height;
        let mut lost = Vec::new();
        for (slot, account) in self.accounts.iter_mut().enumerate() {
            let confirmed = self.tracker.confirmed(account.number);
            if account.check(confirmed, grown) >= CHECKS_WITHOUT_PROGRESS {
                account.start_over();
                let room = MAX_LOST_PER_CHECK - lost.len();
                lost.extend((confirmed..account.next).take(room).map(|nonce| (slot, nonce)));
            }
        }
        for (slot, nonce) in lost {
            let Account { number, epoch, .. } = self.accounts[slot];
            let transfer = self.wallet.transfer(number, nonce);
            // At a low rate, the transfer may have been signed ahead but never sent.
            if self.tracker.is_in_flight(&transfer.id) {
                self.to_repeat.entry(slot).or_default().push(Signed { slot, epoch, nonce, transfer });
            }
        }
    }
}

//! Admits transactions to the pool. Each transaction is decoded and checked against its account and the pool.
//! Its signature is then verified, and it is inserted.
//!
//! This work runs on a few dedicated threads, which take the waiting transactions in batches. Verifying 500
//! signatures together costs a third as much as verifying them one by one.

use std::collections::VecDeque;
use std::sync::Arc;
use std::thread::JoinHandle;

use ahash::HashMap;
use netsplit_bft::PeerId;
use netsplit_chain::Chain;
use netsplit_core::ledger::Account;
use netsplit_core::mempool::Refusal;
use netsplit_core::{Address, DecodeError, Hash, SignedTransaction, verify_batch};
use netsplit_store::{Store, StoreError};
use parking_lot::{Condvar, Mutex};
use tokio::sync::{mpsc, oneshot};

use crate::pool::Pool;
use netsplit_node_runtime::metrics::Metrics;
use netsplit_node_runtime::priority;

/// The number of transactions that one thread takes at a time, if that many are waiting. Requests are not
/// split, so a batch can be larger.
const BATCH: usize = 2048;
/// The maximum number of transactions that wait for a thread, and their maximum total size.
const MAX_WAITING: usize = 16_384;
const MAX_WAITING_BYTES: usize = 16 << 20;

/// The reason why a transaction was not admitted.
#[derive(Debug, thiserror::Error)]
pub enum Refused {
    #[error("the transaction cannot be read: {0}")]
    Malformed(#[source] DecodeError),
    #[error("the signature is not the signer's")]
    Signature,
    #[error("the node has too many unverified transactions waiting; try again in a moment")]
    Busy,
    #[error("the node cannot read the account of the signer")]
    Store(#[source] StoreError),
    #[error(transparent)]
    Pool(#[from] Refusal),
}

impl Refused {
    /// Returns the reason as a metric label, which comes from a fixed set of values.
    pub fn reason(&self) -> &'static str {
        match self {
            Self::Malformed(_) | Self::Pool(Refusal::Malformed(_) | Refusal::Size { .. }) => "malformed",
            Self::Signature => "signature",
            Self::Busy => "busy",
            Self::Store(_) => "store",
            Self::Pool(refusal) => match refusal {
                Refusal::Full(_) | Refusal::FullBytes(_) => "full",
                Refusal::SenderFull(_) => "sender_full",
                Refusal::Duplicate => "duplicate",
                Refusal::NonceTaken { .. } => "nonce_taken",
                Refusal::NonceUsed { .. } => "nonce_used",
                Refusal::NonceAhead { .. } => "nonce_ahead",
                Refusal::Fee { .. } => "fee",
                Refusal::Balance { .. } => "balance",
                Refusal::Chain { .. } => "chain",
                _ => "other",
            },
        }
    }
}

/// Transactions that arrived together.
enum Request {
    /// Transactions from a user, who waits for the results.
    User { transactions: Vec<bytes::Bytes>, reply: oneshot::Sender<Vec<Result<Hash, Refused>>> },
    /// Decoded transactions from a peer, or from a Dandelion++ stem that ends at this node.
    Peer { from: Option<PeerId>, transactions: Vec<SignedTransaction>, is_stem: bool },
}

impl Request {
    fn len(&self) -> usize {
        match self {
            Self::User { transactions, .. } => transactions.len(),
            Self::Peer { transactions, .. } => transactions.len(),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Self::User { transactions, .. } => transactions.iter().map(bytes::Bytes::len).sum(),
            Self::Peer { transactions, .. } => transactions.iter().map(SignedTransaction::encoded_len).sum(),
        }
    }
}

/// Transactions that were admitted to the pool, and that the relay has to announce.
#[derive(Debug)]
pub struct Accepted {
    /// The peer that sent the transactions, which needs no announcement of them.
    pub from: Option<PeerId>,
    pub ids: Vec<Hash>,
    /// Valid transactions that are kept out of the pool while they travel along their Dandelion++ stem. If
    /// there are any, `ids` is empty.
    pub stem: Vec<Arc<SignedTransaction>>,
}

#[derive(Default)]
struct Queue {
    requests: VecDeque<Request>,
    transactions: usize,
    bytes: usize,
    stopped: bool,
}

/// The threads that admit transactions to the pool. Dropping it stops them.
pub struct Admission {
    shared: Arc<Shared>,
    threads: Vec<JoinHandle<()>>,
}

/// A handle to submit transactions.
#[derive(Clone)]
pub struct AdmissionHandle(Arc<Shared>);

struct Shared {
    queue: Mutex<Queue>,
    ready: Condvar,
}

impl Shared {
    fn push(&self, request: Request) -> bool {
        let count = request.len();
        let bytes = request.bytes();
        let mut queue = self.queue.lock();
        let full = queue.transactions + count > MAX_WAITING || queue.bytes + bytes > MAX_WAITING_BYTES;
        if queue.stopped || full {
            return false;
        }
        queue.transactions += count;
        queue.bytes += bytes;
        queue.requests.push_back(request);
        drop(queue);
        self.ready.notify_one();
        true
    }

    /// Waits for requests and takes a batch of them. Returns `None` once admission has stopped.
    fn take(&self) -> Option<Vec<Request>> {
        let mut queue = self.queue.lock();
        while queue.requests.is_empty() {
            if queue.stopped {
                return None;
            }
            self.ready.wait(&mut queue);
        }
        let mut taken = Vec::new();
        let mut count = 0;
        while count < BATCH
            && let Some(request) = queue.requests.pop_front()
        {
            count += request.len();
            queue.transactions -= request.len();
            queue.bytes -= request.bytes();
            taken.push(request);
        }
        Some(taken)
    }
}

impl AdmissionHandle {
    /// Submits a user's transactions, and returns one result for each of them, in the same order.
    pub async fn submit(&self, transactions: Vec<bytes::Bytes>) -> Vec<Result<Hash, Refused>> {
        let count = transactions.len();
        let busy = || (0..count).map(|_| Err(Refused::Busy)).collect();
        if count == 0 {
            return Vec::new();
        }
        let (reply, answer) = oneshot::channel();
        if !self.0.push(Request::User { transactions, reply }) {
            return busy();
        }
        // If no answer arrives, the node is stopping.
        answer.await.unwrap_or_else(|_| busy())
    }

    /// Queues transactions from a peer. Returns false, and drops them, if too many are already waiting.
    pub(crate) fn relayed(&self, from: Option<PeerId>, transactions: Vec<SignedTransaction>) -> bool {
        transactions.is_empty() || self.0.push(Request::Peer { from, transactions, is_stem: false })
    }

    /// Queues transactions that are on their Dandelion++ stem. Returns false, and drops them, if too many are
    /// already waiting.
    pub(crate) fn stemmed(&self, from: PeerId, transactions: Vec<SignedTransaction>) -> bool {
        transactions.is_empty()
            || self.0.push(Request::Peer { from: Some(from), transactions, is_stem: true })
    }
}

/// The parts of the node that the admission threads need.
pub struct Context<S> {
    pub chain: Arc<Chain<S>>,
    pub pool: Arc<Pool>,
    pub metrics: Arc<Metrics>,
    pub accepted: mpsc::Sender<Accepted>,
    pub dandelion: bool,
}

impl<S> Clone for Context<S> {
    fn clone(&self) -> Self {
        Self {
            chain: self.chain.clone(),
            pool: self.pool.clone(),
            metrics: self.metrics.clone(),
            accepted: self.accepted.clone(),
            dandelion: self.dandelion,
        }
    }
}

impl Admission {
    /// Starts `threads` admission threads.
    pub fn start<S: Store + 'static>(context: &Context<S>, threads: usize) -> std::io::Result<Self> {
        let shared = Arc::new(Shared { queue: Mutex::default(), ready: Condvar::new() });
        let mut admission = Self { shared: shared.clone(), threads: Vec::with_capacity(threads) };
        for index in 0..threads {
            let shared = shared.clone();
            let context = context.clone();
            let thread = std::thread::Builder::new().name(format!("verify-{index}")).spawn(move || {
                priority::yield_to_consensus();
                while let Some(requests) = shared.take() {
                    admit(&context, requests);
                }
            })?;
            admission.threads.push(thread);
        }
        Ok(admission)
    }

    /// Returns a handle through which transactions can be submitted.
    pub fn handle(&self) -> AdmissionHandle {
        AdmissionHandle(self.shared.clone())
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let requests = {
            let mut queue = self.shared.queue.lock();
            queue.stopped = true;
            std::mem::take(&mut queue.requests)
        };
        // The senders of the dropped requests get `Refused::Busy`.
        drop(requests);
        self.shared.ready.notify_all();
        for thread in self.threads.drain(..) {
            if thread.join().is_err() {
                tracing::error!("a thread that verifies signatures panicked");
            }
        }
    }
}

/// One transaction on its way through a batch.
struct Item {
    request: usize,
    position: usize,
    transaction: Arc<SignedTransaction>,
    account: Account,
}

fn admit<S: Store>(context: &Context<S>, requests: Vec<Request>) {
    let mut outcomes: Vec<Vec<Option<Result<Hash, Refused>>>> = Vec::with_capacity(requests.len());
    let mut items = Vec::new();
    let mut sources = Vec::with_capacity(requests.len());
    for (request, content) in requests.into_iter().enumerate() {
        let mut outcome: Vec<Option<Result<Hash, Refused>>> = Vec::with_capacity(content.len());
        let mut decoded = |position: usize, transaction| {
            let account = Account::default();
            items.push(Item { request, position, transaction: Arc::new(transaction), account });
        };
        match content {
            Request::User { transactions, reply } => {
                for (position, bytes) in transactions.iter().enumerate() {
                    outcome.push(match SignedTransaction::from_bytes(bytes) {
                        Ok(transaction) => {
                            decoded(position, transaction);
                            None
                        }
                        Err(error) => Some(Err(Refused::Malformed(error))),
                    });
                }
                sources.push(Source {
                    from: None,
                    reply: Some(reply),
                    stem: context.dandelion.then(Vec::new),
                });
            }
            Request::Peer { from, transactions, is_stem } => {
                outcome.resize_with(transactions.len(), || None);
                for (position, transaction) in transactions.into_iter().enumerate() {
                    decoded(position, transaction);
                }
                sources.push(Source {
                    from,
                    reply: None,
                    stem: (is_stem && context.dandelion).then(Vec::new),
                });
            }
        }
        outcomes.push(outcome);
    }
    let items = with_accounts(context, items, &mut outcomes);
    let items = prechecked(context, items, &mut outcomes);
    let mut items = verified(items, &mut outcomes);
    items.retain(|item| {
        let Some(stem) = &mut sources[item.request].stem else { return true };
        outcomes[item.request][item.position] = Some(Ok(item.transaction.id()));
        stem.push(item.transaction.clone());
        false
    });
    insert(context, &items, &mut outcomes);
    answer(context, sources, outcomes);
}

type Outcomes = [Vec<Option<Result<Hash, Refused>>>];

fn with_accounts<S: Store>(context: &Context<S>, items: Vec<Item>, outcomes: &mut Outcomes) -> Vec<Item> {
    let mut accounts: HashMap<Address, Account> = HashMap::default();
    let mut read = |address: &Address| -> Result<Account, StoreError> {
        if let Some(account) = accounts.get(address) {
            return Ok(*account);
        }
        let account = context.chain.account_at_tip(address)?;
        accounts.insert(*address, account);
        Ok(account)
    };
    keep(items, outcomes, |item| {
        item.account = read(&item.transaction.signer()).map_err(Refused::Store)?;
        Ok(())
    })
}

fn prechecked<S>(context: &Context<S>, items: Vec<Item>, outcomes: &mut Outcomes) -> Vec<Item> {
    let checks = context.pool.precheck(items.iter().map(|item| (&*item.transaction, item.account)));
    let mut checks = checks.into_iter();
    keep(items, outcomes, |_| checks.next().unwrap_or(Ok(())).map_err(Refused::Pool))
}

fn verified(items: Vec<Item>, outcomes: &mut Outcomes) -> Vec<Item> {
    let transactions: Vec<&SignedTransaction> = items.iter().map(|item| &*item.transaction).collect();
    let mut valid = verify_batch(&transactions).into_iter();
    keep(items, outcomes, |_| if valid.next() == Some(true) { Ok(()) } else { Err(Refused::Signature) })
}

fn insert<S>(context: &Context<S>, items: &[Item], outcomes: &mut Outcomes) {
    let inserted = context.pool.insert(items.iter().map(|item| (item.transaction.clone(), item.account)));
    for (item, result) in items.iter().zip(inserted) {
        outcomes[item.request][item.position] = Some(result.map_err(Refused::Pool));
    }
}

/// Returns the items that pass `check`, and records the refusals of the others in `outcomes`.
fn keep(
    items: Vec<Item>,
    outcomes: &mut Outcomes,
    mut check: impl FnMut(&mut Item) -> Result<(), Refused>,
) -> Vec<Item> {
    let mut kept = Vec::with_capacity(items.len());
    for mut item in items {
        match check(&mut item) {
            Ok(()) => kept.push(item),
            Err(refused) => outcomes[item.request][item.position] = Some(Err(refused)),
        }
    }
    kept
}

struct Source {
    from: Option<PeerId>,
    reply: Option<oneshot::Sender<Vec<Result<Hash, Refused>>>>,
    /// The request's valid transactions, which are collected here if they have to continue along a stem.
    stem: Option<Vec<Arc<SignedTransaction>>>,
}

fn answer<S>(context: &Context<S>, sources: Vec<Source>, outcomes: Vec<Vec<Option<Result<Hash, Refused>>>>) {
    for (Source { from, reply, stem }, outcome) in sources.into_iter().zip(outcomes) {
        let mut results: Vec<_> =
            outcome.into_iter().map(|result| result.unwrap_or(Err(Refused::Busy))).collect();
        let ids: Vec<Hash> = results
            .iter()
            .filter_map(|result| result.as_ref().ok().copied())
            .filter(|_| stem.is_none())
            .collect();
        let is_stem = stem.is_some();
        let stem = stem.unwrap_or_default();
        let refused = results.iter().filter_map(|result| result.as_ref().err());
        context.metrics.admitted(ids.len(), refused.map(Refused::reason));
        if ids.len() + stem.len() > 0 && context.accepted.try_send(Accepted { from, ids, stem }).is_err() {
            // The relay is far behind. It will still announce these transactions once blocks have left them
            // out.
            context.metrics.relay_dropped.inc();
            // Stem transactions are not in the pool and would be lost, so report them as refused.
            results
                .iter_mut()
                .filter(|result| is_stem && result.is_ok())
                .for_each(|result| *result = Err(Refused::Busy));
        }
        if let Some(reply) = reply {
            // The caller may be gone.
            reply.send(results).ok();
        }
    }
}

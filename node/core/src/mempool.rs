//! The mempool: transactions that wait for a block, bounded in number and bytes, in total
//! and for each sender.
//!
//! A sender's transactions are ordered by nonce. Those that follow the account's nonce without a gap are
//! *ready*. Later ones wait, and may be at most `max_nonce_gap` ahead. [`Mempool::take`] serves the ready
//! senders round-robin, one transaction each, so that no sender's burst delays the others. A sender whose
//! transaction was committed goes to the end of the line. Each operation takes logarithmic time for each
//! transaction that it touches, and never scans the pool.
//!
//! The pool does not verify signatures: callers check [`Mempool::precheck`], verify in
//! batches, and then insert.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use ahash::HashMap;
use serde::{Deserialize, Serialize};

use crate::ledger::Account;
use crate::{Address, DecodeError, Hash, Height, SignedTransaction, TransactionBody};

/// [`Mempool::take`] considers a block full once it has skipped this many transactions that were too large
/// for the remaining space.
const MISFITS: usize = 32;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MempoolLimits {
    pub max_transactions: usize,
    /// The maximum total size of the encoded transactions.
    pub max_bytes: usize,
    pub max_transactions_per_sender: usize,
    /// How far a nonce may be ahead of the account's.
    pub max_nonce_gap: u64,
    /// The lowest fee that this node accepts. Blocks that contain transactions with lower fees are still
    /// valid.
    pub min_fee: u64,
    /// The number of heights after which a transaction that has not been included in a block is dropped.
    pub max_age_blocks: u64,
}

impl Default for MempoolLimits {
    fn default() -> Self {
        Self {
            max_transactions: 50_000,
            max_bytes: 32 << 20,
            max_transactions_per_sender: 10_000,
            max_nonce_gap: 10_000,
            min_fee: 1,
            max_age_blocks: 6_000,
        }
    }
}

/// Why a transaction was refused. Each message is written for the transaction's sender.
#[derive(Debug, thiserror::Error)]
pub enum Refusal {
    #[error("mempool is full: {0} transactions; try again after the next block")]
    Full(usize),
    #[error("mempool is full: {0} bytes; try again after the next block")]
    FullBytes(usize),
    #[error("sender has {0} transactions waiting, the most allowed; try again after the next block")]
    SenderFull(usize),
    #[error("transaction is already in the mempool")]
    Duplicate,
    #[error("nonce {nonce} is used by another waiting transaction of this sender")]
    NonceTaken { nonce: u64 },
    #[error("nonce {nonce} was used already; the account's next nonce is {next}")]
    NonceUsed { nonce: u64, next: u64 },
    #[error(
        "nonce {nonce} is too far ahead; the account's next nonce is {next}, and the maximum gap is {gap}"
    )]
    NonceAhead { nonce: u64, next: u64, gap: u64 },
    #[error("fee {fee} is below this node's minimum of {min}")]
    Fee { fee: u64, min: u64 },
    #[error("the account holds {balance}, but its waiting transactions and this one cost {cost} in total")]
    Balance { balance: u64, cost: u128 },
    #[error("transaction is for chain {actual}, this node runs chain {expected}")]
    Chain { expected: Hash, actual: Hash },
    #[error("transaction has {size} bytes, the most allowed are {max}")]
    Size { size: usize, max: usize },
    #[error("transaction cannot be read")]
    Malformed(#[source] DecodeError),
}

#[derive(Debug)]
struct Entry {
    id: Hash,
    transaction: Arc<SignedTransaction>,
    cost: u128,
    size: usize,
    /// The entry's key in [`Mempool::arrivals`].
    arrival: u64,
}

#[derive(Debug, Default)]
struct Sender {
    /// The account's next nonce, as far as the pool knows. Transactions with lower nonces have already been
    /// applied.
    floor: u64,
    waiting: BTreeMap<u64, Entry>,
    /// The total cost of the transactions in `waiting`.
    cost: u128,
    /// The sender's key in [`Mempool::line`], while its transaction with the nonce `floor` is in the pool.
    ticket: Option<u64>,
}

#[derive(Debug)]
pub struct Mempool {
    chain_id: Hash,
    limits: MempoolLimits,
    /// The senders that have at least one waiting transaction.
    senders: HashMap<Address, Sender>,
    ids: HashMap<Hash, Arc<SignedTransaction>>,
    bytes: usize,
    /// Ready senders in the order of their turns, by ticket.
    line: BTreeMap<u64, Address>,
    next_ticket: u64,
    /// The height of arrival, sender and nonce of every transaction in the pool, oldest first.
    arrivals: BTreeMap<u64, (Height, Address, u64)>,
    next_arrival: u64,
}

impl Mempool {
    pub fn new(chain_id: Hash, limits: MempoolLimits) -> Self {
        Self {
            chain_id,
            limits,
            senders: HashMap::default(),
            ids: HashMap::default(),
            bytes: 0,
            line: BTreeMap::new(),
            next_ticket: 0,
            arrivals: BTreeMap::new(),
            next_arrival: 0,
        }
    }

    /// Empties the pool and returns its transactions, oldest first.
    pub fn drain(&mut self) -> Vec<Arc<SignedTransaction>> {
        let old = std::mem::replace(self, Self::new(self.chain_id, self.limits));
        old.arrivals
            .values()
            .filter_map(|(_, sender, nonce)| {
                Some(old.senders.get(sender)?.waiting.get(nonce)?.transaction.clone())
            })
            .collect()
    }

    /// Returns the number of transactions in the pool.
    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    /// Returns the total encoded size of the transactions in the pool.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn contains(&self, id: &Hash) -> bool {
        self.ids.contains_key(id)
    }

    /// Returns the transaction with this id, to answer a peer or a user.
    pub fn get(&self, id: &Hash) -> Option<&Arc<SignedTransaction>> {
        self.ids.get(id)
    }

    /// Returns whether the pool contains `transaction`, whose id is `id`, with exactly this signature. If so,
    /// the signature has already been verified. A block may carry another signature under the same id, and
    /// treating that one as verified would make nodes disagree about the block.
    pub fn holds(&self, id: &Hash, transaction: &SignedTransaction) -> bool {
        self.ids.get(id).is_some_and(|held| held.signature == transaction.signature)
    }

    /// Returns the next nonce that `sender` should use. This is the first nonce, starting at `account_nonce`,
    /// that none of the sender's transactions in the pool has.
    pub fn next_nonce(&self, sender: &Address, account_nonce: u64) -> u64 {
        let mut next = account_nonce;
        if let Some(sender) = self.senders.get(sender) {
            for nonce in sender.waiting.range(account_nonce..).map(|(nonce, _)| *nonce) {
                if nonce != next {
                    break;
                }
                next += 1;
            }
        }
        next
    }

    /// Checks whether [`Mempool::insert`] would refuse the transaction, without inserting it. The check is
    /// cheap, so run it before verifying the signature. `account` is the signer's account as of the last
    /// decided block.
    pub fn precheck(&self, transaction: &SignedTransaction, account: &Account) -> Result<(), Refusal> {
        self.check_admission(&transaction.id(), transaction, account).map(|_| ())
    }

    /// Inserts a transaction whose signature was verified, and returns its id. `height` is the last decided
    /// height.
    pub fn insert(
        &mut self,
        transaction: Arc<SignedTransaction>,
        account: &Account,
        height: Height,
    ) -> Result<Hash, Refusal> {
        let id = transaction.id();
        let body = self.check_admission(&id, &transaction, account)?;
        let signer = transaction.signer;
        let size = transaction.encoded_len();
        let cost = body.cost();
        let arrival = self.next_arrival;
        self.next_arrival += 1;
        self.arrivals.insert(arrival, (height, signer, body.nonce));
        self.ids.insert(id, Arc::clone(&transaction));
        self.bytes += size;
        let sender = self.senders.entry(signer).or_default();
        sender.cost += cost;
        sender.waiting.insert(body.nonce, Entry { id, transaction, cost, size, arrival });
        self.raise_floor(&signer, account.nonce, false);
        Ok(id)
    }

    /// Returns transactions for the next block: at most `max_count`, with an encoded size of at most
    /// `max_bytes`. Each sender's transactions are in nonce order. They stay in the pool until they are
    /// committed or removed, because a proposal may fail.
    pub fn take(&self, max_count: usize, max_bytes: usize) -> Vec<Arc<SignedTransaction>> {
        let mut taken = Vec::with_capacity(max_count.min(self.len()));
        let mut room = max_bytes;
        let mut misfits = 0;
        let mut line = self.line.values();
        // The senders that have had a turn, with their next nonce. They are served again once the line is
        // exhausted.
        let mut again: VecDeque<(&Sender, u64)> = VecDeque::new();
        while taken.len() < max_count && misfits < MISFITS {
            let turn = match line.next() {
                Some(address) => self.senders.get(address).map(|sender| (sender, sender.floor)),
                None => again.pop_front(),
            };
            let Some((sender, nonce)) = turn else { break };
            let Some(entry) = sender.waiting.get(&nonce) else { continue };
            if entry.size > room {
                misfits += 1;
                continue;
            }
            room -= entry.size;
            taken.push(Arc::clone(&entry.transaction));
            again.push_back((sender, nonce.saturating_add(1)));
        }
        taken
    }

    /// Drops what a decided block has made obsolete: its transactions, other transactions with the nonces
    /// that they used, and transactions that expire at `height`. Call this once for each height, even for an
    /// empty block.
    pub fn remove_committed(&mut self, height: Height, transactions: &[Arc<SignedTransaction>]) {
        for transaction in transactions {
            if !self.senders.contains_key(&transaction.signer) {
                continue;
            }
            if let Ok(body) = transaction.decode_body() {
                self.raise_floor(&transaction.signer, body.nonce.saturating_add(1), true);
            }
        }
        self.expire(height);
    }

    /// Sets the nonce of `sender`'s account. Transactions with lower nonces are dropped, and the next one may
    /// become ready.
    pub fn set_nonce(&mut self, sender: &Address, nonce: u64) {
        if self.senders.contains_key(sender) {
            self.raise_floor(sender, nonce, false);
        }
    }

    /// Drops one transaction, for example because it can no longer be executed. The sender's later
    /// transactions stay in the pool, and wait until another transaction fills the gap in the nonces.
    pub fn remove(&mut self, transaction: &SignedTransaction) {
        if !self.contains(&transaction.id()) {
            return;
        }
        if let Ok(body) = transaction.decode_body() {
            self.remove_entry(&transaction.signer, body.nonce);
            self.update_line(&transaction.signer, false);
        }
    }

    fn check_admission(
        &self,
        id: &Hash,
        transaction: &SignedTransaction,
        account: &Account,
    ) -> Result<TransactionBody, Refusal> {
        let size = transaction.encoded_len();
        if size > crate::MAX_TRANSACTION_BYTES {
            return Err(Refusal::Size { size, max: crate::MAX_TRANSACTION_BYTES });
        }
        if self.ids.contains_key(id) {
            return Err(Refusal::Duplicate);
        }
        let body = transaction.decode_body().map_err(Refusal::Malformed)?;
        if body.chain_id != self.chain_id {
            return Err(Refusal::Chain { expected: self.chain_id, actual: body.chain_id });
        }
        if body.fee < self.limits.min_fee {
            return Err(Refusal::Fee { fee: body.fee, min: self.limits.min_fee });
        }
        let sender = self.senders.get(&transaction.signer);
        let (nonce, next) = (body.nonce, account.nonce.max(sender.map_or(0, |sender| sender.floor)));
        if nonce < next {
            return Err(Refusal::NonceUsed { nonce, next });
        }
        if nonce - next > self.limits.max_nonce_gap {
            return Err(Refusal::NonceAhead { nonce, next, gap: self.limits.max_nonce_gap });
        }
        let mut cost = body.cost();
        if let Some(sender) = sender {
            if sender.waiting.contains_key(&nonce) {
                return Err(Refusal::NonceTaken { nonce });
            }
            if sender.waiting.len() >= self.limits.max_transactions_per_sender {
                return Err(Refusal::SenderFull(sender.waiting.len()));
            }
            cost += sender.cost;
        }
        if cost > u128::from(account.balance) {
            return Err(Refusal::Balance { balance: account.balance, cost });
        }
        if self.len() >= self.limits.max_transactions {
            return Err(Refusal::Full(self.len()));
        }
        if self.bytes + size > self.limits.max_bytes {
            return Err(Refusal::FullBytes(self.bytes));
        }
        Ok(body)
    }

    fn expire(&mut self, height: Height) {
        let oldest = height.saturating_sub(self.limits.max_age_blocks);
        while let Some((_, &(arrived, sender, nonce))) = self.arrivals.first_key_value()
            && arrived < oldest
        {
            self.remove_entry(&sender, nonce);
            self.update_line(&sender, false);
        }
    }

    fn raise_floor(&mut self, address: &Address, floor: u64, served: bool) {
        let Some(sender) = self.senders.get_mut(address) else { return };
        sender.floor = sender.floor.max(floor);
        let floor = sender.floor;
        while let Some(nonce) = self.lowest_nonce(address)
            && nonce < floor
        {
            self.remove_entry(address, nonce);
        }
        self.update_line(address, served);
    }

    fn lowest_nonce(&self, address: &Address) -> Option<u64> {
        self.senders.get(address)?.waiting.first_key_value().map(|(nonce, _)| *nonce)
    }

    /// Removes one transaction. This is the only place where that happens. The caller must call `update_line`
    /// for the sender afterwards.
    fn remove_entry(&mut self, address: &Address, nonce: u64) {
        let Some(sender) = self.senders.get_mut(address) else { return };
        let Some(entry) = sender.waiting.remove(&nonce) else { return };
        sender.cost -= entry.cost;
        self.bytes -= entry.size;
        self.ids.remove(&entry.id);
        self.arrivals.remove(&entry.arrival);
    }

    /// Updates a sender's place in the line. A ready sender joins the line, or moves to its end if it was
    /// just `served`. Any other sender leaves the line, and a sender without transactions is dropped.
    fn update_line(&mut self, address: &Address, served: bool) {
        let Some(sender) = self.senders.get_mut(address) else { return };
        let ready = sender.waiting.contains_key(&sender.floor);
        if (served || !ready)
            && let Some(ticket) = sender.ticket.take()
        {
            self.line.remove(&ticket);
        }
        if ready && sender.ticket.is_none() {
            sender.ticket = Some(self.next_ticket);
            self.line.insert(self.next_ticket, *address);
            self.next_ticket += 1;
        }
        if sender.waiting.is_empty() {
            self.senders.remove(address);
        }
    }
}

//! The pool of pending transactions, which the admission threads, the relay, the API and the engine share.
//!
//! Every transaction in the pool has a verified signature, so the signature is not verified again when the
//! transaction appears in a block.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ahash::{HashMap, HashSet};
use netsplit_core::ledger::Account;
use netsplit_core::mempool::{Mempool, MempoolLimits, Refusal};
use netsplit_core::{Address, Hash, Height, Signature, SignedTransaction};
use parking_lot::Mutex;

/// The number of settled ids that are remembered, whether they have left the pool or never entered it. Up to
/// twice as many are stored.
const REMEMBERED: usize = 32_768;

/// The mempool, shared between threads.
#[derive(Debug)]
pub struct Pool(Mutex<Inner>);

#[derive(Debug)]
struct Inner {
    mempool: Mempool,
    /// The full id and the arrival time of each transaction in the mempool. Transactions that the mempool has
    /// dropped by itself stay in this index for a while.
    by_short_id: HashMap<u64, (Hash, Instant)>,
    /// The ids of transactions that were decided or turned out to be inapplicable, which are not requested
    /// from peers again. Transactions with a bad signature are not added: the id does not cover the
    /// signature, and a bad copy must not keep the good one out.
    settled: Generations,
    height: Height,
}

/// The number of stale entries that the index may contain before it is swept. An entry becomes stale when the
/// mempool drops a transaction by itself, because it has expired or its nonce was used in a block.
const SLACK: usize = 4096;

impl Pool {
    /// Creates an empty pool.
    pub fn new(chain_id: Hash, limits: MempoolLimits) -> Self {
        Self(Mutex::new(Inner {
            mempool: Mempool::new(chain_id, limits),
            by_short_id: HashMap::default(),
            settled: Generations::new(REMEMBERED),
            height: 0,
        }))
    }

    /// Checks which transactions an insertion would refuse, and takes the lock only once. Each transaction is
    /// paired with its signer's account.
    pub(crate) fn precheck<'a>(
        &self,
        items: impl Iterator<Item = (&'a SignedTransaction, Account)>,
    ) -> Vec<Result<(), Refusal>> {
        let inner = self.0.lock();
        items.map(|(transaction, account)| inner.mempool.precheck(transaction, &account)).collect()
    }

    /// Inserts transactions whose signatures have been verified. Each transaction is paired with its signer's
    /// account.
    pub fn insert(
        &self,
        items: impl Iterator<Item = (Arc<SignedTransaction>, Account)>,
    ) -> Vec<Result<Hash, Refusal>> {
        let mut inner = self.0.lock();
        let height = inner.height;
        let now = Instant::now();
        items
            .map(|(transaction, account)| {
                let id = inner.mempool.insert(transaction, &account, height)?;
                inner.by_short_id.insert(id.short(), (id, now));
                Ok(id)
            })
            .collect()
    }

    /// Returns the ids that are neither in the pool nor known to be settled.
    pub(crate) fn unknown(&self, ids: &[Hash]) -> Vec<Hash> {
        let inner = self.0.lock();
        ids.iter()
            .filter(|id| !inner.by_short_id.contains_key(&id.short()) && !inner.settled.contains(id))
            .copied()
            .collect()
    }

    /// Returns the pending transactions that have one of these ids.
    pub fn get_many(&self, ids: &[Hash]) -> Vec<Arc<SignedTransaction>> {
        let inner = self.0.lock();
        ids.iter().filter_map(|id| inner.mempool.get(id).cloned()).collect()
    }

    /// Returns the pending transaction that has this id.
    pub fn get(&self, id: &Hash) -> Option<Arc<SignedTransaction>> {
        self.0.lock().mempool.get(id).cloned()
    }

    /// Returns the pending transaction whose id has this [`Hash::short`] form.
    pub fn get_by_short_id(&self, short_id: u64) -> Option<Arc<SignedTransaction>> {
        let inner = self.0.lock();
        inner.mempool.get(&inner.by_short_id.get(&short_id)?.0).cloned()
    }

    /// Returns the next nonce that the sender should use, taking its pending transactions into account.
    pub fn next_nonce(&self, sender: &Address, account_nonce: u64) -> u64 {
        self.0.lock().mempool.next_nonce(sender, account_nonce)
    }

    /// Returns how long ago a transaction entered the pool.
    pub fn age(&self, id: &Hash) -> Option<Duration> {
        self.0.lock().by_short_id.get(&id.short()).map(|(_, arrived)| arrived.elapsed())
    }

    /// Returns the ids of up to `max` pending transactions.
    pub fn ids(&self, max: usize) -> Vec<Hash> {
        self.0.lock().by_short_id.values().take(max).map(|(id, _)| *id).collect()
    }

    /// Returns whether the pool contains the transaction with this same signature, which means that the
    /// signature has been verified.
    pub fn is_verified(&self, id: &Hash, signature: &Signature) -> bool {
        self.0.lock().mempool.get(id).is_some_and(|held| held.signature == *signature)
    }

    /// Returns the transactions to propose for the next block. They stay in the pool.
    pub fn take(&self, max_count: usize, max_bytes: usize) -> Vec<Arc<SignedTransaction>> {
        self.0.lock().mempool.take(max_count, max_bytes)
    }

    /// Returns the ids of the transactions that have waited for longer than `age`, among the first `max` that
    /// would go into the next block.
    pub(crate) fn next_older_than(&self, age: Duration, max: usize) -> Vec<Hash> {
        let inner = self.0.lock();
        let next = inner.mempool.take(max, usize::MAX);
        let arrivals = next.iter().filter_map(|transaction| inner.by_short_id.get(&transaction.id().short()));
        arrivals.filter(|(_, arrived)| arrived.elapsed() > age).map(|(id, _)| *id).collect()
    }

    /// Removes transactions that can no longer be applied.
    pub fn remove(&self, transactions: &[Arc<SignedTransaction>]) {
        let mut inner = self.0.lock();
        for transaction in transactions {
            let id = transaction.id();
            inner.mempool.remove(transaction);
            inner.by_short_id.remove(&id.short());
            inner.settled.insert(&id);
        }
    }

    /// Removes the transactions of a block that was decided at `height`. `ids` are the ids of `transactions`.
    pub fn decided(&self, height: Height, ids: &[Hash], transactions: &[Arc<SignedTransaction>]) {
        let mut inner = self.0.lock();
        inner.height = height;
        inner.mempool.remove_committed(height, transactions);
        for id in ids {
            inner.by_short_id.remove(&id.short());
            inner.settled.insert(id);
        }
        let Inner { mempool, by_short_id, .. } = &mut *inner;
        if by_short_id.len() > mempool.len() + SLACK {
            by_short_id.retain(|_, (id, _)| mempool.contains(id));
        }
        if by_short_id.is_empty() && by_short_id.capacity() > SLACK {
            by_short_id.shrink_to(SLACK);
        }
    }

    /// Empties the pool after a snapshot was restored, because it is unknown which transactions the skipped
    /// blocks contained.
    pub fn clear(&self, height: Height) {
        let mut inner = self.0.lock();
        inner.mempool.drain();
        inner.by_short_id.clear();
        inner.height = height;
    }

    /// Returns the transactions of undone blocks to the pool after a reorganisation. Account nonces have gone
    /// back, so the pending transactions are admitted again too. The result lists the ids from `undone` that
    /// are pending again.
    pub fn take_back<E>(
        &self,
        undone: Vec<Arc<SignedTransaction>>,
        account: impl Fn(&Address) -> Result<Account, E>,
    ) -> Result<Vec<Hash>, E> {
        let waiting = self.0.lock().mempool.drain();
        let count = undone.len();
        let with_account = |transaction: Arc<SignedTransaction>| {
            account(&transaction.signer()).map(|account| (transaction, account))
        };
        let all = undone.into_iter().chain(waiting).map(with_account).collect::<Result<Vec<_>, E>>()?;
        // Most of the transactions that are refused are already in the new branch.
        Ok(self.insert(all.into_iter()).into_iter().take(count).flatten().collect())
    }

    /// Returns the height of the last block that the pool was notified of.
    pub(crate) fn height(&self) -> Height {
        self.0.lock().height
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.lock().mempool.is_empty()
    }

    /// Returns the number of pending transactions, and their encoded size in bytes.
    pub fn size(&self) -> (usize, usize) {
        let inner = self.0.lock();
        (inner.mempool.len(), inner.mempool.bytes())
    }
}

/// A set of ids that drops its older half when it is full. It stores only 64 bits of each id, because the
/// worst effect of a collision is that this node fails to relay a transaction.
#[derive(Debug)]
pub struct Generations {
    size: usize,
    new: HashSet<u64>,
    old: HashSet<u64>,
}

impl Generations {
    /// Creates a set that remembers at least the last `size` ids.
    pub fn new(size: usize) -> Self {
        Self { size, new: HashSet::default(), old: HashSet::default() }
    }

    /// Inserts an id. Returns true if it was not in the set yet.
    pub fn insert(&mut self, id: &Hash) -> bool {
        let short = id.short();
        if self.old.contains(&short) || !self.new.insert(short) {
            return false;
        }
        if self.new.len() >= self.size {
            self.old = std::mem::take(&mut self.new);
        }
        true
    }

    /// Returns whether the set still remembers the id.
    pub fn contains(&self, id: &Hash) -> bool {
        let short = id.short();
        self.new.contains(&short) || self.old.contains(&short)
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::{Action, Domain, SecretKey, TransactionBody};

    use super::*;

    const CHAIN: Hash = Hash::from_bytes([1; 32]);

    fn transfer(nonce: u64) -> Arc<SignedTransaction> {
        let key = SecretKey::from_seed([1; 32]);
        let action = Action::Transfer { to: SecretKey::from_seed([2; 32]).public(), amount: 1 };
        let body = TransactionBody { chain_id: CHAIN, nonce, fee: 1, gas_limit: 0, action };
        Arc::new(SignedTransaction::sign(&body, &key))
    }

    fn account() -> Account {
        Account { balance: 1_000_000, nonce: 0 }
    }

    #[test]
    fn generations_forget_the_oldest_and_stay_bounded() {
        let mut set = Generations::new(100);
        let id = |number: u32| Hash::of(Domain::Seed, &number.to_le_bytes());
        for number in 0..1000 {
            assert!(set.insert(&id(number)));
            assert!(set.new.len() + set.old.len() <= 200);
        }
        assert!(set.contains(&id(999)) && set.contains(&id(920)) && !set.contains(&id(0)));
        assert!(!set.insert(&id(999)));
    }

    #[test]
    fn a_decided_transaction_leaves_and_is_not_fetched_again() {
        let pool = Pool::new(CHAIN, MempoolLimits::default());
        let transaction = transfer(0);
        let id = transaction.id();
        assert_eq!(pool.unknown(&[id]), [id]);
        pool.insert([(transaction.clone(), account())].into_iter()).remove(0).unwrap();
        assert!(pool.unknown(&[id]).is_empty() && pool.is_verified(&id, &transaction.signature));
        assert_eq!(pool.get_many(&[id]).len(), 1);
        pool.decided(1, &[id], &[transaction]);
        assert_eq!(pool.size(), (0, 0));
        assert!(pool.get(&id).is_none() && pool.unknown(&[id]).is_empty());
    }

    #[test]
    fn another_signature_of_a_held_transaction_is_not_verified() {
        let pool = Pool::new(CHAIN, MempoolLimits::default());
        let transaction = transfer(0);
        pool.insert([(transaction.clone(), account())].into_iter()).remove(0).unwrap();
        assert!(!pool.is_verified(&transaction.id(), &Signature::from_bytes([0; 64])));
    }

    #[test]
    fn transactions_that_expire_in_the_mempool_are_swept() {
        let limits = MempoolLimits { max_age_blocks: 1, ..MempoolLimits::default() };
        let pool = Pool::new(CHAIN, limits);
        let count = SLACK as u64 + 2;
        let all = (0..count).map(|nonce| (transfer(nonce), Account { balance: u64::MAX, nonce: 0 }));
        assert!(pool.insert(all).iter().all(Result::is_ok));
        pool.decided(10, &[], &[]);
        assert_eq!(pool.size().0, 0);
        assert!(pool.0.lock().by_short_id.is_empty());
    }
}

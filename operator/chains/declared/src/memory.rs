//! The memory limits of templates and expressions, and the accounting for evaluations that are in progress.
//!
//! One operator serves many testnets, so no Chain may be able to exhaust its memory. An evaluation uses
//! memory in two ways. While it computes, `language/inline.rs` or `language/worker` bounds it. While it waits
//! for a node, it holds requests, answers and results, which a [`Reservation`] counts.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

/// The memory that the evaluations of one testnet may always hold, whatever other testnets do.
const GUARANTEED: usize = 16 << 20;

static COMPUTATION_LIMIT: AtomicUsize = AtomicUsize::new(512 << 20);
static PROCESS_POOL: Pool = Pool::new(2 << 30);

/// Lowers the limits, so that they fit into a container with this many bytes of memory. Computing and holding
/// each get a third, which leaves a third for the nodes' files and everything else.
pub fn fit_into_memory(bytes: usize) {
    let share = (bytes / 3).max(GUARANTEED);
    COMPUTATION_LIMIT.fetch_min(share, Relaxed);
    PROCESS_POOL.limit.store(share, Relaxed);
}

/// Returns the most memory that one evaluation may use while it computes.
pub(crate) fn computation_limit() -> usize {
    COMPUTATION_LIMIT.load(Relaxed)
}

/// The memory that all testnets share.
struct Pool {
    limit: AtomicUsize,
    held: AtomicUsize,
}

impl Pool {
    const fn new(limit: usize) -> Self {
        Self { limit: AtomicUsize::new(limit), held: AtomicUsize::new(0) }
    }
}

/// The memory that the evaluations of one testnet hold.
#[derive(Clone)]
pub(crate) struct Account {
    pool: &'static Pool,
    held: Arc<AtomicUsize>,
}

impl Default for Account {
    fn default() -> Self {
        Self { pool: &PROCESS_POOL, held: Arc::default() }
    }
}

impl Account {
    pub fn reserve(&self) -> Reservation {
        Reservation { account: self.clone(), bytes: 0 }
    }
}

#[derive(Debug, thiserror::Error)]
#[error(
    "the requests and answers that are in progress need more than {} MiB of memory: use calls with less \
     data, or raise the operator's memory limit on Kubernetes",
    .0 >> 20
)]
pub(crate) struct Exhausted(usize);

/// Memory that is counted until this is dropped.
pub(crate) struct Reservation {
    account: Account,
    bytes: usize,
}

impl Reservation {
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes over another reservation of the same account.
    pub fn merge(&mut self, mut other: Self) {
        self.bytes += std::mem::take(&mut other.bytes);
    }

    /// Counts more memory. It fails instead of waiting, because evaluations that wait while they hold memory
    /// could block each other.
    pub fn grow(&mut self, bytes: usize) -> Result<(), Exhausted> {
        let Account { pool, held } = &self.account;
        let limit = pool.limit.load(Relaxed);
        let is_guaranteed = held.load(Relaxed) + bytes <= GUARANTEED;
        let add = |total: usize| Some(total + bytes).filter(|total| is_guaranteed || *total <= limit);
        pool.held.try_update(Relaxed, Relaxed, add).map_err(|_| Exhausted(limit))?;
        held.fetch_add(bytes, Relaxed);
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.account.held.fetch_sub(self.bytes, Relaxed);
        self.account.pool.held.fetch_sub(self.bytes, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_testnet_that_fills_the_pool_leaves_the_others_their_guaranteed_share() {
        static POOL: Pool = Pool::new(4 * GUARANTEED);
        let [greedy, other] = [(); 2].map(|()| Account { pool: &POOL, held: Arc::default() });
        let mut everything = greedy.reserve();
        everything.grow(4 * GUARANTEED).unwrap();
        assert!(greedy.reserve().grow(1).is_err());
        let mut modest = other.reserve();
        modest.grow(GUARANTEED).unwrap();
        assert!(modest.grow(1).is_err());
        drop(everything);
        modest.grow(3 * GUARANTEED).unwrap();
    }
}

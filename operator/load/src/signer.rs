//! Signs the transfers of all lanes. A load with a duration is signed before its clock starts, so that it
//! takes less processor time away from the nodes that it measures.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::{StreamExt as _, stream};
use netsplit_chain_api::{SignedTransfer, Wallet};
use nix::time::ClockId;
use parking_lot::Mutex;

/// The maximum number of transfers that are signed ahead. They take about 100 MB, and a few seconds to sign.
const MAX_AHEAD: u64 = 300_000;
const THREADS: usize = 4;

/// An account number and a nonce.
type AccountNonce = (usize, u64);

pub(super) struct Signer {
    wallet: Arc<dyn Wallet>,
    ahead: Mutex<HashMap<AccountNonce, SignedTransfer>>,
    /// The processor time spent on signing before the clock started, and since then.
    micros: [AtomicU64; 2],
}

impl Signer {
    pub fn new(wallet: Arc<dyn Wallet>) -> Arc<Self> {
        Arc::new(Self { wallet, ahead: Mutex::default(), micros: Default::default() })
    }

    pub async fn sign_ahead(self: &Arc<Self>, count: u64, next_nonce: impl Fn(usize) -> u64) {
        let each = count.min(MAX_AHEAD) / self.wallet.accounts() as u64;
        let jobs = stream::iter(0..self.wallet.accounts()).map(|account| {
            let (signer, first) = (Arc::clone(self), next_nonce(account));
            tokio::task::spawn_blocking(move || {
                timed(&signer.micros[0], || {
                    (first..first + each)
                        .map(|nonce| ((account, nonce), signer.wallet.transfer(account, nonce)))
                        .collect::<Vec<_>>()
                })
            })
        });
        let mut jobs = jobs.buffer_unordered(THREADS);
        // Any transfer that is not signed here is signed when it is needed.
        while each > 0
            && let Some(Ok(signed)) = jobs.next().await
        {
            self.ahead.lock().extend(signed);
        }
    }

    /// Returns the transfers for these accounts and nonces, and signs those that were not signed ahead. This
    /// may block.
    pub fn sign(&self, keys: impl Iterator<Item = AccountNonce>) -> Vec<SignedTransfer> {
        let one = |key: AccountNonce| {
            let signed = self.ahead.lock().remove(&key);
            signed.unwrap_or_else(|| self.wallet.transfer(key.0, key.1))
        };
        timed(&self.micros[1], || keys.map(one).collect())
    }

    /// Keeps a transfer that will be sent again, so that a full mempool does not cause the same transfers to
    /// be signed over and over.
    pub fn keep(&self, key: AccountNonce, transfer: &SignedTransfer) {
        let mut ahead = self.ahead.lock();
        if ahead.len() < MAX_AHEAD as usize {
            ahead.insert(key, transfer.clone());
        }
    }

    pub fn seconds(&self) -> [f64; 2] {
        self.micros.each_ref().map(|micros| micros.load(Ordering::Relaxed) as f64 / 1e6)
    }
}

/// Adds the processor time of `work` to `micros`.
pub(super) fn timed<T>(micros: &AtomicU64, work: impl FnOnce() -> T) -> T {
    let used = || ClockId::CLOCK_THREAD_CPUTIME_ID.now().map_or_default(Duration::from);
    let (before, done) = (used(), work());
    micros.fetch_add(used().saturating_sub(before).as_micros() as u64, Ordering::Relaxed);
    done
}

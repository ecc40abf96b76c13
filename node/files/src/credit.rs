//! Decides which peers a node uploads to. Pieces are counted for each key, so a peer cannot clear its debt by
//! reconnecting.
//!
//! A peer that is in debt is choked, but only while a peer that uploads is also requesting pieces, because a
//! leaf or a latecomer has nothing to upload. A node that has the whole file receives nothing from anyone, so
//! the pieces that its neighbours report having received from a peer also count in that peer's favour.

use std::collections::BTreeMap;
use std::time::Duration;

use netsplit_core::PublicKey;

/// The number of pieces that a peer may download for free, and the additional number for each piece that it
/// uploads.
const FOR_NEWCOMERS: u64 = 1;
const FOR_EACH_GIVEN: u64 = 4;
/// The rate of optimistic unchoking. All choked peers together get one piece for this many pieces that go to
/// other peers.
const OPTIMISTIC_EVERY: u32 = 64;
const ASKS_FOR: Duration = Duration::from_secs(1);
const MAX_ACCOUNTS: usize = 4096;

#[derive(Debug, Default)]
pub(crate) struct Credit {
    accounts: BTreeMap<PublicKey, Account>,
    contested_until: Duration,
    since_optimistic: u32,
}

#[derive(Debug, Default)]
struct Account {
    given: u64,
    taken: u64,
    has_cheated: bool,
}

impl Credit {
    fn account(&mut self, peer: &PublicKey) -> &mut Account {
        if self.accounts.len() >= MAX_ACCOUNTS && !self.accounts.contains_key(peer) {
            self.accounts.pop_first();
        }
        self.accounts.entry(*peer).or_default()
    }

    pub fn gave(&mut self, peer: &PublicKey) {
        self.account(peer).given += 1;
    }

    pub fn cheated(&mut self, peer: &PublicKey) {
        self.account(peer).has_cheated = true;
    }

    pub fn has_cheated(&self, peer: &PublicKey) -> bool {
        self.accounts.get(peer).is_some_and(|account| account.has_cheated)
    }

    /// Decides whether the peer gets a piece, and updates its account.
    pub fn grants(&mut self, peer: &PublicKey, now: Duration) -> bool {
        let account = self.account(peer);
        if account.taken < FOR_NEWCOMERS + FOR_EACH_GIVEN * account.given {
            account.taken += 1;
            if account.given > 0 {
                self.contested_until = now + ASKS_FOR;
            }
            self.since_optimistic = self.since_optimistic.saturating_add(1);
            return true;
        }
        // A free piece does not add to the peer's debt, so that its first upload unchokes it.
        let is_free = now >= self.contested_until || self.since_optimistic >= OPTIMISTIC_EVERY;
        if is_free {
            self.since_optimistic = 0;
        }
        is_free
    }
}

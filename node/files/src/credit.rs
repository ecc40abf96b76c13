//! Whom a node serves. Pieces are counted by identity, so a new session clears no debt.
//!
//! A peer in debt is choked, but only while one that gives is asking, too: a leaf or a latecomer has nothing to give. A node
//! with the whole file gets nothing from anybody, so what its neighbours say they got from a peer counts as well.

use std::collections::BTreeMap;
use std::time::Duration;

use netsplit_core::PublicKey;

/// A peer may take so many pieces, and so many more for each that it gives.
const FOR_NEWCOMERS: u64 = 1;
const FOR_EACH_GIVEN: u64 = 4;
/// All choked peers share the optimistic slot: one piece for so many that others get.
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

    /// Whether the peer gets a piece.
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
        // Neither adds to its debt, so that its first gift unchokes it.
        let is_free = now >= self.contested_until || self.since_optimistic >= OPTIMISTIC_EVERY;
        if is_free {
            self.since_optimistic = 0;
        }
        is_free
    }
}

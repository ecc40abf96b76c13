//! Decides which nodes are pinged and dialled, and when.

use std::net::SocketAddr;

use netsplit_core::PublicKey;
use rand::RngExt;
use rand::seq::{IndexedRandom, IteratorRandom};

use crate::book::Entry;
use crate::datagrams::Purpose;
use crate::record::is_of_another_node;
use crate::{Discovery, Millis, Output, TICK};

/// How long a ping reserves its outbound slot. The reservation ensures that the random choice decides who
/// gets the slot, and not the quickest answer.
const RESERVED: Millis = 500;
const FEELER_EVERY: Millis = 5_000;
/// The longest intervals between searches: the first for a node that has no peers or gets no blocks, and the
/// second for any other node.
const SEARCH_IN_NEED: Millis = 1_000;
const SEARCH_AT_REST: Millis = 30_000;
const SEEDS_A_SEARCH: usize = 4;
/// While no blocks arrive, one peer is replaced at this interval, even if its replacement was never
/// unreachable.
const ROTATE_EVERY: Millis = 10_000;

#[derive(Debug)]
pub(crate) struct Schedule {
    height: u64,
    advanced: Millis,
    searched: Millis,
    /// The current interval between searches, which doubles with each search that finds nothing.
    search_pause: Millis,
    felt: Millis,
    rotated: Millis,
}

impl Schedule {
    pub(crate) fn new(now: Millis) -> Self {
        Self { height: 0, advanced: now, searched: 0, search_pause: TICK / 2, felt: now, rotated: now }
    }

    pub(crate) fn found_a_node(&mut self) {
        self.search_pause = TICK;
    }
}

/// Returns true at most once in each `pause`, and then updates `last`.
fn is_due(last: &mut Millis, pause: Millis, now: Millis) -> bool {
    let is_due = now >= *last + pause;
    if is_due {
        *last = now;
    }
    is_due
}

impl Discovery {
    /// Handles a result of [`Output::ResolveSeeds`]. It may be called once for each source of seeds.
    pub fn seeds_resolved(&mut self, mut addresses: Vec<SocketAddr>, now: Millis) {
        addresses.retain(|address| is_of_another_node(*address, self.config.address));
        for address in addresses.sample(&mut self.random, SEEDS_A_SEARCH) {
            self.ping(*address, Purpose::Search, now);
        }
    }

    pub(crate) fn select(&mut self, height: u64, now: Millis) {
        if height > self.schedule.height {
            (self.schedule.height, self.schedule.advanced) = (height, now);
        }
        let is_stale = now >= self.schedule.advanced + self.config.stale_after;
        self.fill(now);
        self.search(is_stale, now);
        // A newcomer without peers has nothing to escape from.
        if is_stale && (height > 0 || !self.calls.is_empty()) {
            self.escape(now);
        }
        if is_due(&mut self.schedule.felt, FEELER_EVERY, now)
            && let Some(key) =
                self.book.draw(&mut self.random, |entry| !entry.is_tried() || entry.record.is_due(now))
        {
            self.ping_node(&key, Purpose::Test, now);
        }
    }

    fn fill(&mut self, now: Millis) {
        while self.calls.len() + self.exchanges.filling(now.saturating_sub(RESERVED)).count()
            < self.config.outbound
            && let Some(key) = self.candidate(now)
        {
            self.ping_node(&key, Purpose::Fill, now);
        }
    }

    fn search(&mut self, is_stale: bool, now: Millis) {
        let schedule = &mut self.schedule;
        let pause = if is_stale || self.peers.is_empty() {
            schedule.search_pause.min(SEARCH_IN_NEED)
        } else if self.calls.len() < self.config.outbound {
            schedule.search_pause
        } else {
            SEARCH_AT_REST
        };
        if !is_due(&mut schedule.searched, pause, now) {
            return;
        }
        schedule.search_pause = (2 * schedule.search_pause).min(SEARCH_AT_REST);
        self.outputs.push(Output::ResolveSeeds);
        // Inbound peers chose this node themselves, so they are asked only if there is no outbound peer.
        let outbound = self.calls.keys().choose(&mut self.random);
        if let Some(peer) = outbound.or_else(|| self.peers.keys().choose(&mut self.random)).copied() {
            self.ask(&peer);
            self.ping_node(&peer, Purpose::Search, now);
        }
    }

    /// Pings a node that may replace a current peer. During a partition, each side fills its slots with its
    /// own nodes, so without this the sides would stay apart after the heal.
    fn escape(&mut self, now: Millis) {
        let only_missed: bool = self.random.random();
        let fits = |entry: &Entry| {
            (!only_missed || entry.attempts > 0) && !self.peers.contains_key(&entry.record.key)
        };
        if let Some(key) = self.book.draw(&mut self.random, fits) {
            self.ping_node(&key, Purpose::Escape, now);
        }
    }

    /// Picks a node that has no session with this one, and whose netgroup neither occupies nor has reserved
    /// an outbound slot.
    fn candidate(&mut self, now: Millis) -> Option<PublicKey> {
        let reserved = self.exchanges.filling(now.saturating_sub(RESERVED)).map(|address| address.ip());
        let taken: Vec<_> =
            self.calls.values().copied().chain(reserved).map(|address| self.book.group(address)).collect();
        let fits = |entry: &Entry| {
            entry.retry_at <= now
                && !taken.contains(&entry.group)
                && !self.peers.contains_key(&entry.record.key)
        };
        self.book
            .draw(&mut self.random, |entry| fits(entry) && !self.shunned.contains_key(&entry.group))
            .or_else(|| self.book.draw(&mut self.random, fits))
    }

    /// Dials a node that has just answered a ping, if it is needed as a peer. `is_back` says whether the node
    /// was silent before.
    pub(crate) fn consider(
        &mut self,
        key: &PublicKey,
        purpose: Purpose,
        is_back: bool,
        round_trip: Millis,
        now: Millis,
    ) {
        let Some(entry) = self.book.get(key) else { return };
        if self.calls.contains_key(key) || self.peers.contains_key(key) {
            return;
        }
        let rival = self
            .calls
            .iter()
            .find(|(_, address)| self.book.group(**address) == entry.group)
            .map(|(key, _)| *key);
        let has_room = rival.is_none() && self.calls.len() < self.config.outbound;
        // Replace only one peer at a time. A rival can only be disconnected once its session is up.
        let can_swap =
            self.calls.len() <= self.config.outbound && rival.is_none_or(|key| self.peers.contains_key(&key));
        let is_wanted = match purpose {
            Purpose::Search | Purpose::Test => false,
            Purpose::Fill => has_room,
            Purpose::Escape => {
                has_room || (can_swap && (is_back || is_due(&mut self.schedule.rotated, ROTATE_EVERY, now)))
            }
        };
        if !is_wanted {
            return;
        }
        if let Some(rival) = rival {
            self.calls.remove(&rival);
            self.outputs.push(Output::Disconnect(rival));
        }
        self.calls.insert(*key, entry.record.address.ip());
        self.outputs.push(Output::Dial { record: entry.record.clone(), round_trip });
    }
}

//! The UDP protocol: ping, pong, find-node and neighbours. The source address of a datagram may be forged.
//! Until a source has returned a token, it therefore receives no more bytes than it sent, and nothing that it
//! says is stored.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use netsplit_core::{PublicKey, Signature, sign_bytes};
use rand::RngExt;

use crate::book::Entry;
use crate::netgroup::keyed;
use crate::wire::{self, Datagram, MAX_NEIGHBOURS};
use crate::{Discovery, Millis, Output, Record};

/// How long a request waits for its answer. This exceeds the round trip of the slowest link that a testnet
/// can have.
const LATEST_ANSWER: Millis = 25_000;
/// How long a new seed is not dialled, so that its neighbours can fill the slots first. If every newcomer
/// dialled the seed, it would be too busy to answer the next one.
const SPARE_SEED: Millis = 1_500;
const MAX_OPEN_REQUESTS: usize = 2048;
/// The length of a token period. A token is valid in the period in which it was issued, and in the next one.
const TOKEN_PERIOD: Millis = 60_000;
/// The number of counters for rate limiting. Requests are counted by a hash of their source, so that the
/// counters need a fixed amount of memory.
const COUNTERS: usize = 256;
pub(crate) const REQUESTS_A_SECOND: u8 = 32;

/// The reason for pinging a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The node is a candidate for a free outbound slot.
    Fill,
    /// The node is to be asked for its neighbours.
    Search,
    /// The ping checks whether the node is still alive.
    Test,
    /// The node may replace a current peer, because no new blocks are arriving.
    Escape,
}

#[derive(Debug)]
struct Request {
    to: SocketAddr,
    sent: Millis,
    /// The purpose of the ping, or `None` if this is a find-node request.
    ping: Option<Purpose>,
}

#[derive(Debug)]
pub(crate) struct Exchanges {
    secret: [u8; 32],
    /// This node's unanswered requests, keyed by nonce.
    open: BTreeMap<u64, Request>,
    /// The number of requests received during `second`, indexed by a hash of their source.
    served: [u8; COUNTERS],
    second: u64,
}

impl Exchanges {
    pub(crate) fn new(seed: &[u8; 32]) -> Self {
        let secret = blake3::derive_key("netsplit discovery tokens v1", seed);
        Self { secret, open: BTreeMap::new(), served: [0; COUNTERS], second: 0 }
    }

    pub(crate) fn expire(&mut self, now: Millis) {
        self.open.retain(|_, request| now < request.sent + LATEST_ANSWER);
    }

    /// Returns the addresses that were pinged for a free slot after `since`, and have not answered yet.
    pub(crate) fn filling(&self, since: Millis) -> impl Iterator<Item = SocketAddr> {
        let recent = self.open.values().filter(move |request| request.sent > since);
        recent.filter(|request| request.ping == Some(Purpose::Fill)).map(|request| request.to)
    }

    fn close(&mut self, nonce: u64, from: SocketAddr) -> Option<Request> {
        self.open.get(&nonce).filter(|request| request.to == from)?;
        self.open.remove(&nonce)
    }

    fn admit(&mut self, from: SocketAddr, now: Millis) -> bool {
        if self.second != now / 1000 {
            (self.second, self.served) = (now / 1000, [0; COUNTERS]);
        }
        let served = &mut self.served[keyed(&self.secret, &(from.ip(), self.second)) as usize % COUNTERS];
        *served = served.saturating_add(1);
        *served <= REQUESTS_A_SECOND
    }

    fn token(&self, of: SocketAddr, now: Millis) -> u64 {
        keyed(&self.secret, &(of, now / TOKEN_PERIOD))
    }

    fn has_issued(&self, token: u64, to: SocketAddr, now: Millis) -> bool {
        [now, now.saturating_sub(TOKEN_PERIOD)].into_iter().any(|time| self.token(to, time) == token)
    }
}

impl Discovery {
    /// Handles a received datagram. If it is malformed, unsolicited or over the rate limit, it is dropped
    /// without an answer.
    pub fn datagram(&mut self, from: SocketAddr, bytes: &[u8], now: Millis) {
        match wire::read(bytes) {
            Some(Datagram::Ping { nonce, .. })
                if self.config.is_listed && self.exchanges.admit(from, now) =>
            {
                let signature = self.config.key.sign(&sign_bytes::pong(&self.config.chain_id, nonce));
                let token = self.exchanges.token(from, now);
                self.send(from, &Datagram::Pong { nonce, signature, token, sender: self.own.clone() });
            }
            Some(Datagram::Pong { nonce, signature, token, sender }) if sender.address == from => {
                self.pong(nonce, &signature, token, sender, now);
            }
            Some(Datagram::FindNode { nonce, token, target, sender })
                if self.config.find_node
                    && self.exchanges.has_issued(token, from, now)
                    && self.exchanges.admit(from, now) =>
            {
                self.send(
                    from,
                    &Datagram::Neighbours { nonce, records: self.book.nearest(MAX_NEIGHBOURS, &target) },
                );
                if sender.address == from {
                    self.learn(sender, from.ip(), now);
                }
            }
            Some(Datagram::Neighbours { nonce, records })
                if self.exchanges.close(nonce, from).is_some_and(|request| request.ping.is_none()) =>
            {
                for record in records.into_iter().take(MAX_NEIGHBOURS) {
                    self.learn(record, from.ip(), now);
                }
            }
            _ => {}
        }
    }

    fn pong(&mut self, nonce: u64, signature: &Signature, token: u64, sender: Record, now: Millis) {
        let from = sender.address;
        let Some(Request { sent, ping: Some(purpose), .. }) = self.exchanges.close(nonce, from) else {
            return;
        };
        if !sender.key.verify(&sign_bytes::pong(&self.config.chain_id, nonce), signature) {
            return;
        }
        let (key, round_trip) = (sender.key, now - sent);
        let is_new_seed = purpose == Purpose::Search && self.book.get(&key).is_none();
        self.learn(sender, from.ip(), now);
        let entry = self.book.get(&key).filter(|entry| entry.record.address == from);
        let Some(is_back) = entry.map(Entry::is_silent) else { return };
        if is_new_seed && self.config.find_node {
            self.book.postpone(&key, now + SPARE_SEED + 2 * round_trip);
        } else if let Some(doubtful) = self.book.answered(&key) {
            self.ping_node(&doubtful, Purpose::Test, now);
        }
        if self.config.find_node && matches!(purpose, Purpose::Search | Purpose::Fill) {
            let (target, sender) = (self.random.random(), self.own.clone());
            self.request(from, None, now, |nonce| Datagram::FindNode { nonce, token, target, sender });
        }
        self.consider(&key, purpose, is_back, round_trip, now);
    }

    pub(crate) fn ping_node(&mut self, key: &PublicKey, purpose: Purpose, now: Millis) {
        if let Some(entry) = self.book.get(key) {
            self.ping(entry.record.address, purpose, now);
            self.book.attempted(key, now);
        }
    }

    pub(crate) fn ping(&mut self, to: SocketAddr, purpose: Purpose, now: Millis) {
        self.request(to, Some(purpose), now, Datagram::ping);
    }

    fn request(
        &mut self,
        to: SocketAddr,
        ping: Option<Purpose>,
        now: Millis,
        make: impl FnOnce(u64) -> Datagram,
    ) {
        if self.exchanges.open.len() >= MAX_OPEN_REQUESTS {
            // Nonces are random, so this abandons a random request.
            self.exchanges.open.pop_first();
        }
        let nonce = self.random.random();
        self.exchanges.open.insert(nonce, Request { to, sent: now, ping });
        self.send(to, &make(nonce));
    }

    fn send(&mut self, to: SocketAddr, datagram: &Datagram) {
        self.outputs.push(Output::Datagram(to, wire::write(datagram)));
    }
}

//! Dandelion++ (Fanti et al., 2018). A transaction is passed along a *stem*, from one peer to the next,
//! before one of these peers announces it. The first node to announce it is therefore not its origin. This
//! module performs no I/O.

use std::collections::{BTreeSet, HashMap};
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;

use netsplit_bft::PeerId;
use netsplit_core::{Hash, SignedTransaction};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use tokio::time::Instant;

/// How long the routes stay the same. Choosing new routes for each transaction would let spies intersect
/// their observations.
const EPOCH: Duration = Duration::from_mins(10);
const RELAYS: usize = 2;
/// The probability that a node ends all stems that it receives from other nodes during an epoch.
const ENDS_STEMS: f64 = 0.1;
/// The range of the embargo, after which each node on a stem announces the transaction itself, in case the
/// stem has lost it. The time is random, so that the origin is rarely the first to announce.
const EMBARGO: Range<Duration> = Duration::from_secs(2)..Duration::from_secs(8);
/// The maximum total size of the transactions under embargo. Beyond it, transactions are announced
/// immediately.
const MAX_BYTES: usize = 16 << 20;

type Transactions = Vec<Arc<SignedTransaction>>;

pub(crate) struct Dandelion {
    random: StdRng,
    epoch_ends: Instant,
    ends_stems: bool,
    relays: Vec<PeerId>,
    /// The next hop for each peer from which stems arrive. The key `None` stands for this node's own users.
    routes: HashMap<Option<PeerId>, PeerId>,
    held: HashMap<Hash, (Instant, Arc<SignedTransaction>)>,
    embargoes: BTreeSet<(Instant, Hash)>,
    bytes: usize,
}

impl Dandelion {
    pub(crate) fn new(seed: [u8; 32], now: Instant) -> Self {
        Self {
            random: StdRng::from_seed(seed),
            epoch_ends: now,
            ends_stems: false,
            relays: Vec::new(),
            routes: HashMap::new(),
            held: HashMap::new(),
            embargoes: BTreeSet::new(),
            bytes: 0,
        }
    }

    /// Returns the peer to which a stem from `from` is forwarded, or `None` if the stem ends at this node.
    pub(crate) fn route(&mut self, from: Option<PeerId>, peers: &[PeerId], now: Instant) -> Option<PeerId> {
        if now >= self.epoch_ends {
            (self.epoch_ends, self.ends_stems) = (now + EPOCH, self.random.random_bool(ENDS_STEMS));
            self.relays.clear();
            self.routes.clear();
        }
        if self.ends_stems && from.is_some() {
            return None;
        }
        let others: Vec<_> = peers.iter().filter(|peer| !self.relays.contains(peer)).copied().collect();
        self.relays.extend(others.sample(&mut self.random, RELAYS - self.relays.len()));
        if !self.routes.contains_key(&from) {
            let onward: Vec<_> = self.relays.iter().filter(|relay| Some(**relay) != from).copied().collect();
            self.routes.insert(from, *onward.choose(&mut self.random)?);
        }
        self.routes.get(&from).copied()
    }

    pub(crate) fn gone(&mut self, peer: PeerId) {
        self.relays.retain(|relay| *relay != peer);
        self.routes.retain(|from, to| *from != Some(peer) && *to != peer);
    }

    /// Puts a transaction under embargo. Returns false if its stem has to end here, because it has run in a
    /// circle or there is no room.
    pub(crate) fn hold(
        &mut self,
        transaction: &Arc<SignedTransaction>,
        from: Option<PeerId>,
        now: Instant,
    ) -> bool {
        let id = transaction.id();
        if self.held.contains_key(&id) {
            return from.is_none();
        }
        if self.bytes >= MAX_BYTES {
            return false;
        }
        let until = now + self.random.random_range(EMBARGO);
        self.bytes += transaction.encoded_len();
        self.held.insert(id, (until, transaction.clone()));
        self.embargoes.insert((until, id))
    }

    pub(crate) fn release(&mut self, id: &Hash) -> Option<Arc<SignedTransaction>> {
        let (until, transaction) = self.held.remove(id)?;
        self.embargoes.remove(&(until, *id));
        self.bytes -= transaction.encoded_len();
        Some(transaction)
    }

    pub(crate) fn next_deadline(&self) -> Option<Instant> {
        self.embargoes.first().map(|(until, _)| *until)
    }

    pub(crate) fn overdue(&mut self, now: Instant) -> Transactions {
        std::iter::from_fn(|| {
            let (_, id) = *self.embargoes.first().filter(|(until, _)| *until <= now)?;
            self.release(&id)
        })
        .collect()
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::{SecretKey, Signature};

    use super::*;

    fn peer(number: u8) -> PeerId {
        SecretKey::from_seed([number; 32]).public()
    }

    #[test]
    fn routes_last_while_their_relay_does_and_only_stems_of_others_end() {
        let peers = [1, 2, 3, 4].map(peer);
        let now = Instant::now();
        let mut ended = 0;
        for seed in 0..200 {
            let mut node = Dandelion::new([seed; 32], now);
            let own = node.route(None, &peers, now).unwrap();
            assert_eq!(node.route(None, &peers, now + EPOCH / 2), Some(own));
            let onward = node.route(Some(own), &peers, now);
            assert_ne!(onward, Some(own));
            ended += usize::from(onward.is_none());
            node.gone(own);
            assert!(node.route(None, &[], now).is_some_and(|next| next != own));
        }
        assert!((10..=30).contains(&ended), "{ended}");
    }

    #[test]
    fn a_swallowed_transaction_is_announced_after_its_embargo_and_one_in_a_circle_at_once() {
        let now = Instant::now();
        let mut node = Dandelion::new([0; 32], now);
        let [swallowed, seen] = [1, 2].map(|signer| {
            Arc::new(SignedTransaction::new(
                bytes::Bytes::new(),
                peer(signer),
                Signature::from_bytes([0; 64]),
            ))
        });
        assert!(node.hold(&swallowed, None, now) && node.hold(&seen, None, now));
        assert!(!node.hold(&seen, Some(peer(3)), now));
        node.release(&seen.id());
        assert!(node.overdue(now + EMBARGO.start / 2).is_empty());
        assert_eq!(node.overdue(now + EMBARGO.end), [swallowed]);
        assert_eq!((node.bytes, node.next_deadline()), (0, None));
    }
}

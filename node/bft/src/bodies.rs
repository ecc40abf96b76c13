//! Blocks of the current height and the next: those held, and those being put together from parts.
//!
//! A block is put together from the parts of one peer, so that a peer whose parts do not form the block is
//! known.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use borsh::BorshDeserialize;
use bytes::{Bytes, BytesMut};
use netsplit_core::{Hash, Header, Height, WholeBlock};

use crate::io::PeerId;
use crate::message::{BlockPart, limits};

/// Blocks announced by one peer that wait for a proposal.
const MAX_ANNOUNCED: usize = 8;
/// Peers that push parts of one block without a request.
const MAX_PUSHERS: usize = 4;
/// With more unfinished data than so many blocks of full size, only requested parts are kept.
const MAX_UNFINISHED: usize = 8;
/// Timeouts that one peer may take for a whole block.
const MAX_TIMEOUTS: u32 = 5;

/// A block that matches its id.
#[derive(Clone, Debug)]
pub(crate) struct Body {
    pub block: WholeBlock,
    /// The result of the application's check; `None` before the block's height begins.
    pub valid: Option<bool>,
    pub logged: bool,
}

/// A block that a proposal names and that is not held yet.
#[derive(Debug)]
pub(crate) struct Fetch {
    /// The peer that it was last requested from.
    pub requested_from: Option<PeerId>,
    /// When a part last arrived.
    progress: Duration,
    /// When it was last requested, or first sought.
    since: Duration,
    parts: BTreeMap<PeerId, Pieces>,
    /// Peers whose parts did not form the block.
    refused: BTreeSet<PeerId>,
    /// Peers that have sent an outline: each gets one try.
    outlined: BTreeSet<PeerId>,
}

impl Fetch {
    /// When to ask the next peer. Parts that trickle in delay that only so long: they may never form the block.
    pub fn due(&self, timeout: Duration) -> Duration {
        (self.progress + timeout).min(self.since + timeout * MAX_TIMEOUTS)
    }

    fn bytes(&self) -> usize {
        self.parts.values().map(Pieces::bytes).sum()
    }
}

/// The pieces of one block from one peer.
#[derive(Clone, Debug)]
pub(crate) struct Pieces {
    slots: Vec<Option<Bytes>>,
    missing: usize,
    /// Bytes that still fit.
    room: usize,
}

impl Pieces {
    /// `total` pieces, of `max_bytes` together at most.
    pub fn new(total: u8, max_bytes: usize) -> Option<Self> {
        let total = usize::from(total);
        (1..=limits::PARTS).contains(&total).then(|| Self {
            slots: vec![None; total],
            missing: total,
            room: max_bytes,
        })
    }

    pub fn total(&self) -> usize {
        self.slots.len()
    }

    /// True if the piece was missing.
    pub fn add(&mut self, index: u8, bytes: Bytes) -> bool {
        match self.slots.get_mut(usize::from(index)) {
            Some(slot @ None) if bytes.len() <= self.room => {
                self.room -= bytes.len();
                *slot = Some(bytes);
                self.missing -= 1;
                true
            }
            _ => false,
        }
    }

    /// All of it, when every piece is there.
    pub fn join(&self) -> Option<Bytes> {
        if self.missing > 0 {
            return None;
        }
        if let [Some(only)] = &self.slots[..] {
            return Some(only.clone());
        }
        let mut joined = BytesMut::new();
        self.slots.iter().flatten().for_each(|piece| joined.extend_from_slice(piece));
        Some(joined.freeze())
    }

    /// Bit `i`: piece `i` is missing.
    pub fn missing(&self) -> u128 {
        let bit = |(i, piece): (usize, &Option<Bytes>)| if piece.is_none() { 1u128 << i } else { 0 };
        self.slots.iter().enumerate().map(bit).sum()
    }

    pub fn bytes(&self) -> usize {
        self.slots.iter().flatten().map(Bytes::len).sum()
    }
}

/// Cuts an encoded block into pieces of `size` bytes (larger ones if there would be too many): index, number
/// of pieces, bytes.
pub(crate) fn cut(bytes: &Bytes, size: usize) -> impl Iterator<Item = (u8, u8, Bytes)> + '_ {
    let size = size.max(bytes.len().div_ceil(limits::PARTS)).max(1);
    let total = bytes.len().div_ceil(size).max(1);
    (0..total).map(move |index| {
        let start = index * size;
        let end = (start + size).min(bytes.len());
        (index as u8, total as u8, bytes.slice(start..end))
    })
}

/// The block that `id` names, if these bytes are it: a header of that id and height, and the body that it commits to.
pub(crate) fn decode(bytes: Bytes, height: Height, id: &Hash) -> Option<WholeBlock> {
    // The header first: it is cheap, and most wrong blocks fail there.
    Header::deserialize(&mut &bytes[..])
        .ok()
        .filter(|header| header.height == height && header.id() == *id)?;
    WholeBlock::decode(bytes).ok()
}

#[derive(Debug, Default)]
pub(crate) struct Bodies {
    held: BTreeMap<(Height, Hash), Body>,
    fetches: BTreeMap<(Height, Hash), Fetch>,
    announced: BTreeMap<(Height, Hash), BTreeSet<PeerId>>,
}

/// What a part led to.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Arrived {
    Ignored,
    Stored,
    Complete(WholeBlock),
    /// The peer's parts form another block.
    Wrong,
}

impl Bodies {
    pub fn get(&self, height: Height, id: &Hash) -> Option<&Body> {
        self.held.get(&(height, *id))
    }

    pub fn get_mut(&mut self, height: Height, id: &Hash) -> Option<&mut Body> {
        self.held.get_mut(&(height, *id))
    }

    pub fn at(&self, height: Height) -> impl Iterator<Item = (&Hash, &Body)> {
        let range = (height, Hash::ZERO)..=(height, Hash::from_bytes([0xFF; 32]));
        self.held.range(range).map(|(key, body)| (&key.1, body))
    }

    /// Adds a block that matches its id.
    pub fn hold(&mut self, height: Height, id: Hash, body: Body) {
        self.fetches.remove(&(height, id));
        self.announced.remove(&(height, id));
        self.held.insert((height, id), body);
    }

    /// Starts to fetch a block, unless it is held or fetched already. True if it starts.
    pub fn seek(&mut self, height: Height, id: Hash, now: Duration) -> bool {
        if self.held.contains_key(&(height, id)) || self.fetches.contains_key(&(height, id)) {
            return false;
        }
        let fetch = Fetch {
            requested_from: None,
            progress: now,
            since: now,
            parts: BTreeMap::new(),
            refused: BTreeSet::new(),
            outlined: BTreeSet::new(),
        };
        self.fetches.insert((height, id), fetch);
        true
    }

    pub fn fetch(&self, height: Height, id: &Hash) -> Option<&Fetch> {
        self.fetches.get(&(height, *id))
    }

    /// Whether an outline from `peer` is worth filling.
    pub fn takes_outline(&mut self, height: Height, id: Hash, peer: PeerId) -> bool {
        self.fetches.get_mut(&(height, id)).is_some_and(|fetch| fetch.outlined.insert(peer))
    }

    /// Notes that `peer` has a block. Bounded for each peer, since no proposal may ever name it.
    pub fn announce(&mut self, height: Height, id: Hash, peer: PeerId) {
        let wanted = self.fetches.contains_key(&(height, id));
        let others = self.announced.values().filter(|peers| peers.contains(&peer)).count();
        if wanted || others < MAX_ANNOUNCED {
            self.announced.entry((height, id)).or_default().insert(peer);
        }
    }

    /// The next peer to request a block from: one that announced it, or `fallback`; another than last
    /// time if there is one.
    pub fn next_source(&self, height: Height, id: &Hash, fallback: Option<PeerId>) -> Option<PeerId> {
        let fetch = self.fetches.get(&(height, *id))?;
        let mut peers: BTreeSet<PeerId> = self.announced.get(&(height, *id)).cloned().unwrap_or_default();
        peers.extend(fallback);
        peers.retain(|peer| !fetch.refused.contains(peer));
        let after = |last: PeerId| peers.iter().find(|peer| **peer > last).copied();
        fetch.requested_from.and_then(after).or_else(|| peers.first().copied())
    }

    /// Notes a request to `peer`, and returns the parts to request.
    pub fn request(&mut self, height: Height, id: &Hash, peer: PeerId, now: Duration) -> u128 {
        let Some(fetch) = self.fetches.get_mut(&(height, *id)) else { return 0 };
        fetch.requested_from = Some(peer);
        (fetch.progress, fetch.since) = (now, now);
        fetch.parts.get(&peer).map_or(u128::MAX, Pieces::missing)
    }

    pub fn arrived(&mut self, part: BlockPart, from: PeerId, now: Duration, max_bytes: usize) -> Arrived {
        let crowded = self.fetches.values().map(Fetch::bytes).sum::<usize>() > MAX_UNFINISHED * max_bytes;
        let Some(fetch) = self.fetches.get_mut(&(part.height, part.id)) else { return Arrived::Ignored };
        let pushed = fetch.requested_from != Some(from);
        let room = !crowded && (fetch.parts.contains_key(&from) || fetch.parts.len() < MAX_PUSHERS);
        if fetch.refused.contains(&from) || (pushed && !room) {
            return Arrived::Ignored;
        }
        if !pushed {
            // Without room, the parts of other peers make way for requested ones.
            fetch.parts.retain(|peer, _| *peer == from || room);
        }
        let pieces = match fetch.parts.entry(from) {
            std::collections::btree_map::Entry::Occupied(entry) => entry.into_mut(),
            std::collections::btree_map::Entry::Vacant(entry) => match Pieces::new(part.total, max_bytes) {
                Some(pieces) => entry.insert(pieces),
                None => return Arrived::Ignored,
            },
        };
        if pieces.total() != usize::from(part.total) || !pieces.add(part.index, part.bytes) {
            return Arrived::Ignored;
        }
        fetch.progress = now;
        let Some(bytes) = pieces.join() else { return Arrived::Stored };
        if let Some(block) = decode(bytes, part.height, &part.id) {
            return Arrived::Complete(block);
        }
        fetch.parts.remove(&from);
        fetch.refused.insert(from);
        Arrived::Wrong
    }

    /// Drops the announcements and parts of an ended session.
    pub fn gone(&mut self, peer: &PeerId) {
        self.announced.retain(|_, peers| {
            peers.remove(peer);
            !peers.is_empty()
        });
        for fetch in self.fetches.values_mut() {
            fetch.parts.remove(peer);
        }
    }

    /// Forgets heights below `height`.
    pub fn prune(&mut self, height: Height) {
        self.held.retain(|key, _| key.0 >= height);
        self.fetches.retain(|key, _| key.0 >= height);
        self.announced.retain(|key, _| key.0 >= height);
    }
}

#[cfg(test)]
mod tests {
    use netsplit_core::SecretKey;

    use super::*;

    #[test]
    fn parts_that_trickle_in_do_not_keep_a_block_from_being_requested() {
        let (mut bodies, id, timeout) = (Bodies::default(), Hash::ZERO, Duration::from_millis(100));
        bodies.seek(1, id, Duration::ZERO);
        for index in 0..100 {
            let part = BlockPart { height: 1, id, index, total: 128, bytes: Bytes::from_static(b"x") };
            bodies.arrived(part, SecretKey::from_seed([1; 32]).public(), timeout / 2 * index.into(), 1 << 20);
        }
        assert!(bodies.fetch(1, &id).unwrap().due(timeout) < Duration::from_secs(1));
    }
}

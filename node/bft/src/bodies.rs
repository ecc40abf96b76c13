//! The blocks of the current height and the next, both complete ones and those being assembled from parts.
//!
//! A block is assembled from the parts of a single peer. If the parts do not form the block, it is therefore
//! clear which peer is to blame.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use borsh::BorshDeserialize;
use bytes::{Bytes, BytesMut};
use netsplit_core::{Hash, Header, Height, WholeBlock};

use crate::io::PeerId;
use crate::message::{BlockPart, limits};

/// The maximum number of blocks that one peer may have announced while no proposal names them.
const MAX_ANNOUNCED: usize = 8;
/// The maximum number of peers whose unrequested parts of one block are kept.
const MAX_PUSHERS: usize = 4;
/// The limit on the data of incomplete blocks, as a multiple of the maximum block size. Above it, only
/// requested parts are kept.
const MAX_UNFINISHED: usize = 8;
/// The number of timeout periods that one peer may take to deliver a whole block.
const MAX_TIMEOUTS: u32 = 5;

/// A block that matches its id.
#[derive(Clone, Debug)]
pub(crate) struct Body {
    pub block: WholeBlock,
    /// The result of the application's check; `None` before the block's height begins.
    pub valid: Option<bool>,
    pub logged: bool,
}

/// The download of a block that a proposal names and that this node does not have yet.
#[derive(Debug)]
pub(crate) struct Fetch {
    /// The peer that the block was last requested from.
    pub requested_from: Option<PeerId>,
    /// The time at which the last part arrived.
    progress: Duration,
    /// The time of the last request or, before any request, the time at which the download started.
    since: Duration,
    parts: BTreeMap<PeerId, Pieces>,
    /// Peers whose parts did not form the block.
    refused: BTreeSet<PeerId>,
    /// The peers that have sent an outline of the block. Only the first outline from each peer is tried.
    outlined: BTreeSet<PeerId>,
}

impl Fetch {
    /// Returns the time at which to ask the next peer. Parts that trickle in can postpone it only up to a
    /// limit, because they may never form the block.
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
    /// The number of bytes that may still be added.
    room: usize,
}

impl Pieces {
    /// Creates room for `total` pieces of at most `max_bytes` altogether. Returns `None` if `total` is out of
    /// range.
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

    /// Stores a piece if it is missing and fits, and returns whether it was stored.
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

    /// Returns the joined pieces, or `None` while a piece is missing.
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

    /// Returns a bitmap in which bit `i` is set if piece `i` is missing.
    pub fn missing(&self) -> u128 {
        let bit = |(i, piece): (usize, &Option<Bytes>)| if piece.is_none() { 1u128 << i } else { 0 };
        self.slots.iter().enumerate().map(bit).sum()
    }

    pub fn bytes(&self) -> usize {
        self.slots.iter().flatten().map(Bytes::len).sum()
    }
}

/// Splits an encoded block into pieces of `size` bytes, or larger ones if there would be too many. Each item
/// is the index of a piece, the number of pieces, and the piece's bytes.
pub(crate) fn cut(bytes: &Bytes, size: usize) -> impl Iterator<Item = (u8, u8, Bytes)> + '_ {
    let size = size.max(bytes.len().div_ceil(limits::PARTS)).max(1);
    let total = bytes.len().div_ceil(size).max(1);
    (0..total).map(move |index| {
        let start = index * size;
        let end = (start + size).min(bytes.len());
        (index as u8, total as u8, bytes.slice(start..end))
    })
}

/// Decodes a block. Returns `None` unless its header has the given id and height, and its body is the one
/// that the header commits to.
pub(crate) fn decode(bytes: Bytes, height: Height, id: &Hash) -> Option<WholeBlock> {
    // Check the header first: that is cheap, and most wrong blocks fail there.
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

/// The result of receiving a part.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Arrived {
    Ignored,
    Stored,
    Complete(WholeBlock),
    /// The peer's parts do not form the expected block.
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

    /// Starts to fetch a block, unless it is already present or being fetched. Returns whether a fetch was
    /// started.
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

    /// Returns whether an outline from `peer` is worth filling: the block is being fetched, and this is the
    /// peer's first outline of it. Records the attempt.
    pub fn takes_outline(&mut self, height: Height, id: Hash, peer: PeerId) -> bool {
        self.fetches.get_mut(&(height, id)).is_some_and(|fetch| fetch.outlined.insert(peer))
    }

    /// Records that `peer` has a block. The announcements of each peer are limited, since no proposal may
    /// ever name the block.
    pub fn announce(&mut self, height: Height, id: Hash, peer: PeerId) {
        let wanted = self.fetches.contains_key(&(height, id));
        let others = self.announced.values().filter(|peers| peers.contains(&peer)).count();
        if wanted || others < MAX_ANNOUNCED {
            self.announced.entry((height, id)).or_default().insert(peer);
        }
    }

    /// Returns the next peer to request a block from, among those that announced it and `fallback`. If there
    /// is a choice, the peer differs from the one that was asked last.
    pub fn next_source(&self, height: Height, id: &Hash, fallback: Option<PeerId>) -> Option<PeerId> {
        let fetch = self.fetches.get(&(height, *id))?;
        let mut peers: BTreeSet<PeerId> = self.announced.get(&(height, *id)).cloned().unwrap_or_default();
        peers.extend(fallback);
        peers.retain(|peer| !fetch.refused.contains(peer));
        let after = |last: PeerId| peers.iter().find(|peer| **peer > last).copied();
        fetch.requested_from.and_then(after).or_else(|| peers.first().copied())
    }

    /// Records a request to `peer`, and returns the bitmap of the parts to request.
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
            // If there is no room, drop the parts of other peers in favour of the requested ones.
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

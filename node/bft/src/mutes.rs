//! Chooses which messages this node receives from which neighbour.
//!
//! A node that may vote receives a validator's votes and blocks from the two neighbours that delivered that
//! validator's vote first. These are its sources for the validator, and it mutes all other neighbours.
//!
//! Most full nodes are followers. A follower has only one source for each validator, and uses it only while
//! another neighbour depends on the follower for those messages. Votes therefore stay on the paths between
//! validators. To advance its own chain, a follower gets each decision pushed by a few neighbours, its
//! feeders.
//!
//! Liveness does not depend on this: a late block lifts all mutes, and the status exchange ignores them.
//! Followers that are not on a path between validators wait longer before they consider a block late. They
//! choose again when there is a [search](crate::search) or a [slowdown](crate::slowdown).

use std::collections::BTreeMap;

use netsplit_core::Height;

use crate::gossip::Gossip;
use crate::io::PeerId;
use crate::message::Message;

const SOURCES: usize = 2;
const FEEDERS: usize = 2;
/// The length of an epoch in heights. All mutes expire at its multiples. All nodes then choose their sources
/// by the same votes, so their first choices form a tree.
const EPOCH: Height = 64;
/// The number of heights for which a node that may vote sets no mutes after they were lifted.
const CALM: Height = 8;

#[derive(Debug, Default)]
pub(crate) struct Mutes {
    pub is_follower: bool,
    /// The neighbours that deliver each validator's votes, keyed by the validator's index.
    sources: BTreeMap<usize, Vec<PeerId>>,
    /// A bitmap of the validators whose sources were complete when this height began. Only these are muted.
    settled: u128,
    /// The neighbours that push decisions to this node. They are kept until others are chosen, because votes
    /// that only start to arrive in the middle of a height may not be enough to decide it.
    feeders: Vec<PeerId>,
    /// Whether this node is a follower from which no validator is known to receive votes. Followers that
    /// receive votes from it do not count. Otherwise one late follower would make its neighbours time out
    /// sooner, and they would do the same to theirs.
    pub is_passive: bool,
    /// What this node has requested from each neighbour in this epoch.
    told: BTreeMap<PeerId, Wish>,
    lifted_until: Height,
}

#[derive(Clone, Copy, Debug, Default)]
struct Wish {
    muted: u128,
    is_feeder: bool,
}

impl Mutes {
    pub fn new(is_follower: bool) -> Self {
        Self { is_follower, ..Self::default() }
    }

    fn wanted_sources(&self) -> usize {
        if self.is_follower { 1 } else { SOURCES }
    }

    /// Records that `peer` has sent a valid vote of `height`, which may make it a source for that validator.
    pub fn heard(&mut self, peer: PeerId, validator: usize, height: Height) {
        let wanted = self.wanted_sources();
        let sources = self.sources.entry(validator).or_default();
        if height >= self.lifted_until && sources.len() < wanted && !sources.contains(&peer) {
            sources.push(peer);
        }
    }

    pub fn lift(&mut self, height: Height) {
        self.sources.clear();
        self.settled = 0;
        self.lifted_until = height + if self.is_follower { 1 } else { CALM };
    }

    /// Lifts the mutes because a block is late. A follower that has no mutes yet keeps the sources that it
    /// has chosen. In a large network the flood of votes is itself what makes blocks late, so starting over
    /// each time would never end the flood.
    pub fn late(&mut self, height: Height) {
        if !self.is_follower || self.settled != 0 {
            self.lift(height);
        }
    }

    /// Treats the block as late if `peer`, which has fallen behind, is a source of this follower. The
    /// follower may be the only remaining way for that peer to get votes.
    pub fn behind(&mut self, peer: &PeerId, height: Height) {
        if self.is_follower && self.is_source(peer) {
            self.late(height);
        }
    }

    pub fn gone(&mut self, peer: &PeerId, height: Height) {
        self.told.remove(peer);
        self.feeders.retain(|feeder| feeder != peer);
        if self.is_source(peer) {
            self.lift(height);
        }
    }

    fn is_source(&self, peer: &PeerId) -> bool {
        self.sources.values().any(|sources| sources.contains(peer))
    }

    pub fn begin_height(&mut self, height: Height) {
        if height.is_multiple_of(EPOCH) {
            *self = Self { lifted_until: self.lifted_until, ..Self::new(self.is_follower) };
        }
        let complete = self.sources.iter().filter(|(_, sources)| sources.len() == self.wanted_sources());
        self.settled = complete.fold(0, |bits, (validator, _)| bits | 1 << validator);
    }

    fn settled(&self) -> impl Iterator<Item = (usize, &PeerId)> {
        let settled = self.sources.iter().filter(|(validator, _)| self.settled & 1 << **validator != 0);
        settled.flat_map(|(validator, sources)| sources.iter().map(|source| (*validator, source)))
    }

    /// Chooses a follower's feeders among its sources. The first feeder is the source of the validator with
    /// the lowest index, so a chain of first feeders ends at a validator and has no loop.
    fn choose_feeders(&self) -> Vec<PeerId> {
        let mut feeders = Vec::new();
        for (_, source) in self.settled() {
            if self.is_follower && feeders.len() < FEEDERS && !feeders.contains(source) {
                feeders.push(*source);
            }
        }
        feeders
    }

    /// Updates the mutes and feeders, and returns the messages that inform neighbours of the changes.
    pub fn take_news(&mut self, gossip: &Gossip, height: Height) -> Vec<(PeerId, Message)> {
        let feeders = self.choose_feeders();
        let is_fed = !feeders.is_empty();
        if is_fed {
            self.feeders = feeders;
        }
        let mut taken: BTreeMap<PeerId, u128> = BTreeMap::new();
        let mut serves_validator = !is_fed && gossip.iter().any(|(_, peer)| peer.validator.is_some());
        for (validator, source) in self.settled() {
            let takers =
                || gossip.iter().filter(|(id, peer)| *id != source && peer.listens(Some(validator), height));
            serves_validator |= takers().any(|(_, peer)| peer.validator.is_some());
            if !is_fed || takers().next().is_some() {
                *taken.entry(*source).or_default() |= 1 << validator;
            }
        }
        self.is_passive = self.is_follower && !serves_validator;
        let until = (height + 1).next_multiple_of(EPOCH);
        let mut news = Vec::new();
        for (peer, _) in gossip.iter() {
            let muted = self.settled & !taken.get(peer).copied().unwrap_or(0);
            let is_feeder = self.feeders.contains(peer);
            let told = self.told.insert(*peer, Wish { muted, is_feeder }).unwrap_or_default();
            if is_feeder != told.is_feeder {
                news.push((*peer, Message::Follow { until: if is_feeder { until } else { 0 } }));
            }
            if muted != told.muted {
                news.push((*peer, Message::Mute { validators: muted, until }));
            }
        }
        news
    }
}

//! What this node takes from which neighbour.
//!
//! A node that may vote takes a validator's votes and blocks from the two neighbours that were first with its vote.
//! A follower, which most full nodes are, takes them from the first one, and only while another neighbour takes them
//! from it. So votes stay on the paths between validators. For itself, a follower gets each decision from its feeders.
//!
//! Liveness does not rest on this. A late block lifts all mutes, and the status exchange ignores them.
//! Followers off the paths wait longer for a block; for them a [search](crate::search) or a
//! [slowdown](crate::slowdown) is the sign to choose anew.

use std::collections::BTreeMap;

use netsplit_core::Height;

use crate::gossip::Gossip;
use crate::io::PeerId;
use crate::message::Message;

const SOURCES: usize = 2;
const FEEDERS: usize = 2;
/// Mutes end at multiples of this height. All nodes then choose by the same votes, so their first choices
/// form a tree.
const EPOCH: Height = 64;
/// Heights in which a node that may vote has no mutes after they were lifted.
const CALM: Height = 8;

#[derive(Debug, Default)]
pub(crate) struct Mutes {
    pub is_follower: bool,
    /// By the validator's index.
    sources: BTreeMap<usize, Vec<PeerId>>,
    /// The validators whose sources were complete when this height began. Only they are muted.
    settled: u128,
    /// They stay until others are chosen: votes that begin to flow within a height may not decide it.
    feeders: Vec<PeerId>,
    /// It is a follower, and no validator is known to take votes from it. Followers that do so do not count: one that
    /// is late would make its neighbours impatient, and those theirs.
    pub is_passive: bool,
    /// What each neighbour was told in this epoch.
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

    /// `peer` has sent a valid vote of `height`.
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

    /// A follower without mutes keeps its choice. Among many nodes the flood of votes is what makes a block late,
    /// and it would never end.
    pub fn late(&mut self, height: Height) {
        if !self.is_follower || self.settled != 0 {
            self.lift(height);
        }
    }

    /// A source that is behind this follower may have no other way left to get votes than through it.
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

    /// The first feeder is the source of the lowest validator, so a chain of first feeders ends at a validator and
    /// has no loop. Empty if that neighbour cannot feed.
    fn choose_feeders(&self, gossip: &Gossip) -> Vec<PeerId> {
        let can_feed = |source: &&PeerId| gossip.get(source).is_some_and(|peer| peer.follows_until.is_some());
        let mut feeders = Vec::new();
        for source in self.settled().map(|(_, source)| source).take_while(can_feed) {
            if self.is_follower && feeders.len() < FEEDERS && !feeders.contains(source) {
                feeders.push(*source);
            }
        }
        feeders
    }

    /// What neighbours have to be told.
    pub fn take_news(&mut self, gossip: &Gossip, height: Height) -> Vec<(PeerId, Message)> {
        let feeders = self.choose_feeders(gossip);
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

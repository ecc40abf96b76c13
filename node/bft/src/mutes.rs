//! Which neighbours need not relay a validator's votes and blocks to this node: all but the two that were
//! first with its vote. So a node receives two copies, however many neighbours it has.
//!
//! Liveness does not rest on this. A late block lifts all mutes, and the status exchange ignores them.

use std::collections::{BTreeMap, BTreeSet};

use netsplit_core::Height;

use crate::io::PeerId;
use crate::message::Message;

const SOURCES: usize = 2;
/// Mutes end at multiples of this height. All nodes then choose by the same votes, so their first choices
/// form a tree.
const EPOCH: Height = 64;
/// Heights without mutes after they were lifted.
const CALM: Height = 8;

#[derive(Debug, Default)]
pub(crate) struct Mutes {
    /// By the validator's index.
    sources: BTreeMap<usize, Vec<PeerId>>,
    muted: BTreeMap<PeerId, u128>,
    /// Neighbours whose mutes have changed since they were told.
    untold: BTreeSet<PeerId>,
    lifted_until: Height,
}

impl Mutes {
    /// `peer` has sent a valid vote of `height`.
    pub fn heard(&mut self, peer: PeerId, validator: usize, height: Height) {
        let sources = self.sources.entry(validator).or_default();
        if height < self.lifted_until || sources.contains(&peer) {
            return;
        }
        if sources.len() < SOURCES {
            return sources.push(peer);
        }
        let muted = self.muted.entry(peer).or_default();
        if *muted & 1 << validator == 0 {
            *muted |= 1 << validator;
            self.untold.insert(peer);
        }
    }

    pub fn lift(&mut self, height: Height) {
        self.sources.clear();
        self.untold.extend(std::mem::take(&mut self.muted).into_keys());
        self.lifted_until = height + CALM;
    }

    pub fn gone(&mut self, peer: &PeerId, height: Height) {
        self.muted.remove(peer);
        self.untold.remove(peer);
        if self.sources.values().any(|sources| sources.contains(peer)) {
            self.lift(height);
        }
    }

    pub fn begin_height(&mut self, height: Height) {
        if height.is_multiple_of(EPOCH) {
            *self = Self { lifted_until: self.lifted_until, ..Self::default() };
        }
    }

    /// What neighbours have to be told.
    pub fn take_news(&mut self, height: Height) -> impl Iterator<Item = (PeerId, Message)> {
        let until = (height + 1).next_multiple_of(EPOCH);
        std::mem::take(&mut self.untold).into_iter().map(move |peer| {
            (peer, Message::Mute { validators: self.muted.get(&peer).copied().unwrap_or(0), until })
        })
    }
}

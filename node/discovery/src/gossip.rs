//! The exchange of records within sessions. A node pushes only its own record, and sends those of other nodes
//! only on request.

use netsplit_core::PublicKey;

use crate::wire::{self, Gossip, MAX_GOSSIPED};
use crate::{Discovery, Millis, Output};

/// The minimum interval between two unsolicited records that are accepted from one peer.
const UNSOLICITED_EVERY: Millis = 10_000;
/// The minimum interval between two answers to one peer.
const ANSWER_EVERY: Millis = 200;

/// The rate limiting state of one peer, which determines what it may send next.
#[derive(Debug, Default)]
pub(crate) struct Allowance {
    is_asked: bool,
    next_unsolicited: Millis,
    next_answer: Millis,
}

impl Discovery {
    /// Handles a gossip frame from a peer whose session was reported through [`Self::sessions`].
    pub fn gossip(&mut self, from: &PublicKey, frame: &[u8], now: Millis) {
        let Some(peer) = self.peers.get_mut(from) else { return };
        let (source, allowance) = (peer.session.address, &mut peer.allowance);
        match wire::read(frame) {
            Some(Gossip::Ask) if self.config.gossip && now >= allowance.next_answer => {
                allowance.next_answer = now + ANSWER_EVERY;
                let records = self.book.sample(MAX_GOSSIPED, &mut self.random);
                self.outputs.push(Output::Gossip(*from, wire::write(&Gossip::Answer(records))));
            }
            Some(Gossip::Answer(records)) if allowance.is_asked => {
                allowance.is_asked = false;
                for record in records.into_iter().take(MAX_GOSSIPED) {
                    self.learn(record, source, now);
                }
            }
            Some(Gossip::Own(record)) if record.key == *from && now >= allowance.next_unsolicited => {
                allowance.next_unsolicited = now + UNSOLICITED_EVERY;
                self.learn(record, source, now);
            }
            _ => {}
        }
    }

    pub(crate) fn ask(&mut self, key: &PublicKey) {
        if let Some(peer) = self.peers.get_mut(key).filter(|_| self.config.gossip) {
            peer.allowance.is_asked = true;
            self.outputs.push(Output::Gossip(*key, wire::write(&Gossip::Ask)));
        }
    }

    pub(crate) fn introduce_to(&mut self, peer: PublicKey) {
        if self.config.is_listed {
            self.outputs.push(Output::Gossip(peer, wire::write(&Gossip::Own(self.own.clone()))));
        }
    }

    pub(crate) fn introduce_to_all(&mut self) {
        for peer in self.peers.keys().copied().collect::<Vec<_>>() {
            self.introduce_to(peer);
        }
    }
}

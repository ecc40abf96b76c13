//! Tracks the established sessions, and decides which of them to close when there are too many.

use std::net::IpAddr;

use netsplit_core::PublicKey;

use crate::gossip::Allowance;
use crate::{Discovery, Millis, Output};

const ANCHORS: usize = 2;
/// How long a node whose inbound slots are full keeps a newcomer, so that the newcomer can ask for other
/// nodes.
const GRACE: Millis = 2_000;
const SHUNNED_FOR: Millis = 60_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Session {
    pub key: PublicKey,
    pub address: IpAddr,
    pub is_outbound: bool,
    /// Whether the peer has delivered something valid.
    pub has_served: bool,
}

#[derive(Debug)]
pub(crate) struct Peer {
    pub session: Session,
    pub allowance: Allowance,
    since: Millis,
}

impl Discovery {
    /// Updates the set of established sessions. `up` lists all of them, except for those with peers from the
    /// host's configuration.
    pub fn sessions(&mut self, up: &[Session], now: Millis) {
        self.peers.retain(|key, peer| {
            up.iter().any(|up| up.key == *key && up.is_outbound == peer.session.is_outbound)
        });
        for session in up {
            if let Some(peer) = self.peers.get_mut(&session.key) {
                peer.session = *session;
                continue;
            }
            self.peers
                .insert(session.key, Peer { session: *session, allowance: Allowance::default(), since: now });
            self.introduce_to(session.key);
            if session.is_outbound {
                self.ask(&session.key);
            }
        }
    }

    /// Records that a session requested by [`Output::Dial`] has failed or ended.
    pub fn call_ended(&mut self, key: &PublicKey, now: Millis) {
        if self.calls.remove(key).is_some() {
            self.book.attempted(key, now);
        }
    }

    /// Disconnects the peers that exceed the limits. It keeps choosing the same peers until the host has
    /// closed their sessions.
    pub(crate) fn evict(&mut self, now: Millis) {
        let mut outbound = self.oldest_first(|peer| peer.session.is_outbound);
        // The newest session replaces the oldest one that is not an anchor.
        let anchors = ANCHORS.min(self.config.outbound.saturating_sub(1));
        while outbound.len() > self.config.outbound {
            let key = outbound.remove(anchors).key;
            self.calls.remove(&key);
            self.outputs.push(Output::Disconnect(key));
        }
        if outbound.len() >= self.anchors.len() {
            self.anchors = outbound.iter().take(ANCHORS).map(|session| session.key).collect();
        }

        let mut inbound = self.oldest_first(|peer| !peer.session.is_outbound && now >= peer.since + GRACE);
        while inbound.len() > self.config.inbound {
            // Evict the youngest session of the largest netgroup, so that many sessions from one network
            // displace only each other.
            let groups: Vec<_> = inbound.iter().map(|session| self.book.group(session.address)).collect();
            let size = |place: &usize| groups.iter().filter(|group| **group == groups[*place]).count();
            let place = (0..groups.len()).max_by_key(size).unwrap_or_default();
            self.outputs.push(Output::Disconnect(inbound.remove(place).key));
        }
    }

    /// If no outbound peer has delivered anything, disconnects those that have been connected for at least
    /// `stale_after`, and makes their netgroups the last choice. An attacker therefore cannot stay in a
    /// node's slots merely by having many addresses.
    pub(crate) fn replace_idle_peers(&mut self, now: Millis) {
        self.shunned.retain(|_, until| *until > now);
        if self.peers.values().any(|peer| peer.session.is_outbound && peer.session.has_served)
            || self.calls.len() < self.config.outbound
        {
            return;
        }
        for idle in
            self.oldest_first(|peer| peer.session.is_outbound && now >= peer.since + self.config.stale_after)
        {
            self.shunned.insert(self.book.group(idle.address), now + SHUNNED_FOR);
            self.outputs.push(Output::Disconnect(idle.key));
        }
    }

    fn oldest_first(&self, fits: impl Fn(&Peer) -> bool) -> Vec<Session> {
        let mut peers: Vec<_> = self.peers.values().filter(|peer| fits(peer)).collect();
        peers.sort_by_key(|peer| peer.since);
        peers.into_iter().map(|peer| peer.session).collect()
    }
}

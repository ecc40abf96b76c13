//! Neighbours, what each of them is known to have, and the outbox that is emptied once a step is durable.

use std::collections::{BTreeMap, HashSet};
use std::time::Duration;

use netsplit_core::{Address, Height};

use crate::io::{Output, PeerId};
use crate::message::Message;

/// The number of status messages from one peer that are answered in a burst. One more is allowed after each
/// `STATUS_REFILL`.
const STATUS_BURST: u32 = 8;
const STATUS_REFILL: Duration = Duration::from_millis(100);
/// The maximum number of block bytes that are served to one peer per second.
const SERVED_BYTES: usize = 48 * 1024 * 1024;

/// The key by which messages are deduplicated: the height and a hash of the content.
type Key = (Height, [u8; 16]);

/// The state of a session.
#[derive(Debug)]
pub(crate) struct Peer {
    known: HashSet<Key>,
    /// The height that the peer reports to be deciding.
    pub height: Height,
    /// The height of the block that was requested as proof of the peer's height, and the time of the request.
    pub proof: Option<(Height, Duration)>,
    /// The validator that the peer claims to be. The claim is not verified.
    pub validator: Option<Address>,
    /// The measured round-trip time to the peer.
    pub round_trip: Duration,
    /// The content of the peer's last [`Message::Mute`].
    pub mute: (u128, Height),
    /// The content of the peer's last [`Message::Follow`].
    pub follows_until: Height,
    /// The height of the peer's last [`Message::Decision`] that this node had not decided yet. It is not
    /// verified.
    pub pushed_height: Height,
    /// Whether the peer has delivered a valid vote or a decided block.
    pub has_served: bool,
    status_tokens: u32,
    status_at: Duration,
    served: usize,
}

#[derive(Debug)]
enum To {
    One(PeerId),
    /// The listed peers, except those that are known to have the message.
    Lacking(Vec<PeerId>),
}

#[derive(Debug, Default)]
pub(crate) struct Gossip {
    peers: BTreeMap<PeerId, Peer>,
    outbox: Vec<(To, Message)>,
    no_reexchange: bool,
}

fn key(message: &Message) -> Option<Key> {
    let hash = |parts: &[&[u8]]| {
        let mut hasher = blake3::Hasher::new();
        for part in parts {
            hasher.update(part);
        }
        let mut short = [0; 16];
        hasher.finalize_xof().fill(&mut short);
        short
    };
    Some(match message {
        Message::Vote(v) => (v.height, hash(&[b"vote", &message.to_bytes()])),
        Message::Proposal(p) => (p.height, hash(&[b"proposal", &message.to_bytes()])),
        Message::BlockPart(p) => (p.height, hash(&[b"part", p.id.as_ref(), &[p.index]])),
        // A certificate is identified by what it proves, not by its signers. Otherwise one faulty peer could
        // create any number of "new" certificates to relay.
        Message::PolkaCertificate(c) => {
            (c.height, hash(&[b"polka", &c.round.to_be_bytes(), c.block.as_ref()]))
        }
        Message::RoundCertificate(c) => {
            (c.height, hash(&[b"round", &c.round.to_be_bytes(), &[u8::from(c.precommits)]]))
        }
        Message::Have { height, id } => (*height, hash(&[b"have", id.as_ref()])),
        Message::Outline(o) => (o.header().height, hash(&[b"have", o.header().id().as_ref()])),
        Message::Mute { .. }
        | Message::Follow { .. }
        | Message::Decision(_)
        | Message::Status(_)
        | Message::Want { .. }
        | Message::SyncRequest { .. }
        | Message::SyncResponse(_) => return None,
    })
}

impl Gossip {
    /// Creates the state without neighbours. `no_reexchange` is an injected defect that makes deduplication
    /// also suppress the messages that a status requests.
    pub fn new(no_reexchange: bool) -> Self {
        Self { no_reexchange, ..Self::default() }
    }

    /// Starts a session with `peer`. The number of sessions is limited by the network layer, not here.
    pub fn up(&mut self, peer: PeerId, now: Duration) {
        let fresh = Peer {
            known: HashSet::new(),
            height: 0,
            proof: None,
            mute: (0, 0),
            follows_until: 0,
            pushed_height: 0,
            has_served: false,
            validator: None,
            round_trip: Duration::ZERO,
            status_tokens: STATUS_BURST,
            status_at: now,
            served: 0,
        };
        self.peers.insert(peer, fresh);
    }

    pub fn down(&mut self, peer: &PeerId) {
        self.peers.remove(peer);
    }

    pub fn get(&self, peer: &PeerId) -> Option<&Peer> {
        self.peers.get(peer)
    }

    pub fn get_mut(&mut self, peer: &PeerId) -> Option<&mut Peer> {
        self.peers.get_mut(peer)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&PeerId, &Peer)> {
        self.peers.iter()
    }

    pub fn len(&self) -> usize {
        self.peers.len()
    }

    /// Returns the neighbour that claims to be this validator.
    pub fn neighbour_of(&self, validator: &Address) -> Option<PeerId> {
        self.peers.iter().find(|(_, peer)| peer.validator == Some(*validator)).map(|(id, _)| *id)
    }

    pub fn commend(&mut self, peer: &PeerId) {
        self.peers.entry(*peer).and_modify(|peer| peer.has_served = true);
    }

    /// Records that `peer` has a message. The message must have been verified, so that unverified ones cannot
    /// fill the memory.
    pub fn mark(&mut self, peer: &PeerId, message: &Message) {
        if let (Some(peer), Some(key)) = (self.peers.get_mut(peer), key(message)) {
            peer.known.insert(key);
        }
    }

    /// Queues a message for all neighbours that are not known to have it, until the step is durable.
    pub fn spread(&mut self, message: Message, except: Option<PeerId>) {
        self.spread_to(message, |id, _| Some(*id) != except);
    }

    /// Queues a message like [`Self::spread`], but only for the neighbours that `fit` selects.
    pub fn spread_to(&mut self, message: Message, fit: impl Fn(&PeerId, &Peer) -> bool) {
        let peers = self.peers.iter().filter(|(id, peer)| fit(id, peer)).map(|(id, _)| *id);
        let peers: Vec<PeerId> = peers.collect();
        if !peers.is_empty() {
            self.outbox.push((To::Lacking(peers), message));
        }
    }

    /// Queues a message for one neighbour, even if it is known to have it. After a partition heals, it may
    /// need the same bytes again.
    pub fn direct(&mut self, to: PeerId, message: Message) {
        self.outbox.push((To::One(to), message));
    }

    pub fn release(&mut self, outputs: &mut Vec<Output>) {
        for (to, message) in std::mem::take(&mut self.outbox) {
            let key = key(&message);
            match to {
                To::One(to) => {
                    let Some(peer) = self.peers.get_mut(&to) else { continue };
                    let fresh = key.is_none_or(|key| peer.known.insert(key));
                    if fresh || !self.no_reexchange {
                        outputs.push(Output::Send { to, message });
                    }
                }
                To::Lacking(peers) => {
                    for to in peers {
                        let Some(peer) = self.peers.get_mut(&to) else { continue };
                        if key.is_none_or(|key| peer.known.insert(key)) {
                            outputs.push(Output::Send { to, message: message.clone() });
                        }
                    }
                }
            }
        }
    }

    /// Forgets heights below `height`.
    pub fn prune(&mut self, height: Height) {
        for peer in self.peers.values_mut() {
            peer.known.retain(|key| key.0 >= height);
        }
    }

    /// Resets each peer's allowance of served bytes. Call this once a second.
    pub fn tick(&mut self) {
        self.peers.values_mut().for_each(|peer| peer.served = 0);
    }
}

impl Peer {
    pub fn muted(&self, height: Height) -> u128 {
        let (validators, until) = self.mute;
        if height < until { validators } else { 0 }
    }

    /// Returns whether the peer wants this node to send it the votes and blocks of the validator with this
    /// index.
    pub fn listens(&self, validator: Option<usize>, height: Height) -> bool {
        validator.is_none_or(|index| self.muted(height) & 1 << index == 0)
    }

    /// Returns the same as [`Self::listens`] for this node's own votes and blocks, except that only a
    /// follower can mute those. Any other peer is better off receiving them.
    pub fn listens_to_signer(&self, validator: Option<usize>, height: Height) -> bool {
        self.validator.is_some() || self.listens(validator, height)
    }

    /// Returns whether the peer wants the decision of this height from this node.
    pub fn follows(&self, height: Height) -> bool {
        height < self.follows_until
    }

    pub fn knows(&self, message: &Message) -> bool {
        key(message).is_some_and(|key| self.known.contains(&key))
    }

    /// Returns whether the peer's rate limit allows another answer, and counts that answer. Answers are
    /// limited because one can be a thousand times the size of the status that asked for it.
    pub fn may_ask(&mut self, now: Duration) -> bool {
        let refill = (now.saturating_sub(self.status_at).as_millis() / STATUS_REFILL.as_millis()) as u32;
        if refill > 0 {
            self.status_tokens = self.status_tokens.saturating_add(refill).min(STATUS_BURST);
            self.status_at = now;
        }
        let may = self.status_tokens > 0;
        self.status_tokens = self.status_tokens.saturating_sub(1);
        may
    }

    /// Counts `bytes` against the peer's allowance for this second, and returns whether they may be served.
    pub fn may_serve(&mut self, bytes: usize) -> bool {
        self.served = self.served.saturating_add(bytes);
        self.served <= SERVED_BYTES
    }
}

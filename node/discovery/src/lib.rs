//! Finds nodes and chooses peers among them, without input or output of its own: the host hands in time,
//! datagrams and sessions, and carries out each [`Output`].
//!
//! ```text
//! seeds (list, DNS) ---------------------------> ping -> pong -> tried -> dial
//! find-node over UDP, gossip in sessions -> new --^
//! ```
//!
//! A node dials only an address that has just answered a ping with its key. So dead and invented addresses
//! cost a datagram each, and never an outbound slot.
//!
//! The sockets and the file that discovery uses are in `node/peers`.

mod book;
mod datagrams;
mod gossip;
mod netgroup;
mod record;
mod selection;
mod sessions;
mod stored;
#[cfg(test)]
mod tests;
mod wire;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use bytes::Bytes;
use netsplit_core::{Hash, PublicKey, SecretKey};
use rand::SeedableRng;
use rand::rngs::StdRng;

pub use self::record::Record;
pub use self::sessions::Session;
pub use self::stored::Stored;
pub use self::wire::{MAX_DATAGRAM_BYTES, is_gossip};

/// Milliseconds: a duration, or a time since 1970 that never goes back.
pub type Millis = u64;

/// How often [`Discovery::tick`] is to be called.
pub const TICK: Millis = 250;

#[derive(Clone, Debug)]
pub struct Config {
    pub key: SecretKey,
    pub name: String,
    /// Where other nodes reach this one, by TCP and UDP.
    pub address: SocketAddr,
    pub chain_id: Hash,
    /// Whether others are to dial this node. One that relays nothing would waste their slots.
    pub is_listed: bool,
    /// Whether records of other nodes are exchanged in sessions.
    pub gossip: bool,
    /// Whether they are exchanged over UDP.
    pub find_node: bool,
    /// Sessions that this node opens; at least 1.
    pub outbound: usize,
    /// Sessions that other nodes may keep with it.
    pub inbound: usize,
    /// The leading bits that the addresses of a netgroup share.
    pub netgroup_prefix: u8,
    /// Without a new block for so long, the node suspects that its peers are not the whole network.
    pub stale_after: Millis,
    /// Unpredictable: nonces follow from it.
    pub seed: [u8; 32],
}

#[derive(Debug)]
pub enum Output {
    Datagram(SocketAddr, Bytes),
    /// A frame for the session with this peer.
    Gossip(PublicKey, Bytes),
    /// Open a session. [`Discovery::call_ended`] reports its failure or its end.
    Dial {
        record: Record,
        round_trip: Millis,
    },
    Disconnect(PublicKey),
    /// Look the seeds up, for [`Discovery::seeds_resolved`].
    ResolveSeeds,
}

#[derive(Debug)]
pub struct Discovery {
    config: Config,
    own: Record,
    book: book::Book,
    peers: BTreeMap<PublicKey, sessions::Peer>,
    /// Outbound sessions, from the dial to their end.
    calls: BTreeMap<PublicKey, IpAddr>,
    /// The oldest outbound peers. After a restart they are dialled first, so that crashing a node gives an
    /// attacker no new draw of all its peers.
    anchors: Vec<PublicKey>,
    /// Netgroups whose nodes have delivered nothing, and until when that counts.
    shunned: BTreeMap<netgroup::Netgroup, Millis>,
    exchanges: datagrams::Exchanges,
    schedule: selection::Schedule,
    random: StdRng,
    outputs: Vec<Output>,
}

impl Discovery {
    pub fn new(config: Config, stored: Stored, now: Millis) -> Self {
        let mut discovery = Self {
            own: Record::issue(&config, now),
            book: book::Book::new(&config.key, config.netgroup_prefix),
            peers: BTreeMap::new(),
            calls: BTreeMap::new(),
            anchors: Vec::new(),
            shunned: BTreeMap::new(),
            exchanges: datagrams::Exchanges::new(&config.seed),
            schedule: selection::Schedule::new(now),
            random: StdRng::from_seed(config.seed),
            outputs: Vec::new(),
            config,
        };
        discovery.restore(stored, now);
        discovery
    }

    /// `height` is that of this node's last final block.
    pub fn tick(&mut self, height: u64, now: Millis) {
        if self.own.is_due(now) {
            self.own = Record::issue(&self.config, now);
            self.introduce_to_all();
        }
        self.book.expire(now);
        self.exchanges.expire(now);
        self.evict(now);
        // Before the first block there may be nothing to deliver.
        if height > 0 {
            self.replace_idle_peers(now);
        }
        self.select(height, now);
    }

    /// What the calls so far ask of the host.
    pub fn take_outputs(&mut self) -> Vec<Output> {
        std::mem::take(&mut self.outputs)
    }

    /// The addresses of this node and of random others, `count` at most: what a DNS seed answers.
    pub fn some_addresses(&mut self, count: usize) -> Vec<IpAddr> {
        let others = self.book.sample(count.saturating_sub(1), &mut self.random);
        others.iter().chain([&self.own]).map(|record| record.address.ip()).collect()
    }

    /// The records in the new and in the tried table.
    pub fn known(&self) -> (usize, usize) {
        let tried = self.book.entries().filter(|entry| entry.is_tried()).count();
        (self.book.entries().count() - tried, tried)
    }

    /// Takes a record that `source` has sent, if it is news and holds.
    fn learn(&mut self, record: Record, source: IpAddr, now: Millis) {
        let known = self.book.get(&record.key).map(|entry| entry.record.issued);
        if known < Some(record.issued) && record.holds(&self.config, now) && self.book.add(record, source) {
            self.schedule.found_a_node();
        }
    }
}
